// The nodes section: its filter, and the choice between cards and the map.

import { Boards } from "./boards.js";
import { $, setText } from "./dom.js";
import { pluralize } from "./health.js";
import { compareNames } from "./kinds.js";
import { NodeMap } from "./map.js";

const MAX_CARDS = 12; // with more nodes, the automatic view is the map
const MAX_CARDS_ABOVE_EVENTS = 6;
const CONTROLS = ["filter", "only", "view", "color"];

export class Nodes {
  constructor(state, api, page) {
    this.state = state;
    this.page = page;
    this.boards = new Boards(state, api);
    this.map = new NodeMap(state);
    this.sortedNames = [];
    for (const id of CONTROLS) {
      for (const type of ["input", "change"]) $(id).addEventListener(type, () => this.onInput(id));
    }
  }

  onInput(id) {
    if ($(id).value !== this.page.settings[id]) this.page.update({ [id]: $(id).value });
  }

  /** Set the controls from the URL. A value that a menu does not offer selects its first option. */
  drawControls() {
    for (const id of CONTROLS) {
      if ($(id).value !== this.page.settings[id]) $(id).value = this.page.settings[id];
      if ($(id).selectedIndex === -1) $(id).selectedIndex = 0;
    }
  }

  /** Sort the names again, after nodes were added or deleted. */
  sort() {
    this.sortedNames = [...this.state.nodes.keys()].sort(compareNames);
  }

  /** Show the nodes that match the filter. Those that are already shown are updated only if `isDirty(name)`. */
  draw(isDirty) {
    const words = $("filter").value.toLowerCase().split(/\s+/).filter(Boolean);
    const only = $("only").value;
    const names = this.sortedNames.filter((name) => this.matches(this.state.nodes.get(name), words, only));
    const useMap = $("view").value === "map" || ($("view").value === "auto" && names.length > MAX_CARDS);
    $("nodes").dataset.crowded = useMap || names.length > MAX_CARDS_ABOVE_EVENTS;
    $("map-view").hidden = !useMap || !names.length;
    $("color").hidden = !useMap;
    this.boards.draw(useMap ? [] : names, isDirty);
    this.map.draw(useMap ? names : [], isDirty, $("color").value);
    this.drawCount(names.length);
  }

  drawCount(shown) {
    const all = this.state.nodes.size;
    const synced = this.state.synced.has("nodes");
    const label = shown === all ? pluralize(all, "node") : `${shown} of ${all} nodes`;
    setText($("shown"), synced ? label : "");
    $("no-boards").hidden = shown > 0 || !synced;
    setText($("no-boards"), all ? "No nodes match the filter." : "The cluster has no nodes.");
  }

  matches(node, words, only) {
    const pods = this.state.podsOnNode(node.name);
    if (only === "unhealthy" && node.health.state === "good") return false;
    if (only === "pods" && pods.size === 0) return false;
    if (!words.length) return true;
    const text = [node.name, node.words, ...node.taints, ...pods.keys()].join(" ").toLowerCase();
    return words.every((word) => text.includes(word));
  }
}
