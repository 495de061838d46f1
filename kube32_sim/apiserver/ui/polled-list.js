// A panel that polls for some kinds of object, and shows each with a count, a bar and a message, problems first.

/** @import { Api } from "./api.js" */
/** @import { Kind, Ref } from "./kinds.js" */
/** @import { Tab } from "./permissions.js" */
import { isDenied } from "./api.js";
import { $, h, indexBy, setText, set, sync } from "./dom.js";
import { KINDS, compareNames, displayName, formatRef } from "./kinds.js";
import { objectLink, setLinkTab } from "./location.js";
import { describeDenial, may } from "./permissions.js";
import { Places } from "./places.js";
import { Poller } from "./poller.js";
import { RovingFocus } from "./roving.js";
import { createMeter, drawMeter } from "./widgets.js";

/**
 * What a row says. The bar shows `done` of `total`, and the link opens `tab`.
 * @typedef {{tone: Sim.Tone, amount: string, text: string, done?: number, total?: number, tab?: Tab}} Summary
 */
/** @typedef {Summary & {ref: Ref}} Row */

const TONE_ORDER = ["bad", "waiting", "good", "done"];
const POLL_INTERVAL_MS = 120_000; // The watches and the Clock report changes, which trigger an earlier poll.
const MAX_LOADED = 500; // per kind
const MAX_SHOWN = 6;

/** @template {Kube.Item} Item */
export class PolledList {
  /**
   * @param {Api} api
   * @param {object} options
   * @param {string} options.id
   * @param {Kind[]} options.kinds
   * @param {(item: Item, kind: Kind) => Summary | null} options.summarize Returns null to leave an object out.
   * @param {(items: Item[], kind: Kind) => void} [options.onLoad] Receives the objects of each answer.
   * @param {string} [options.group] The list is loaded only if the server has this API group.
   * @param {string} [options.emptyText] A list without it is hidden while it has no rows, unless it is denied.
   */
  constructor(api, options) {
    const { id, kinds } = options;
    this.api = api;
    this.options = options;
    this.section = $(`${id}-panel`);
    /** @type {Map<Kind, {items: Item[], outcome: "complete" | "truncated" | "denied" | "unserved"}>} */
    this.lists = new Map();
    /** @type {Row[]} */
    this.rows = [];
    this.expanded = false;
    this.places = new Places($(id), () => this.draw());
    this.focus = new RovingFocus($(id));
    // Each kind has its own poller, so that one that fails does not hold up the others.
    this.pollers = kinds.map((kind) => new Poller(KINDS[kind].plural, (signal) => this.load(kind, signal), POLL_INTERVAL_MS));
    $(`more-${id}`).addEventListener("click", () => {
      this.expanded = !this.expanded;
      this.places.release();
      this.draw();
    });
  }

  get denied() {
    return this.listResources("denied").length > 0;
  }

  get isReadable() {
    return this.listResources("complete", "truncated").length > 0;
  }

  /** @param {string[]} outcomes */
  listResources(...outcomes) {
    return this.options.kinds.filter((kind) => outcomes.includes(this.lists.get(kind)?.outcome ?? "")).map((kind) => KINDS[kind]);
  }

  /**
   * @param {Kind} kind
   * @param {AbortSignal} signal
   */
  async load(kind, signal) {
    const { api, options: { group } } = this;
    const isStillDenied = this.lists.get(kind)?.outcome === "denied" && !may("list", KINDS[kind], { namespace: api.namespace });
    if (isStillDenied) return;
    try {
      const served = !group || (await api.servesGroup(group, signal));
      // The server sends the ReplicaSets of Deployments without content, and they must not use up the limit.
      const query = { limit: kind === "ReplicaSet" ? 0 : MAX_LOADED, simSummary: true };
      /** @type {Kube.List<Item & {isOmitted?: boolean}> | null} */
      const list = served ? await api.find(api.collectionPath(KINDS[kind]), { query, signal }) : null;
      const items = list?.items.filter((item) => !item.isOmitted) ?? [];
      const outcome = list?.metadata?.continue ? "truncated" : "complete";
      this.lists.set(kind, { items, outcome: list ? outcome : "unserved" });
      this.options.onLoad?.(items, kind);
    } catch (error) {
      if (!isDenied(error)) throw error;
      this.lists.set(kind, { items: [], outcome: "denied" });
    }
    this.update();
  }

  update() {
    const { id, kinds, summarize, emptyText } = this.options;
    const rows = [...this.lists].flatMap(([kind, { items }]) => items.flatMap((item) => {
      const summary = summarize(item, kind);
      return summary ? { ...summary, ref: { kind, namespace: item.metadata.namespace, name: item.metadata.name } } : [];
    }));
    this.rows = rows.toSorted(compareRows);
    const notes = this.listResources("truncated").map(({ plural }) => `Only the first ${MAX_LOADED} ${plural} are listed.`);
    if (this.denied) notes.push(describeDenial(this.listResources("denied"), this.api.namespace));
    const isKnown = this.lists.size === kinds.length && !this.denied;
    if (isKnown && !rows.length && emptyText) notes.push(emptyText);
    setText($(`${id}-count`), isKnown ? String(rows.length) : "");
    setText($(`${id}-note`), notes.join(" "));
    this.section.hidden = !rows.length && !emptyText && !this.denied;
    this.draw();
  }

  draw() {
    const { id } = this.options;
    const all = indexBy(this.rows, (row) => formatRef(row.ref));
    const shown = this.places.arrange(this.expanded ? all : new Map([...all].slice(0, MAX_SHOWN)), all);
    sync($(id), shown, createItem, drawItem);
    this.focus.refresh();
    const more = $(`more-${id}`);
    more.hidden = all.size <= (this.expanded ? MAX_SHOWN : shown.size);
    setText(more, this.expanded ? "Show fewer" : `Show ${all.size - shown.size} more`);
  }
}

/**
 * @param {Row} a
 * @param {Row} b
 */
function compareRows(a, b) {
  return TONE_ORDER.indexOf(a.tone) - TONE_ORDER.indexOf(b.tone) || compareNames(formatRef(a.ref), formatRef(b.ref));
}

/** @param {Row} row */
function createItem({ ref }) {
  const name = displayName(ref);
  return h("li", { class: "summary" },
    objectLink(ref, { tabindex: "-1" }, name), h("span", { class: "amount" }), createMeter(`${ref.kind} ${name}`), h("p"));
}

/**
 * @param {Element} item
 * @param {Row} row
 */
function drawItem(item, { tone, tab, amount, text, done = 0, total = 0 }) {
  const [link, count, meter, message] = item.children;
  set(item, "data-tone", tone);
  setLinkTab(link, tab);
  setText(count, amount);
  meter.toggleAttribute("hidden", !total);
  drawMeter(meter, total ? Math.min(100, Math.round((100 * done) / total)) : 0, `${done} of ${total}`);
  setText(message, text);
}
