// Each instance is asked for its prices once a second. All text goes into the page as text.
const interval = 1000;
const bars = 30;
const find = (selector, root = document) => root.querySelector(selector);
const all = (selector, root = document) => [...root.querySelectorAll(selector)];
const euros = cents => `€${(cents / 100).toFixed(2)}`;
const duration = ms => ms < 0.1 ? `${Math.max(1, Math.round(ms * 1000))} µs` : ms < 10 ? `${ms.toFixed(1)} ms` : `${Math.round(ms)} ms`;
const sources = { database: "from database", waited: "waited for it", own: "own memory", copy: "near copy" };
const sourceOf = source => sources[source] ?? `from ${source.replace("-", " ")}`;

const packets = new Map(all(".packet").map(packet => [packet.dataset.id, packet]));
const tills = all(".till");
const latest = new Map();
let watched = packets.keys().next().value;
let announced = "";

function watch(id) {
    watched = id;
    for (const [other, packet] of packets) {
        packet.classList.toggle("watched", other === id);
        find("[data-watch]", packet).setAttribute("aria-pressed", other === id);
    }

    find("#watched").textContent = packets.get(id).dataset.name;
    find("#price").textContent = find(".price", packets.get(id)).textContent;
    tills.forEach(till => find(".trace", till).replaceChildren());
    tills.forEach(till => show(till, false));
}

function show(till, isNew = true) {
    const reading = latest.get(till)?.find(reading => reading.product.id === watched);
    if (!reading) {
        return;
    }

    const price = find(".price", till);
    const text = euros(reading.product.cents);
    if (isNew && price.textContent !== text && price.textContent !== "–") {
        till.classList.remove("changed");
        void till.offsetWidth; // Starts the animation again.
        till.classList.add("changed");
    }

    price.textContent = text;
    find(".source", till).textContent = sourceOf(reading.source);
    find(".time", till).textContent = duration(reading.milliseconds);
    if (isNew) {
        const bar = document.createElement("i");
        bar.className = reading.source;
        bar.style.height = `${Math.min(28, 3 + 7 * Math.max(0, Math.log10(reading.milliseconds * 10)))}px`;
        find(".trace", till).append(bar);
        all("i", till).slice(0, -bars).forEach(old => old.remove());
    }
}

// For those who do not see the tills: one sentence when all have the new price.
function announce() {
    const prices = new Set(tills.map(till => find(".price", till).textContent));
    const sentence = `${find("#watched").textContent}: ${[...prices][0]} at all three instances`;
    if (prices.size === 1 && sentence !== announced) {
        find("#news").textContent = announced = sentence;
    }
}

async function ask(till) {
    try {
        const response = await fetch(`/instances/${till.dataset.instance}/api/prices`);
        if (!response.ok) {
            throw new Error(response.statusText);
        }

        const readings = await response.json();
        latest.set(till, readings);
        till.classList.remove("silent");
        for (const { product } of readings) {
            find(".price", packets.get(product.id)).textContent = euros(product.cents);
        }

        find("#price").textContent = euros(readings.find(reading => reading.product.id === watched).product.cents);
        show(till);
        announce();
    } catch {
        till.classList.add("silent");
        find(".source", till).textContent = till.dataset.busy === "restart" ? "starting …" : "does not answer";
        find(".time", till).textContent = "";
    }
}

async function follow(till) {
    for (;;) {
        if (!document.hidden) {
            await ask(till);
        }

        showControls(till);
        await new Promise(resolve => setTimeout(resolve, interval));
    }
}

// Any instance can say what is featured. The last answer stays on the page while none does.
async function followFeature() {
    for (;;) {
        const feature = document.hidden ? null : await fetch("/api/featured").then(response => response.json()).catch(() => null);
        if (packets.has(feature?.id)) {
            packets.forEach((packet, id) => find(".featured", packet).hidden = id !== feature.id);
            const instance = feature.pickedBy.replace("instance-", "Instance ");
            find("#picker").textContent = `${instance} picks the featured packet, with the fencing token ${feature.token}.`;
        }

        await new Promise(resolve => setTimeout(resolve, interval));
    }
}

// A running instance can be killed, and a silent one can be restarted.
function showControls(till) {
    const possible = till.dataset.busy ? "" : till.classList.contains("silent") ? "restart" : "kill";
    all("[data-control]", till).forEach(button => button.ariaDisabled = button.dataset.control !== possible);
}

async function control(till, button) {
    if (button.ariaDisabled === "true") {
        return;
    }

    const action = till.dataset.busy = button.dataset.control;
    showControls(till);
    const request = { method: "POST", headers: { "X-Shop-Control": "1" } };
    const response = await fetch(`/control/${till.dataset.instance}/${action}`, request).catch(() => null);
    find("#problem").textContent = response?.ok ? "" : `The shop could not ${action} instance ${till.dataset.instance}.`;
    await ask(till);
    delete till.dataset.busy;
    showControls(till);
}

// Shows what came back, or that the shop did not take it.
async function send(path, body, showResult) {
    let problem = "The shop did not answer. Please try again.";
    try {
        const response = await fetch(path, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) });
        if (response.ok) {
            showResult(await response.json());
            problem = "";
        } else if (response.status === 429) {
            problem = `Your address has changed too many prices. Try again in ${response.headers.get("Retry-After")} s.`;
        }
    } catch {
        // The problem is shown below.
    }

    find("#problem").textContent = problem;
}

function showBasket({ name, packets }) {
    find("#basket-name").textContent = name;
    find("#basket-packets").textContent = packets;
}

all("[data-by]").forEach(button => button.addEventListener("click", () =>
    send(`/api/prices/${watched}`, { by: Number(button.dataset.by) }, cents => find("#price").textContent = euros(cents))));
tills.forEach(till => all("[data-control]", till).forEach(button => button.addEventListener("click", () => control(till, button))));
packets.forEach((packet, id) => {
    find("[data-watch]", packet).addEventListener("click", () => watch(id));
    find("[data-add]", packet).addEventListener("click", () => send("/api/basket", { add: id }, showBasket));
});
find("#addressee").addEventListener("submit", event => {
    event.preventDefault();
    send("/api/basket", { name: find("#name").value }, showBasket);
});

const served = performance.getEntriesByType("navigation")[0]?.serverTiming.find(entry => entry.name === "instance");
if (served) {
    find("#served").textContent = `, and instance ${served.description} served it`;
}

watch(watched);
tills.forEach(follow);
followFeature();
send("/api/basket", {}, showBasket);
