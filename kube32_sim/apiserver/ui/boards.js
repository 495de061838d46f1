// Node cards, for small clusters. Each card is created once and then updated in place.

/** @import { Api } from "./api.js" */
/** @import { Clock } from "./clock.js" */
/** @import { NodeRecord, PodRecord } from "./objects.js" */
/** @import { State } from "./state.js" */
import { $, h, indexBy, setText, set, sync } from "./dom.js";
import { FaultButtons } from "./faults.js";
import { abnormalConditions, describeKind } from "./health.js";
import { drawHeartbeat } from "./heartbeats.js";
import { compareNames } from "./kinds.js";
import { objectLink } from "./location.js";
import { Places } from "./places.js";
import { RovingFocus } from "./roving.js";
import { createScriptTag, drawBars, drawPods } from "./widgets.js";

// The pods that a collapsed card lists. A few nodes leave room for more.
const MAX_PODS = 6;
const FEW_NODES = 3;
const MAX_PODS_ON_FEW_NODES = 15;
const ROVING = { tabindex: "-1" };

export class Boards {
  /**
   * @param {State} state
   * @param {Api} api
   * @param {Clock} clock
   */
  constructor(state, api, clock) {
    this.state = state;
    this.api = api;
    this.clock = clock;
    this.focus = new RovingFocus($("boards"));
    this.maxPods = MAX_PODS;
    /** @type {WeakMap<Element, Card>} */
    this.cards = new WeakMap();
  }

  /**
   * Show the cards of some nodes. Existing cards are updated only if `isDirty(name)`.
   * @param {Map<string, NodeRecord>} nodes
   * @param {(name: string) => boolean} isDirty
   */
  draw(nodes, isDirty) {
    const maxPods = nodes.size <= FEW_NODES ? MAX_PODS_ON_FEW_NODES : MAX_PODS;
    const resized = maxPods !== this.maxPods;
    this.maxPods = maxPods;
    sync($("boards"), nodes, ({ name }) => this.create(name), (element, node) => {
      if (resized || isDirty(node.name) || !element.dataset.state) this.cards.get(element)?.draw(node);
    });
    this.focus.refresh();
  }

  /** @param {string} name */
  create(name) {
    const card = new Card(this, name);
    this.cards.set(card.element, card);
    return card.element;
  }
}

class Card {
  /**
   * @param {Boards} boards
   * @param {string} name
   */
  constructor(boards, name) {
    this.boards = boards;
    this.name = name;
    this.expanded = false;
    this.script = createScriptTag();
    this.kind = h("span", { class: "kind" });
    this.buttons = new FaultButtons(boards.api, name, ROVING);
    this.badge = h("span", { class: "badge" });
    this.version = h("span", { class: "version" });
    this.heartbeat = h("ul", { class: "heartbeat" });
    this.bars = h("div", { class: "bars" });
    this.notes = h("ul", { class: "notes" });
    this.pods = h("ul", { class: "pods", "aria-label": `Pods on ${name}` });
    this.more = h("button", { type: "button", class: "quiet", onclick: () => this.togglePodList(), ...ROVING });
    this.places = new Places(this.pods, () => this.drawPodList());
    const title = h("h3", { id: `board-${name}` }, objectLink({ kind: "Node", name }, ROVING, name));
    // All that can change its height is in the contents, which scroll.
    const contents = h("div", { class: "contents" },
      h("div", { class: "head" }, this.badge, this.version), this.heartbeat, this.bars, this.notes, this.pods, this.more, this.buttons.note);
    this.element = h("li", { class: "board", "aria-labelledby": title.id },
      h("div", { class: "head" }, title, this.script, this.kind), this.buttons.element, contents);
  }

  /** @param {NodeRecord} node */
  draw(node) {
    setText(this.badge, node.health.text);
    set(this.element, "data-state", node.health.state);
    setText(this.kind, describeKind(node));
    setText(this.version, node.firmware ? `Firmware ${node.firmware.version}` : "");
    this.script.hidden = !node.scripted;
    drawHeartbeat(this.heartbeat, node, this.boards.clock.now());
    drawBars(this.bars, node);
    drawNotes(this.notes, node);
    this.buttons.draw(node);
    this.drawPodList();
  }

  drawPodList() {
    const { state, maxPods } = this.boards;
    const all = state.podsOnNode(this.name);
    const wanted = [...all.values()].toSorted(comparePods).slice(0, this.expanded ? Infinity : maxPods);
    const shown = this.places.arrange(indexBy(wanted, (pod) => pod.key), all);
    drawPods(this.pods, shown, ROVING);
    this.more.hidden = all.size <= (this.expanded ? maxPods : shown.size);
    setText(this.more, this.expanded ? "Show fewer" : `Show ${all.size - shown.size} more`);
  }

  togglePodList() {
    this.expanded = !this.expanded;
    this.places.release();
    this.drawPodList();
    this.boards.focus.refresh();
  }
}

/**
 * Order pods by name, with the failing ones first.
 * @param {PodRecord} a
 * @param {PodRecord} b
 */
export function comparePods(a, b) {
  return Number(b.tone === "bad") - Number(a.tone === "bad") || compareNames(a.key, b.key);
}

/**
 * @param {Element} list
 * @param {NodeRecord} node
 */
function drawNotes(list, node) {
  /** @type {Map<string, string>} */
  const titles = new Map();
  for (const { type, value, reason, message } of abnormalConditions(node)) titles.set(`${type}=${value}`, `${reason}: ${message}`);
  for (const taint of node.taints) titles.set(taint.replace(/^node\.kubernetes\.io\//, ""), `taint ${taint}`);
  sync(list, titles, (_, text) => h("li", {}, text), (item, title) => set(item, "title", title));
}
