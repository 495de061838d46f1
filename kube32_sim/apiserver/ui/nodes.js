// The nodes section: its filter, and the choice between cards, tiles, the map and a list of pods.

import { Boards, comparePods } from "./boards.js";
import { $, setText } from "./dom.js";
import { abnormalConditions, describeKind, pluralize, sortByHealth } from "./health.js";
import { compareNames } from "./kinds.js";
import { NodeMap } from "./map.js";
import { Places } from "./places.js";
import { RovingFocus } from "./roving.js";
import { Tiles } from "./tiles.js";
import { drawPods } from "./widgets.js";

// The most nodes for which the automatic view uses cards and tiles.
const MAX_CARDS = 6;
const MAX_TILES = 72;
const MAX_PODS = 200;
const POD_FILTERS = new Map([
  ["all-pods", () => true],
  ["running-pods", (pod) => pod.tone === "good"],
  ["unready-pods", (pod) => !["good", "done"].includes(pod.tone)],
  ["pending-pods", (pod) => pod.pending],
  ["failing-pods", (pod) => pod.tone === "bad"],
]);
const CONTROLS = ["filter", "only", "view", "color"];

/** Calls redraw() when it needs to be drawn although no object has changed. */
export class Nodes {
  constructor(state, api, page, clock, redraw) {
    this.state = state;
    this.page = page;
    this.boards = new Boards(state, api, clock);
    this.tiles = new Tiles(state, clock);
    this.map = new NodeMap(state, clock);
    this.podFocus = new RovingFocus($("pod-list"));
    this.sortedNames = [];
    this.places = new Places($("nodes"), redraw);
    this.chosen = ""; // the values of the controls at the last draw
    this.view = "";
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

  /** Show the nodes or pods that match the filter. Nodes that are already shown are updated only if `isDirty(name)`. */
  draw(isDirty) {
    const words = $("filter").value.toLowerCase().replace(/\bnot\s+ready\b/g, "notready").split(/\s+/).filter(Boolean);
    const { only, showsPods, state } = this;
    if (state.denied.has("nodes")) $("only").value = only;
    const chosen = CONTROLS.map((id) => $(id).value).join();
    if (chosen !== this.chosen) {
      this.places.release();
      this.view = "";
    }
    this.chosen = chosen;
    const matches = showsPods ? this.listPods(words, only) : this.listNodes(words, only);
    // A node that no longer matches stays as well, or else its neighbor's buttons would take the place of its own.
    const all = showsPods ? state.pods : state.nodes;
    const shown = this.places.arrange(showsPods ? matches.slice(0, MAX_PODS) : matches, (key) => all.has(key));
    const names = showsPods ? [] : shown;
    const keepsCards = this.view === "cards" && this.places.isHeld && names.length <= MAX_TILES;
    const view = (this.view = keepsCards ? "cards" : chooseView(names.length));
    setText($("boards-title"), this.showsPods ? "Pods" : "Nodes");
    setText($("scope"), describeScope(this.state));
    for (const option of $("only").options) option.disabled = this.state.denied.has("nodes") && !POD_FILTERS.has(option.value);
    $("view").hidden = this.showsPods;
    $("tiles-view").hidden = view !== "tiles";
    $("map-view").hidden = $("color").hidden = view !== "map";
    this.boards.draw(view === "cards" ? names : [], isDirty);
    this.tiles.draw(view === "tiles" ? names : [], isDirty);
    this.map.draw(view === "map" ? names : [], isDirty, $("color").value);
    this.drawPodList(showsPods ? shown : [], showsPods ? matches.length - shown.length : 0);
    this.drawCount(showsPods ? "pod" : "node", matches.length, all.size);
  }

  /** Return what to show. A user who may not list nodes sees pods instead. */
  get only() {
    const chosen = $("only").value;
    return this.state.denied.has("nodes") && !POD_FILTERS.has(chosen) ? "all-pods" : chosen;
  }

  get showsPods() {
    return POD_FILTERS.has(this.only);
  }

  listNodes(words, only) {
    return sortByHealth(this.sortedNames.filter((name) => this.matches(this.state.nodes.get(name), words, only)), this.state.nodes);
  }

  listPods(words, only) {
    const matches = (pod) => matchesAll(words, [pod.node, ...describePod(pod)], pod.tone === "good");
    return [...this.state.pods.values()].filter(POD_FILTERS.get(only)).filter(matches).sort(comparePods).map(({ key }) => key);
  }

  drawPodList(keys, omitted) {
    drawPods($("pod-list"), keys.map((key) => this.state.pods.get(key)), { tabindex: "-1" });
    this.podFocus.refresh();
    setText($("more-pods"), omitted > 0 ? `and ${omitted} more` : "");
  }

  drawCount(noun, shown, all) {
    const synced = this.state.synced.has(`${noun}s`);
    const label = shown === all ? pluralize(all, noun) : `${shown} of ${pluralize(all, noun)}`;
    setText($("shown"), synced ? label : "");
    $("no-boards").hidden = this.places.keys.length > 0 || !synced;
    const place = noun === "pod" && this.state.namespace ? "namespace" : "cluster";
    setText($("no-boards"), all ? `No ${noun}s match the filter.` : `The ${place} has no ${noun}s.`);
  }

  matches(node, words, only) {
    const pods = this.state.podsOnNode(node.name);
    if (only === "unhealthy" && node.health.state === "good") return false;
    if (only === "unready" && node.ready === "True") return false;
    if (only === "scripts" && !node.scripted) return false;
    if (only === "pods" && pods.size === 0) return false;
    return !words.length || matchesAll(words, [...describeNode(node), ...[...pods.values()].flatMap(describePod)], node.ready === "True");
  }
}

/** Return the texts in which the filter searches: what the page shows about a node, and what kubectl does. */
function describeNode(node) {
  const conditions = abnormalConditions(node).map(({ type, value }) => `${type}=${value}`);
  return [node.name, ...node.labels, describeKind(node), node.health.text, ...node.columns, ...conditions, ...node.taints, node.scripted ? "script" : ""];
}

function describePod(pod) {
  return [pod.key, ...pod.labels, pod.shown, pod.phase, pod.ready, pod.unschedulable ? "Unschedulable" : "", pod.tone === "bad" ? "failing" : ""];
}

/** Say which pods are left out. */
function describeScope({ denied, namespace }) {
  if (denied.has("pods")) return denied.has("nodes") ? "" : "You may not list pods, so the nodes are shown without their pods and usage.";
  if (!namespace) return denied.has("nodes") ? "You may not list nodes." : "";
  return `Showing only the namespace ${namespace}${denied.has("nodes") ? ". You may not list nodes." : ", so the usage of nodes is unknown."}`;
}

/** A word may be any part of a text, unless a part could mean something else, as in "NotReady" or "app=web-2". */
function matchesAll(words, texts, isReady) {
  const includes = (word) => (text) => text.toLowerCase().includes(word);
  // The key's prefix and a taint's effect are optional.
  const isPair = (word) => (text) => `/${text}:`.toLowerCase().includes(word.endsWith("=") ? `/${word}` : `/${word}:`);
  return words.every((word) => {
    if (word === "ready" || word === "notready") return isReady === (word === "ready");
    return texts.some(word.includes("=") ? isPair(word) : includes(word));
  });
}

function chooseView(count) {
  if (!count) return "";
  if ($("view").value !== "auto") return $("view").value;
  if (count <= MAX_CARDS) return "cards";
  return count <= MAX_TILES ? "tiles" : "map";
}
