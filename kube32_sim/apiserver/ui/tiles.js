// Node tiles, for a fleet: each has the node's name, firmware, type and state, its memory and a mark for each pod.
// A fault does not change a tile's height, so its countdowns are in the list of problems.

/** @import { NodeRecord, PodRecord } from "./objects.js" */
/** @import { State } from "./state.js" */
import { $, h, setText, set, sync } from "./dom.js";
import { describeKind, nodeUsage } from "./health.js";
import { compareNames, displayName } from "./kinds.js";
import { objectLink } from "./location.js";
import { RovingFocus } from "./roving.js";
import { createScriptTag, drawBars } from "./widgets.js";

const MAX_WIDE_TILES = 30;

export class Tiles {
  /** @param {State} state */
  constructor(state) {
    this.state = state;
    this.list = $("tiles");
    this.focus = new RovingFocus(this.list);
  }

  /**
   * Show some nodes. Existing tiles are updated only if `isDirty(name)`.
   * @param {Map<string, NodeRecord>} nodes
   * @param {(name: string) => boolean} isDirty
   */
  draw(nodes, isDirty) {
    set(this.list, "data-dense", String(nodes.size > MAX_WIDE_TILES));
    sync(this.list, nodes, createTile, (tile, node) => {
      if (isDirty(node.name) || !tile.dataset.state) this.update(tile, node);
    });
    this.focus.refresh();
  }

  /**
   * @param {Element} tile
   * @param {NodeRecord} node
   */
  update(tile, node) {
    const [head, kind, state, bars, marks] = tile.children;
    const [badge] = state.children;
    const [, script, version] = head.children;
    set(tile, "data-state", node.health.state);
    script.toggleAttribute("hidden", !node.scripted);
    setText(version, node.firmware?.version ?? "");
    set(version, "title", `Firmware ${node.firmware?.version ?? "unknown"}`);
    setText(kind, describeKind(node));
    setText(badge, node.health.text);
    set(badge, "title", node.health.text);
    drawBars(bars, node, nodeUsage(node).slice(0, 1));
    drawMarks(marks, this.state.podsOnNode(node.name));
  }
}

/** @param {NodeRecord} node */
function createTile({ name }) {
  const title = h("h3", {}, objectLink({ kind: "Node", name }, { tabindex: "-1" }, name));
  return h("li", { class: "tile" },
    h("div", { class: "head" }, title, createScriptTag(), h("span", { class: "version" })),
    h("p", { class: "kind" }),
    h("div", { class: "state" }, h("p", { class: "badge" })),
    h("div", { class: "bars" }),
    h("div", { class: "marks", role: "group", "aria-label": `Pods on ${name}` }));
}

/**
 * @param {Element} container
 * @param {Map<string, PodRecord>} pods
 */
function drawMarks(container, pods) {
  const sorted = new Map([...pods].toSorted(([a], [b]) => compareNames(a, b)));
  sync(container, sorted, (pod) => objectLink(pod, { class: "mark", tabindex: "-1" }), (mark, pod) => {
    set(mark, "data-tone", pod.tone);
    set(mark, "title", `${displayName(pod)}: ${pod.shown}, ${pod.ready} ready`);
  });
}
