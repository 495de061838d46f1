// A panel that polls for some kinds of object, and shows each with a count, a bar and a message, problems first.

import { isDenied } from "./api.js";
import { $, h, setText, set, sync } from "./dom.js";
import { compareNames, displayName, formatRef } from "./kinds.js";
import { objectLink, setLinkTab } from "./location.js";
import { Places } from "./places.js";
import { Poller } from "./poller.js";
import { RovingFocus } from "./roving.js";
import { createMeter, drawMeter } from "./widgets.js";

const TONE_ORDER = ["bad", "waiting", "good", "done"];
const POLL_INTERVAL_MS = 60_000; // The watches and the Clock report changes, which trigger an earlier poll.
const MAX_LOADED = 500; // per resource
const MAX_SHOWN = 6;
const UNKNOWN = { items: [], complete: false };

/**
 * `resources` are the entries of KINDS to list. `buildRows` receives {items, complete} for each of them, and returns rows of
 * the form {ref, tone, done, total, amount, text, tab}. The bar shows `done` of `total`, and the link opens `tab`.
 *
 * A list without an `emptyText` is hidden while it has no rows. One with a `group` is loaded only if the server has
 * that API group.
 */
export class PolledList {
  constructor(api, { id, group, resources, buildRows, emptyText }) {
    Object.assign(this, { api, id, group, resources, buildRows, emptyText });
    this.section = $(id).closest("section");
    this.lists = new Map(); // plural -> {items, complete, denied}
    this.rows = [];
    this.expanded = false;
    this.places = new Places($(id), () => this.draw());
    this.focus = new RovingFocus($(id));
    // Each resource has its own poller, so that one that fails does not hold up the others.
    this.pollers = resources.map((resource) => new Poller(resource.plural, (signal) => this.load(resource, signal), POLL_INTERVAL_MS));
    $(`more-${id}`).addEventListener("click", () => {
      this.expanded = !this.expanded;
      this.places.release();
      this.draw();
    });
  }

  get denied() {
    return [...this.lists.values()].some((list) => list.denied);
  }

  async load(resource, signal) {
    let list;
    try {
      const served = !this.group || (await this.api.servesGroup(this.group, signal));
      const options = { query: { limit: MAX_LOADED, simSummary: true, ...resource.query }, signal };
      const { items = [], metadata = {} } = (served && (await this.api.find(this.api.collectionPath(resource), options))) || {};
      list = { items, complete: !metadata.continue };
    } catch (error) {
      if (!isDenied(error)) throw error;
      list = { ...UNKNOWN, denied: true };
    }
    this.lists.set(resource.plural, list);
    this.update();
  }

  update() {
    const plurals = this.resources.map(({ plural }) => plural);
    const lists = plurals.map((plural) => this.lists.get(plural) ?? UNKNOWN);
    const truncated = plurals.filter((_, index) => lists[index].items.length && !lists[index].complete);
    const notes = truncated.map((plural) => `Only the first ${MAX_LOADED} ${plural} are listed.`);
    if (this.denied) notes.push(`Access denied: ${plurals.filter((_, index) => lists[index].denied).join(", ")}.`);
    const isKnown = !lists.includes(UNKNOWN) && !this.denied;
    const rank = (row) => TONE_ORDER.indexOf(row.tone);
    this.rows = this.buildRows(lists).sort((a, b) => rank(a) - rank(b) || compareNames(formatRef(a.ref), formatRef(b.ref)));
    if (isKnown && !this.rows.length && this.emptyText) notes.push(this.emptyText);
    setText($(`${this.id}-count`), isKnown ? String(this.rows.length) : "");
    setText($(`${this.id}-note`), notes.join(" "));
    this.section.hidden = !this.rows.length && !this.emptyText;
    this.draw();
  }

  draw() {
    const byKey = new Map(this.rows.map((row) => [formatRef(row.ref), row]));
    const shown = this.places.arrange([...byKey.keys()].slice(0, this.expanded ? Infinity : MAX_SHOWN), (key) => byKey.has(key));
    sync($(this.id), shown, (key) => createItem(byKey.get(key)), (item, key) => drawItem(item, byKey.get(key)));
    this.focus.refresh();
    const more = $(`more-${this.id}`);
    more.hidden = this.rows.length <= (this.expanded ? MAX_SHOWN : shown.length);
    setText(more, this.expanded ? "Show fewer" : `Show ${this.rows.length - shown.length} more`);
  }
}

function createItem({ ref }) {
  const name = displayName(ref);
  return h("li", { class: "summary" },
    objectLink(ref, { tabindex: "-1" }, name), h("span", { class: "amount" }), createMeter(`${ref.kind} ${name}`), h("p"));
}

function drawItem(item, row) {
  const [link, amount, meter, message] = item.children;
  set(item, "data-tone", row.tone);
  setLinkTab(link, row.tab);
  setText(amount, row.amount);
  meter.hidden = !row.total;
  drawMeter(meter, row.total ? Math.min(100, Math.round((100 * row.done) / row.total)) : 0, `${row.done} of ${row.total}`);
  setText(message, row.text);
}
