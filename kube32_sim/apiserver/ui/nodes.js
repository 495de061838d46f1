// The nodes section: its filter, and the choice between cards, tiles, the map and a list of pods.

/** @import { Api } from "./api.js" */
/** @import { Clock } from "./clock.js" */
/** @import { Subject } from "./filter.js" */
/** @import { PageLocation } from "./location.js" */
/** @import { NodeRecord, PodRecord } from "./objects.js" */
/** @import { State } from "./state.js" */
import { Boards, comparePods } from "./boards.js";
import { $, indexBy, setText } from "./dom.js";
import { applyFilter } from "./filter.js";
import { abnormalConditions, describeKind, pluralize } from "./health.js";
import { KINDS, compareNames } from "./kinds.js";
import { NodeMap } from "./map.js";
import { describeDenial } from "./permissions.js";
import { Places } from "./places.js";
import { RovingFocus } from "./roving.js";
import { Tiles } from "./tiles.js";
import { drawPods } from "./widgets.js";

// The most nodes for which the automatic view uses cards and tiles.
const MAX_CARDS = 6;
const MAX_TILES = 72;
const MAX_PODS = 200;
/** @type {Record<string, (node: NodeRecord, state: State) => boolean>} */
const NODE_CHOICES = {
  all: () => true,
  unready: (node) => node.ready !== "True",
  unhealthy: (node) => node.health.state !== "good",
  pods: (node, state) => state.podsOnNode(node.name).size > 0,
  scripts: (node) => node.scripted,
};
/** @type {Record<string, (pod: PodRecord) => boolean>} */
const POD_CHOICES = {
  "all-pods": () => true,
  "running-pods": (pod) => pod.tone === "good",
  "unready-pods": (pod) => !["good", "done"].includes(pod.tone),
  "pending-pods": (pod) => pod.pending,
  "failing-pods": (pod) => pod.tone === "bad",
};
const MENUS = /** @type {const} */ (["only", "view", "color"]);
const CONTROLS = /** @type {const} */ (["filter", ...MENUS]);

export class Nodes {
  /**
   * @param {State} state
   * @param {Api} api
   * @param {PageLocation} page
   * @param {Clock} clock
   * @param {() => void} redraw Called when the section needs to be drawn although no object has changed.
   */
  constructor(state, api, page, clock, redraw) {
    this.state = state;
    this.page = page;
    this.boards = new Boards(state, api, clock);
    this.tiles = new Tiles(state);
    this.map = new NodeMap(state, clock);
    this.podFocus = new RovingFocus($("pod-list"));
    /** @type {string[]} */
    this.sortedNames = [];
    this.places = new Places($("nodes"), redraw);
    this.chosen = ""; // the values of the controls at the last draw
    this.view = "";
    for (const id of CONTROLS) {
      for (const type of ["input", "change"]) $(id).addEventListener(type, () => this.onInput(id));
    }
  }

  /** @param {typeof CONTROLS[number]} id */
  onInput(id) {
    if ($(id).value !== this.page.settings[id]) this.page.update({ [id]: $(id).value });
  }

  /** Set the controls from the URL. A value that a menu does not offer selects its first option. */
  drawControls() {
    for (const id of CONTROLS) if ($(id).value !== this.page.settings[id]) $(id).value = this.page.settings[id];
    for (const id of MENUS) if ($(id).selectedIndex === -1) $(id).selectedIndex = 0;
  }

  /** Sort the names again, after nodes were added or deleted. */
  sort() {
    this.sortedNames = [...this.state.nodes.keys()].toSorted(compareNames);
  }

  /**
   * Show the nodes or pods that match the filter. Nodes that are already shown are updated only if `isDirty(name)`.
   * @param {(name: string) => boolean} isDirty
   */
  draw(isDirty) {
    const { only, showsPods, state } = this;
    if (state.denied.has("nodes")) $("only").value = only;
    const chosen = CONTROLS.map((id) => $(id).value).join();
    if (chosen !== this.chosen) {
      this.places.release();
      this.view = "";
    }
    this.chosen = chosen;
    const pods = showsPods ? this.listPods() : [];
    const nodes = showsPods ? [] : this.listNodes();
    const shownPods = showsPods ? this.places.arrange(indexBy(pods.slice(0, MAX_PODS), (pod) => pod.key), state.pods) : new Map();
    // A node that no longer matches stays as well, or else its neighbor's buttons would take the place of its own.
    const shownNodes = showsPods ? new Map() : this.places.arrange(indexBy(nodes, (node) => node.name), state.nodes);
    setText($("boards-title"), showsPods ? "Pods" : "Nodes");
    setText($("scope"), describeScope(state));
    for (const option of $("only").options) option.disabled = state.denied.has("nodes") && option.value in NODE_CHOICES;
    $("view").hidden = showsPods;
    this.drawNodes(shownNodes, isDirty);
    drawPods($("pod-list"), shownPods, { tabindex: "-1" });
    this.podFocus.refresh();
    setText($("more-pods"), pods.length > shownPods.size ? `and ${pods.length - shownPods.size} more` : "");
    if (showsPods) this.drawCount("pod", pods.length, state.pods.size);
    else this.drawCount("node", nodes.length, state.nodes.size);
  }

  /**
   * @param {Map<string, NodeRecord>} nodes
   * @param {(name: string) => boolean} isDirty
   */
  drawNodes(nodes, isDirty) {
    const keepsCards = this.view === "cards" && this.places.isHeld && nodes.size <= MAX_TILES;
    const view = (this.view = keepsCards ? "cards" : chooseView(nodes.size));
    $("tiles-view").hidden = view !== "tiles";
    $("map-view").hidden = $("color").hidden = view !== "map";
    this.boards.draw(view === "cards" ? nodes : new Map(), isDirty);
    this.tiles.draw(view === "tiles" ? nodes : new Map(), isDirty);
    this.map.draw(view === "map" ? nodes : new Map(), isDirty, $("color").value);
  }

  /** Return what to show. A user who may not list nodes sees pods instead. */
  get only() {
    const chosen = $("only").value;
    return this.state.denied.has("nodes") && chosen in NODE_CHOICES ? "all-pods" : chosen;
  }

  get showsPods() {
    return this.only in POD_CHOICES;
  }

  /** Whether each node of the cluster has a card, which shows its problems. */
  get showsFewCards() {
    return this.state.nodes.size <= MAX_CARDS && ["auto", "cards"].includes($("view").value);
  }

  /** Return the nodes by name, so that each keeps its place whatever happens to it. */
  listAll() {
    return this.sortedNames.flatMap((name) => this.state.nodes.get(name) ?? []);
  }

  listNodes() {
    const { state } = this;
    const matches = filterItems(this.listAll(), (node) => describeNode(node, [...state.podsOnNode(node.name).values()]));
    const isChosen = NODE_CHOICES[this.only];
    return matches.filter((node) => isChosen(node, state));
  }

  listPods() {
    return filterItems([...this.state.pods.values()], describePod).filter(POD_CHOICES[this.only]).toSorted(comparePods);
  }

  /**
   * @param {"node" | "pod"} noun
   * @param {number} shown
   * @param {number} all
   */
  drawCount(noun, shown, all) {
    const synced = this.state.synced.has(`${noun}s`);
    const label = shown === all ? pluralize(all, noun) : `${shown} of ${pluralize(all, noun)}`;
    setText($("shown"), synced ? label : "");
    $("no-boards").hidden = this.places.keys.length > 0 || !synced;
    const place = noun === "pod" && this.state.namespace ? "namespace" : "cluster";
    setText($("no-boards"), all ? `No ${noun}s match the filter.` : `The ${place} has no ${noun}s.`);
  }
}

/**
 * Return the items that match the filter, and show its note.
 * @template Item
 * @param {Item[]} items
 * @param {(item: Item) => Subject} describe
 */
function filterItems(items, describe) {
  const { matches, note } = applyFilter(items, $("filter").value, describe);
  setText($("filter-note"), note);
  return matches;
}

/**
 * Return what the filter searches: what the page shows about a node and its pods, and what the commands do.
 * @param {NodeRecord} node
 * @param {PodRecord[]} pods
 * @returns {Subject}
 */
function describeNode(node, pods) {
  const { firmware } = node;
  const texts = [
    node.name, describeKind(node), node.health.text, node.fault, node.scripted ? "script" : "", ...node.columns,
    ...node.labels, ...node.taints,
    ...abnormalConditions(node).map(({ type, value }) => `${type}=${value}`),
    ...(firmware ? [`firmware=${firmware.version}`, firmware.state, firmware.state.replace("-", "")] : []),
    ...pods.flatMap((pod) => describePod(pod).texts),
  ];
  return { texts, pairs: node.conditions.map(({ type, value }) => `${type}=${value}`), isReady: node.ready === "True" };
}

/**
 * @param {PodRecord} pod
 * @returns {Subject}
 */
function describePod(pod) {
  const texts = [pod.key, pod.node, pod.shown, pod.phase, pod.ready, pod.unschedulable ? "Unschedulable" : "", pod.tone === "bad" ? "failing" : ""];
  return { texts: [...texts, ...pod.labels], pairs: [], isReady: pod.tone === "good" };
}

/**
 * Say what is left out.
 * @param {State} state
 */
function describeScope({ denied, namespace }) {
  const sentences = [KINDS.Node, KINDS.Pod].filter(({ plural }) => denied.has(plural)).map((resource) => describeDenial([resource], namespace));
  if (denied.has("pods")) {
    if (!denied.has("nodes")) sentences.push("The nodes are shown without their pods and usage.");
    if (!namespace) sentences.push("If you may in one namespace, choose it above.");
  } else if (namespace) {
    sentences.unshift(`Showing only the namespace ${namespace}${denied.has("nodes") ? "" : ", so the usage of nodes is unknown"}.`);
  }
  return sentences.join(" ");
}

/** @param {number} count */
function chooseView(count) {
  if (!count) return "";
  if ($("view").value !== "auto") return $("view").value;
  if (count <= MAX_CARDS) return "cards";
  return count <= MAX_TILES ? "tiles" : "map";
}
