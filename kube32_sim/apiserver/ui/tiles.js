// Node tiles, for a fleet: each has the node's name and type, its memory and a mark for each pod.

import { $, h, setText, set, sync } from "./dom.js";
import { describeKind, nodeUsage } from "./health.js";
import { drawHeartbeat } from "./heartbeats.js";
import { compareNames, displayName } from "./kinds.js";
import { objectLink } from "./location.js";
import { RovingFocus } from "./roving.js";
import { createScriptTag, drawBars } from "./widgets.js";

const MAX_WIDE_TILES = 30;

export class Tiles {
  constructor(state, clock) {
    this.state = state;
    this.clock = clock;
    this.list = $("tiles");
    this.focus = new RovingFocus(this.list);
  }

  /** Show the named nodes. Existing tiles are updated only if `isDirty(name)`. */
  draw(names, isDirty) {
    set(this.list, "data-dense", String(names.length > MAX_WIDE_TILES));
    sync(this.list, names, createTile, (tile, name) => {
      if (isDirty(name) || !tile.dataset.state) this.update(tile, this.state.nodes.get(name));
    });
    this.focus.refresh();
  }

  update(tile, node) {
    const [head, kind, badge, heartbeat, bars, marks] = tile.children;
    set(tile, "data-state", node.health.state);
    head.lastElementChild.hidden = !node.scripted;
    setText(kind, describeKind(node));
    badge.hidden = node.health.state === "good";
    setText(badge, node.health.text);
    drawHeartbeat(heartbeat, node, this.clock.now());
    drawBars(bars, node, nodeUsage(node).slice(0, 1));
    drawMarks(marks, this.state.podsOnNode(node.name));
  }
}

function createTile(name) {
  return h("li", { class: "tile" },
    h("div", { class: "head" }, h("h3", {}, objectLink({ kind: "Node", name }, { tabindex: "-1" }, name)), createScriptTag()),
    h("p", { class: "kind" }),
    h("p", { class: "badge" }),
    h("ul", { class: "heartbeat" }),
    h("div", { class: "bars" }),
    h("div", { class: "marks", role: "group", "aria-label": `Pods on ${name}` }));
}

function drawMarks(container, pods) {
  const create = (key) => objectLink(pods.get(key), { class: "mark", tabindex: "-1" });
  sync(container, [...pods.keys()].sort(compareNames), create, (mark, key) => {
    const pod = pods.get(key);
    set(mark, "data-tone", pod.tone);
    set(mark, "title", `${displayName(pod)}: ${pod.shown}, ${pod.ready} ready`);
  });
}
