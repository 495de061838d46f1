// The nodes section: its filter, and the choice between cards, tiles, the map and a list of pods.

import { Boards, comparePods } from "./boards.js";
import { $, setText } from "./dom.js";
import { abnormalConditions, describeKind, pluralize } from "./health.js";
import { compareNames } from "./kinds.js";
import { NodeMap } from "./map.js";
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

export class Nodes {
  constructor(state, api, page, clock) {
    this.state = state;
    this.page = page;
    this.boards = new Boards(state, api, clock);
    this.tiles = new Tiles(state, clock);
    this.map = new NodeMap(state, clock);
    this.podFocus = new RovingFocus($("pod-list"));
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

  /** Show the nodes or pods that match the filter. Nodes that are already shown are updated only if `isDirty(name)`. */
  draw(isDirty) {
    const words = $("filter").value.toLowerCase().split(/\s+/).filter(Boolean);
    const { only } = this;
    if (this.state.denied.has("nodes")) $("only").value = only;
    const names = this.showsPods ? [] : this.sortedNames.filter((name) => this.matches(this.state.nodes.get(name), words, only));
    const pods = this.showsPods ? this.listPods(words, only) : [];
    const view = chooseView(names.length);
    setText($("boards-title"), this.showsPods ? "Pods" : "Nodes");
    setText($("scope"), describeScope(this.state));
    for (const option of $("only").options) option.disabled = this.state.denied.has("nodes") && !POD_FILTERS.has(option.value);
    $("view").hidden = this.showsPods;
    $("tiles-view").hidden = view !== "tiles";
    $("map-view").hidden = $("color").hidden = view !== "map";
    this.boards.draw(view === "cards" ? names : [], isDirty);
    this.tiles.draw(view === "tiles" ? names : [], isDirty);
    this.map.draw(view === "map" ? names : [], isDirty, $("color").value);
    this.drawPodList(pods);
    if (this.showsPods) this.drawCount("pod", pods.length, this.state.pods.size);
    else this.drawCount("node", names.length, this.state.nodes.size);
  }

  /** Return what to show. A user who may not list nodes sees pods instead. */
  get only() {
    const chosen = $("only").value;
    return this.state.denied.has("nodes") && !POD_FILTERS.has(chosen) ? "all-pods" : chosen;
  }

  get showsPods() {
    return POD_FILTERS.has(this.only);
  }

  listPods(words, only) {
    const pods = [...this.state.pods.values()].filter(POD_FILTERS.get(only));
    return pods.filter((pod) => includesAll([pod.node, ...describePod(pod)], words)).sort(comparePods);
  }

  drawPodList(pods) {
    drawPods($("pod-list"), pods.slice(0, MAX_PODS), { tabindex: "-1" });
    this.podFocus.refresh();
    setText($("more-pods"), pods.length > MAX_PODS ? `and ${pods.length - MAX_PODS} more` : "");
  }

  drawCount(noun, shown, all) {
    const synced = this.state.synced.has(`${noun}s`);
    const label = shown === all ? pluralize(all, noun) : `${shown} of ${pluralize(all, noun)}`;
    setText($("shown"), synced ? label : "");
    $("no-boards").hidden = shown > 0 || !synced;
    const place = noun === "pod" && this.state.namespace ? "namespace" : "cluster";
    setText($("no-boards"), all ? `No ${noun}s match the filter.` : `The ${place} has no ${noun}s.`);
  }

  matches(node, words, only) {
    const pods = this.state.podsOnNode(node.name);
    if (only === "unhealthy" && node.health.state === "good") return false;
    if (only === "unready" && node.ready === "True") return false;
    if (only === "scripts" && !node.scripted) return false;
    if (only === "pods" && pods.size === 0) return false;
    return !words.length || includesAll([...describeNode(node), ...[...pods.values()].flatMap(describePod)], words);
  }
}

/** Return the texts in which the filter searches: what the page shows about a node, and what kubectl does. */
function describeNode(node) {
  const conditions = abnormalConditions(node).map(({ type, value }) => `${type}=${value}`);
  return [node.name, node.words, describeKind(node), node.health.text, ...node.columns, ...conditions, ...node.taints, node.scripted ? "script" : ""];
}

function describePod(pod) {
  return [pod.key, pod.shown, pod.phase, pod.ready, pod.unschedulable ? "Unschedulable" : "", pod.tone === "bad" ? "failing" : ""];
}

/** Say which pods are left out. */
function describeScope({ denied, namespace }) {
  if (denied.has("pods")) return denied.has("nodes") ? "" : "You may not list pods, so the nodes are shown without their pods and usage.";
  if (!namespace) return denied.has("nodes") ? "You may not list nodes." : "";
  return `Showing only the namespace ${namespace}${denied.has("nodes") ? ". You may not list nodes." : ", so the usage of nodes is unknown."}`;
}

function includesAll(texts, words) {
  const text = texts.join(" ").toLowerCase();
  return words.every((word) => text.includes(word));
}

function chooseView(count) {
  if (!count) return "";
  if ($("view").value !== "auto") return $("view").value;
  if (count <= MAX_CARDS) return "cards";
  return count <= MAX_TILES ? "tiles" : "map";
}
