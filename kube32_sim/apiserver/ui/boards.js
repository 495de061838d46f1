// Node cards, for small clusters. Each card is created once and then updated in place.

import { $, h, setText, set, sync } from "./dom.js";
import { abnormalConditions, describeKind } from "./health.js";
import { drawHeartbeat } from "./heartbeats.js";
import { compareNames } from "./kinds.js";
import { objectLink } from "./location.js";
import { Places } from "./places.js";
import { RovingFocus } from "./roving.js";
import { createFaultButtons, createScriptTag, drawBars, drawFaultButtons, drawPods } from "./widgets.js";

// The pods that a collapsed card lists. A few nodes leave room for more.
const MAX_PODS = 6;
const FEW_NODES = 3;
const MAX_PODS_ON_FEW_NODES = 15;
const ROVING = { tabindex: "-1" };

export class Boards {
  constructor(state, api, clock) {
    this.state = state;
    this.api = api;
    this.clock = clock;
    this.list = $("boards");
    this.focus = new RovingFocus(this.list);
  }

  /** Show the cards of the named nodes. Existing cards are updated only if `isDirty(name)`. */
  draw(names, isDirty) {
    const maxPods = names.length <= FEW_NODES ? MAX_PODS_ON_FEW_NODES : MAX_PODS;
    const resized = maxPods !== this.maxPods;
    this.maxPods = maxPods;
    sync(this.list, names, (name) => this.create(name), (element, name) => {
      if (resized || isDirty(name) || !element.dataset.state) this.update(element.card);
    });
    this.focus.refresh();
  }

  create(name) {
    const title = h("h3", { id: `board-${name}` }, objectLink({ kind: "Node", name }, ROVING, name));
    const card = {
      name,
      state: h("span", { class: "badge" }),
      script: createScriptTag(),
      heartbeat: h("ul", { class: "heartbeat" }),
      kind: h("span", { class: "kind" }),
      bars: h("div", { class: "bars" }),
      notes: h("ul", { class: "notes" }),
      pods: h("ul", { class: "pods", "aria-label": `Pods on ${name}` }),
      more: h("button", { type: "button", class: "quiet", onclick: () => this.togglePodList(card), ...ROVING }),
      buttons: createFaultButtons(this.api, name, { attributes: ROVING }),
      expanded: false,
    };
    card.places = new Places(card.pods, () => this.drawPodList(card));
    // The buttons come before everything that a fault adds to the card.
    const element = h("li", { class: "board", "aria-labelledby": title.id },
      h("div", { class: "head" }, title, card.script, card.kind), h("div", { class: "actions" }, ...card.buttons),
      card.state, card.heartbeat, card.bars, card.notes, card.pods, card.more);
    card.element = element;
    element.card = card;
    return element;
  }

  update(card) {
    const node = this.state.nodes.get(card.name);
    if (!node) return;
    setText(card.state, node.health.text);
    set(card.element, "data-state", node.health.state);
    setText(card.kind, describeKind(node));
    card.script.hidden = !node.scripted;
    drawHeartbeat(card.heartbeat, node, this.clock.now());
    drawBars(card.bars, node);
    drawNotes(card.notes, node);
    drawFaultButtons(card.buttons, node);
    this.drawPodList(card);
  }

  drawPodList(card) {
    const byKey = this.state.podsOnNode(card.name);
    const pods = [...byKey.values()].sort(comparePods).map(({ key }) => key);
    const shown = card.places.arrange(card.expanded ? pods : pods.slice(0, this.maxPods), (key) => byKey.has(key));
    drawPods(card.pods, shown.map((key) => byKey.get(key)), ROVING);
    card.more.hidden = pods.length <= (card.expanded ? this.maxPods : shown.length);
    setText(card.more, card.expanded ? "Show fewer" : `Show ${pods.length - shown.length} more`);
  }

  togglePodList(card) {
    card.expanded = !card.expanded;
    card.places.release();
    this.drawPodList(card);
    this.focus.refresh();
  }
}

/** Order pod records by name, with the failing ones first. */
export function comparePods(a, b) {
  return Number(b.tone === "bad") - Number(a.tone === "bad") || compareNames(a.key, b.key);
}

function drawNotes(list, node) {
  const titles = new Map([
    ...abnormalConditions(node).map(({ type, value, reason, message }) => [`${type}=${value}`, `${reason}: ${message}`]),
    ...node.taints.map((taint) => [taint.replace(/^node\.kubernetes\.io\//, ""), `taint ${taint}`]),
  ]);
  sync(list, [...titles.keys()], (text) => h("li", {}, text), (item, text) => set(item, "title", titles.get(text)));
}
