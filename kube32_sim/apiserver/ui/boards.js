// Node cards. Each card is created once and then updated in place.

import { RESOURCES, formatAmount } from "./quantities.js";
import { FAULT } from "./objects.js";
import { $, h, setText, set, sync } from "./dom.js";

const MAX_PODS = 6;
const READY = { True: "Ready", False: "Not ready", Unknown: "Unreachable" };
const FAULTS = { stopped: "powered off", partitioned: "disconnected" };
const ACTIONS = [
  { fault: "stopped", text: "Power off", title: "Stop the node and its pods" },
  { fault: "partitioned", text: "Disconnect", title: "Disconnect the node from the network; its pods keep running" },
  { fault: null, text: "Restore", title: "Clear the injected fault" },
];

export class Boards {
  constructor(state, api, showError) {
    this.state = state;
    this.api = api;
    this.showError = showError;
    this.list = $("boards");
    this.cards = new Map();
    this.active = "";
    this.list.addEventListener("keydown", (event) => this.onKeyDown(event));
    this.list.addEventListener("focusin", (event) => this.activate(event.target.closest(".board")));
    for (const id of ["filter", "only"]) $(id).addEventListener("input", () => this.draw());
  }

  /** Render all cards that match the filter, sorted by name. */
  draw() {
    const names = this.visible();
    sync(this.list, names, (name) => this.create(name), (card, name) => this.update(name));
    for (const name of this.cards.keys()) if (!this.list.childrenByKey.has(name)) this.cards.delete(name);
    if (!this.cards.has(this.active)) this.activate(this.cards.get(names[0])?.element);
    const all = this.state.nodes.size;
    const synced = this.state.synced.has("nodes");
    const label = names.length === all ? `${all} node${all === 1 ? "" : "s"}` : `${names.length} of ${all} nodes`;
    setText($("shown"), synced ? label : "");
    $("no-boards").hidden = names.length > 0 || !synced;
    setText($("no-boards"), all ? "No nodes match the filter." : "The cluster has no nodes.");
  }

  visible() {
    const words = $("filter").value.toLowerCase().split(/\s+/).filter(Boolean);
    const only = $("only").value;
    const matching = [...this.state.nodes.values()].filter((node) => this.matches(node, words, only));
    return matching.map((node) => node.name).sort(compareNames);
  }

  matches(node, words, only) {
    const pods = this.state.podsOnNode(node.name);
    if (only === "unhealthy" && node.ready === "True" && !node.fault && !node.taints.length && !node.cordoned) return false;
    if (only === "pods" && pods.size === 0) return false;
    if (!words.length) return true;
    const text = `${node.name} ${node.words} ${[...pods.keys()].join(" ")}`.toLowerCase();
    return words.every((word) => text.includes(word));
  }

  // Card rendering

  create(name) {
    const title = h("h3", { id: `board-${name}` }, name);
    const card = {
      name,
      state: h("span", { class: "badge" }),
      kind: h("span", { class: "kind" }),
      bars: h("div", { class: "bars" }),
      notes: h("ul", { class: "notes" }),
      pods: h("ul", { class: "pods", "aria-label": `Pods on ${name}` }),
      more: h("button", { type: "button", class: "quiet", onclick: () => this.togglePodList(card) }),
      all: false,
    };
    card.buttons = ACTIONS.map(({ fault, text, title: label }) =>
      h("button", { type: "button", title: label, "aria-label": `${text} ${name}`, onclick: () => this.setFault(name, fault) }, text));
    card.element = h("li", { class: "board", tabindex: "-1", "aria-labelledby": title.id },
      h("div", { class: "head" }, title, card.state),
      card.bars, card.notes, card.pods, card.more, h("div", { class: "actions" }, ...card.buttons, card.kind));
    card.element.card = card;
    this.cards.set(name, card);
    this.updateTabIndex(card);
    return card.element;
  }

  update(name) {
    const card = this.cards.get(name);
    const node = this.state.nodes.get(name);
    if (!card || !node) return;
    const pods = this.state.podsOnNode(name);
    const state = node.fault ? FAULTS[node.fault] ?? node.fault : "";
    setText(card.state, [READY[node.ready] ?? node.ready, state, node.cordoned && "cordoned"].filter(Boolean).join(", "));
    set(card.element, "data-state", node.ready === "True" ? (state || node.cordoned ? "degraded" : "good") : "bad");
    setText(card.kind, node.board);
    this.drawBars(card, node);
    this.drawNotes(card, node);
    this.drawPods(card, [...pods.values()]);
    card.buttons.forEach((button, index) => {
      button.disabled = (ACTIONS[index].fault ?? "") === node.fault;
    });
  }

  drawBars(card, node) {
    const indexes = RESOURCES.map((_, index) => index).filter((index) => node.capacity[index] && barTitle(node, index));
    sync(card.bars, indexes, (index) => bar(node, index), (element, index) => {
      const resource = RESOURCES[index];
      const [capacity, free] = [node.capacity[index], node.free[index] ?? 0];
      const used = Math.min(100, Math.max(0, Math.round((100 * (capacity - free)) / capacity)));
      const text = `${formatAmount(free, resource)} free of ${formatAmount(capacity, resource)}`;
      const [, amount, meter] = element.children;
      setText(amount, text);
      set(meter, "aria-valuenow", String(used));
      set(meter, "aria-valuetext", `${used}% used, ${text}`);
      set(element, "data-full", used >= 90 ? "true" : "false");
      meter.firstElementChild.style.width = `${used}%`;
    });
  }

  drawNotes(card, node) {
    const notes = [];
    for (const { type, value, reason, message } of node.conditions) {
      if (value === "Unknown" && type !== "Ready" && node.ready === "Unknown") continue; // implied by Ready=Unknown
      if (value !== (type === "Ready" ? "True" : "False")) notes.push([`${type}=${value}`, `${reason}: ${message}`]);
    }
    for (const taint of node.taints) notes.push([taint, "taint"]);
    sync(card.notes, notes.map(([text]) => text), (text) => h("li", {}, text));
    for (const [text, title] of notes) set(card.notes.childrenByKey.get(text), "title", title);
  }

  drawPods(card, pods) {
    pods.sort((a, b) => compareNames(a.key, b.key));
    const shown = card.all ? pods : pods.slice(0, MAX_PODS);
    sync(card.pods, shown.map((pod) => pod.key), () => podItem(), (item, key) => drawPod(item, this.state.pods.get(key)));
    const hidden = pods.length - shown.length;
    card.more.hidden = !card.all && hidden <= 0;
    setText(card.more, card.all ? "Show fewer" : `Show ${hidden} more`);
  }

  togglePodList(card) {
    card.all = !card.all;
    this.update(card.name);
  }

  // Fault injection

  async setFault(name, fault) {
    const patch = { metadata: { annotations: { [FAULT]: fault } } };
    try {
      await this.api.send("PATCH", `api/v1/nodes/${encodeURIComponent(name)}`, patch, "application/merge-patch+json");
    } catch (error) {
      this.showError(`${name}: ${error.message}`);
    }
  }

  // Keyboard navigation uses a roving tabindex: only the active card and its buttons are tab stops.

  activate(element) {
    if (!element || element.card.name === this.active) return;
    const before = this.cards.get(this.active);
    this.active = element.card.name;
    if (before) this.updateTabIndex(before);
    this.updateTabIndex(element.card);
  }

  updateTabIndex(card) {
    const index = card.name === this.active ? "0" : "-1";
    for (const element of [card.element, card.more, ...card.buttons]) set(element, "tabindex", index);
  }

  onKeyDown(event) {
    const card = event.target.closest(".board");
    if (!card || event.ctrlKey || event.altKey || event.metaKey) return;
    const columns = getComputedStyle(this.list).gridTemplateColumns.split(" ").length;
    const all = [...this.list.children];
    const steps = { ArrowRight: 1, ArrowLeft: -1, ArrowDown: columns, ArrowUp: -columns, Home: -all.length, End: all.length };
    if (!(event.key in steps)) return;
    event.preventDefault();
    const index = Math.min(all.length - 1, Math.max(0, all.indexOf(card) + steps[event.key]));
    all[index].focus();
  }
}

function barTitle(node, index) {
  return node.reportsFree ? RESOURCES[index].title : RESOURCES[index].ordinary;
}

function bar(node, index) {
  const title = barTitle(node, index);
  const meter = h("div", { role: "meter", class: "meter", "aria-label": `${title} of ${node.name}`,
    "aria-valuemin": "0", "aria-valuemax": "100", "aria-valuenow": "0" }, h("div", { class: "used" }));
  return h("div", { class: "bar" }, h("span", { class: "resource" }, title), h("span", { class: "amount" }), meter);
}

export function podItem() {
  return h("li", {}, h("span", { class: "dot", "aria-hidden": "true" }), h("span", { class: "pod" }),
    h("span", { class: "phase" }), h("span", { class: "ready" }));
}

function drawPod(item, pod) {
  const [dot, name, phase, ready] = item.children;
  set(dot, "data-tone", pod.tone);
  setText(name, pod.namespace === "default" ? pod.name : pod.key);
  set(name, "title", pod.key);
  setText(phase, pod.shown);
  setText(ready, pod.ready);
}

const COLLATOR = new Intl.Collator("en", { numeric: true });
const compareNames = (a, b) => COLLATOR.compare(a, b);
