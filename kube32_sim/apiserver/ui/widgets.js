// Parts that appear both on the overview and in the detail view.

/** @import { Attributes } from "./dom.js" */
/** @import { NodeRecord, PodRecord } from "./objects.js" */
import { h, indexBy, setText, set, sync } from "./dom.js";
import { nodeUsage } from "./health.js";
import { displayName } from "./kinds.js";
import { objectLink } from "./location.js";

const FULL_PERCENT = 90;

export function createScriptTag() {
  return h("span", { class: "tag", title: "A kubelet outside the server runs this node" }, "script");
}

/** @param {string} label */
export function createMeter(label) {
  const attributes = { role: "meter", class: "meter", "aria-label": label, "aria-valuemin": "0", "aria-valuemax": "100" };
  return h("div", attributes, h("div", { class: "used" }));
}

/**
 * @param {Element} meter
 * @param {number} percent
 * @param {string} text
 */
export function drawMeter(meter, percent, text) {
  set(meter, "aria-valuenow", String(percent));
  set(meter, "aria-valuetext", text);
  for (const bar of meter.querySelectorAll("div")) bar.style.width = `${percent}%`;
}

/**
 * Draw one bar for each of a node's resources, or for some `entries` of its `nodeUsage`.
 * @param {Element} container
 * @param {NodeRecord} node
 */
export function drawBars(container, node, entries = nodeUsage(node)) {
  /** @param {{title: string}} entry */
  const create = ({ title }) => h("div", { class: "bar" },
    h("span", { class: "resource" }, title),
    h("span", { class: "amount" }, h("span"), h("span", { class: "suffix" }, " used")),
    createMeter(`${title} of ${node.name}`));
  sync(container, indexBy(entries, (entry) => entry.title), create, (element, { percent, used, free, capacity }) => {
    const [, amount, meter] = element.children;
    const description = `${percent}% used, ${free} free of ${capacity}`;
    setText(amount.children[0], `${used} of ${capacity}`);
    set(element, "title", description);
    drawMeter(meter, percent, description);
    set(element, "data-full", String(percent >= FULL_PERCENT));
  });
}

/**
 * Draw one row for each pod.
 * @param {Element} list
 * @param {Map<string, PodRecord>} pods
 * @param {Attributes} linkAttributes
 */
export function drawPods(list, pods, linkAttributes = {}) {
  /** @param {PodRecord} pod */
  const create = (pod) => h("li", {},
    h("span", { class: "dot", "aria-hidden": "true" }),
    objectLink(pod, { class: "pod", title: pod.key, ...linkAttributes }, displayName(pod)),
    h("span", { class: "host" }),
    h("span", { class: "phase" }),
    h("span", { class: "ready" }));
  sync(list, pods, create, (item, pod) => {
    const [dot, , host, phase, ready] = item.children;
    set(dot, "data-tone", pod.tone);
    setText(host, pod.node);
    setText(phase, pod.shown);
    setText(ready, pod.ready);
  });
}
