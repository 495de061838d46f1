// Parts that appear both on the overview and in the detail view.

import { $, h, setText, set, sync } from "./dom.js";
import { nodeUsage } from "./health.js";
import { displayName } from "./kinds.js";
import { objectLink } from "./location.js";
import { FAULT } from "./objects.js";

const ERROR_DISPLAY_MS = 12_000;
const FULL_PERCENT = 90;
const FAULT_ACTIONS = [
  { fault: "stopped", text: "Power off", title: "Stop the node and its pods" },
  { fault: "partitioned", text: "Disconnect", title: "Disconnect the node from the network; its pods keep running" },
  { fault: "flapping", text: "Flap", title: "Disconnect and reconnect the node again and again, like unreliable Wi-Fi" },
  {
    fault: "bad-firmware", text: "Bad firmware", verb: "give bad firmware to", needsBoard: true,
    title: "Make the board roll back each firmware update, ten seconds after it boots the new image",
  },
  { fault: null, text: "Restore", title: "Clear the injected fault" },
];

/** Show the failure of an action on top of the page, wherever the user has scrolled to. */
export function showError(text) {
  [...$("problems").children].find((other) => other.textContent === text)?.remove();
  const problem = h("p", {}, text);
  $("problems").append(problem);
  setTimeout(() => problem.remove(), ERROR_DISPLAY_MS);
}

export function createScriptTag() {
  return h("span", { class: "tag", title: "A kubelet outside the server runs this node" }, "script");
}

export function createMeter(label) {
  const attributes = { role: "meter", class: "meter", "aria-label": label, "aria-valuemin": "0", "aria-valuemax": "100" };
  return h("div", attributes, h("div", { class: "used" }));
}

export function drawMeter(meter, percent, text) {
  set(meter, "aria-valuenow", String(percent));
  set(meter, "aria-valuetext", text);
  meter.firstElementChild.style.width = `${percent}%`;
}

/** Draw one bar for each of a node's resources, or for some `entries` of its `nodeUsage`. */
export function drawBars(container, node, entries = nodeUsage(node)) {
  const usage = new Map(entries.map((entry) => [entry.title, entry]));
  const create = (title) => h("div", { class: "bar" },
    h("span", { class: "resource" }, title),
    h("span", { class: "amount" }, h("span"), h("span", { class: "suffix" }, " used")),
    createMeter(`${title} of ${node.name}`));
  sync(container, [...usage.keys()], create, (element, title) => {
    const { percent, used, free, capacity } = usage.get(title);
    const [, amount, meter] = element.children;
    const description = `${percent}% used, ${free} free of ${capacity}`;
    setText(amount.firstElementChild, `${used} of ${capacity}`);
    set(element, "title", description);
    drawMeter(meter, percent, description);
    set(element, "data-full", String(percent >= FULL_PERCENT));
  });
}

/** Draw one row for each pod record. */
export function drawPods(list, pods, linkAttributes = {}) {
  const byKey = new Map(pods.map((pod) => [pod.key, pod]));
  const create = (key) => h("li", {},
    h("span", { class: "dot", "aria-hidden": "true" }),
    objectLink(byKey.get(key), { class: "pod", title: key, ...linkAttributes }, displayName(byKey.get(key))),
    h("span", { class: "host" }),
    h("span", { class: "phase" }),
    h("span", { class: "ready" }));
  sync(list, [...byKey.keys()], create, (item, key) => {
    const pod = byKey.get(key);
    const [dot, , host, phase, ready] = item.children;
    set(dot, "data-tone", pod.tone);
    setText(host, pod.node);
    setText(phase, pod.shown);
    setText(ready, pod.ready);
  });
}

/** Create the buttons that inject and clear a node's fault. `withBoardFaults` adds those that need a simulated board. */
export function createFaultButtons(api, name, { attributes = {}, withBoardFaults = false }) {
  const actions = FAULT_ACTIONS.filter(({ needsBoard }) => withBoardFaults || !needsBoard);
  return actions.map(({ fault, text, verb = text.toLowerCase(), title }) => {
    const onclick = () => setFault(api, name, fault, verb);
    const label = `${text} ${name}`;
    return h("button", { type: "button", value: fault ?? "", title, "aria-label": label, onclick, ...attributes }, text);
  });
}

export function drawFaultButtons(buttons, node) {
  buttons.forEach((button) => {
    const isCurrent = button.value === node.fault;
    // A disabled button would drop the focus. Another button must not get it, because the key may still be down.
    if (isCurrent && button === document.activeElement) button.closest("li").querySelector("a").focus({ preventScroll: true });
    button.disabled = isCurrent;
  });
}

async function setFault(api, name, fault, verb) {
  const patch = { metadata: { annotations: { [FAULT]: fault } } };
  try {
    await api.change("PATCH", `api/v1/nodes/${encodeURIComponent(name)}`, patch, { type: "application/merge-patch+json" });
  } catch (error) {
    showError(`Could not ${verb} ${name}: ${error.explain()}`);
  }
}
