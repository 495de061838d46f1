// Panels for pending pods, events and totals.

/** @import { Clock } from "./clock.js" */
/** @import { Resource } from "./kinds.js" */
/** @import { EventRecord, NodeRecord, PodRecord } from "./objects.js" */
/** @import { State } from "./state.js" */
import { $, h, indexBy, setText, set, sync } from "./dom.js";
import { pluralize } from "./health.js";
import { EVENTS, KINDS } from "./kinds.js";
import { drawHref, objectLink, referenceLink } from "./location.js";
import { describeDenial } from "./permissions.js";
import { formatAge } from "./quantities.js";
import { RovingFocus } from "./roving.js";

const MAX_SHOWN = 50;
const MAX_NODE_TYPES = 4;
const ANNOUNCE_INTERVAL_MS = 3000; // avoids flooding screen readers

export class Panels {
  /**
   * @param {State} state
   * @param {Clock} clock
   */
  constructor(state, clock) {
    this.state = state;
    this.clock = clock;
    this.announced = "";
    this.next = "";
    this.announceTimer = 0;
    this.pendingFocus = new RovingFocus($("waiting"));
    this.eventFocus = new RovingFocus($("events"));
  }

  drawPending() {
    const pods = [...this.state.waiting.values()].toSorted((a, b) => a.created.localeCompare(b.created));
    sync($("waiting"), indexBy(pods.slice(0, MAX_SHOWN), (pod) => pod.key), createPendingItem, (item, pod) => {
      const [, message] = item.children;
      setText(message, pod.message);
    });
    this.drawDenial($("waiting-note"), KINDS.Pod);
    this.pendingFocus.refresh();
    const synced = this.state.synced.has("pods");
    setText($("waiting-count"), synced ? String(pods.length) : "");
    $("no-waiting").hidden = pods.length > 0 || !synced;
    $("more-waiting").hidden = pods.length <= MAX_SHOWN;
    setText($("more-waiting"), `and ${pods.length - MAX_SHOWN} more`);
  }

  drawEvents() {
    const events = [...this.state.events.values()].slice(-MAX_SHOWN).toReversed();
    sync($("events"), indexBy(events, (event) => event.uid), createEventItem, (item, event) => {
      const [head, message] = item.children;
      const [reason, , age] = head.children;
      set(item, "data-warning", String(event.warning));
      setText(reason, event.title);
      setText(message, event.message);
      set(age, "datetime", event.time);
      setText(age, this.age(event.time));
    });
    this.eventFocus.refresh();
    $("no-events").hidden = events.length > 0 || !this.state.synced.has("events");
    this.drawDenial($("events-note"), EVENTS);
  }

  /**
   * @param {Element} note
   * @param {Resource} resource
   */
  drawDenial(note, resource) {
    const { denied, namespace } = this.state;
    setText(note, denied.has(resource.plural) ? describeDenial([resource], namespace) : "");
  }

  drawAges() {
    for (const age of $("events").querySelectorAll("time")) setText(age, this.age(age.dateTime));
  }

  /** @param {string} time */
  age(time) {
    const now = this.clock.now();
    return time && now ? formatAge((now - Date.parse(time)) / 1000) : "";
  }

  drawTotals() {
    const nodes = [...this.state.nodes.values()];
    const ready = nodes.filter((node) => node.ready === "True").length;
    const pods = [...this.state.pods.values()].filter((pod) => pod.tone !== "done");
    const readyPods = pods.filter((pod) => pod.tone === "good").length;
    const [boards, failing] = [`${ready} of ${nodes.length}`, pods.filter((pod) => pod.tone === "bad").length];
    const anyUnreachable = pods.some((pod) => pod.tone === "unknown");
    const [nodesSynced, podsSynced] = ["nodes", "pods"].map((name) => this.state.synced.has(name));
    total("boards", nodesSynced, boards, ready < nodes.length, ready < nodes.length ? "unready" : "all");
    total("pods", podsSynced, `${readyPods} of ${pods.length}`, anyUnreachable, readyPods < pods.length ? "unready-pods" : "running-pods");
    total("waiting", podsSynced, String(this.state.waiting.size), this.state.waiting.size > 0, "pending-pods");
    total("failing", podsSynced, String(failing), failing > 0, "failing-pods");
    setText($("node-types"), describeNodeTypes(nodes));
    if (!nodesSynced || !podsSynced) return;
    this.announce(`${boards} nodes ready, ${readyPods} of ${pods.length} pods ready, ${this.state.waiting.size} pending`);
  }

  /**
   * Announce the latest summary to screen readers, at most once per interval.
   * @param {string} text
   */
  announce(text) {
    this.next = text;
    if (this.announceTimer || text === this.announced) return;
    this.announceTimer = setTimeout(() => {
      this.announceTimer = 0;
      this.announced = this.next;
      setText($("announcement"), this.announced);
    }, ANNOUNCE_INTERVAL_MS);
  }
}

/**
 * Draw a total as a link that chooses `only` in the menu of what to show. If that is chosen, the link clears it.
 * @param {string} name
 * @param {boolean} synced
 * @param {string} text
 * @param {boolean} alarm
 * @param {string} only
 */
function total(name, synced, text, alarm, only) {
  const element = $(`total-${name}`);
  const link = $(`total-${name}-link`);
  const active = only !== "all" && $("only").value === only;
  const target = active ? "all" : only;
  setText(element, synced ? text : "–");
  set(link, "data-alarm", String(synced && alarm));
  set(link, "aria-current", String(active));
  set(link, "data-only", synced ? target : null); // There is nothing to show to a user who may not list them.
  drawHref(link);
  set(link, "title", synced ? `Show ${$("only").querySelector(`[value="${target}"]`)?.textContent.toLowerCase()}` : null);
}

/**
 * Describe the nodes as in "3 ESP32 boards (2 cardputer, 1 generic)".
 * @param {NodeRecord[]} nodes
 */
function describeNodeTypes(nodes) {
  const groups = Map.groupBy(nodes, (node) => {
    if (node.reportsFree) return "ESP32 board";
    return node.linux ? "Linux node" : "other node";
  });
  return [...groups].map(([noun, group]) => describeGroup(group, noun)).join(", ");
}

/**
 * @param {NodeRecord[]} group
 * @param {string} noun
 */
function describeGroup(group, noun) {
  const types = [...Map.groupBy(group, (node) => node.board || "of unknown type")].toSorted(([, a], [, b]) => b.length - a.length);
  if (types.length === 1) return `${pluralize(group.length, noun)} (${types[0][0]})`;
  const listed = types.slice(0, MAX_NODE_TYPES).map(([type, members]) => `${members.length} ${type}`);
  if (types.length > MAX_NODE_TYPES) listed.push(pluralize(types.length - MAX_NODE_TYPES, "more type"));
  return `${pluralize(group.length, noun)} (${listed.join(", ")})`;
}

/** @param {PodRecord} pod */
function createPendingItem(pod) {
  return h("li", {}, h("strong", {}, objectLink(pod, { tabindex: "-1", "data-tab": "why" }, pod.key)), h("p"));
}

/** @param {EventRecord} event */
function createEventItem({ about }) {
  const text = `${about.kind.toLowerCase()}/${about.name}${about.namespace && ` in ${about.namespace}`}`;
  const subject = referenceLink(about, { class: "about", title: text, tabindex: "-1", "data-tab": "events" }, text);
  return h("li", {}, h("div", { class: "line" }, h("strong"), subject, h("time")), h("p"));
}
