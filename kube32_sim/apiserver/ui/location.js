// The view settings and the selected object, which are kept in the URL's query so that a view can be shared.

/** @import { Attributes } from "./dom.js" */
/** @import { Ref } from "./kinds.js" */
import { findTarget, h, set } from "./dom.js";
import { formatRef, parseRef, toRef } from "./kinds.js";
import { mayOpen } from "./permissions.js";

/** @typedef {typeof DEFAULTS} Settings */

const DEFAULTS = { namespace: "", filter: "", only: "all", view: "auto", color: "state", selected: "", tab: "status" };
const NAMES = /** @type {(keyof Settings)[]} */ (Object.keys(DEFAULTS));
const LINKS = "a[data-ref], a[data-only]";

let settings = readSettings();

export class PageLocation {
  /** @param {() => void} onChange Called when the `settings` change. */
  constructor(onChange) {
    this.onChange = onChange;
    this.isTyping = false; // whether the last change was to the filter alone
    addEventListener("popstate", () => {
      this.isTyping = false;
      this.apply(readSettings(), "replaceState");
    });
    document.addEventListener("click", (event) => {
      const link = findTarget(event, LINKS);
      const changes = link && readChanges(link);
      if (!changes || event.ctrlKey || event.metaKey || event.shiftKey) return; // these open a new tab or window
      event.preventDefault();
      this.update(changes);
    });
  }

  get settings() {
    return settings;
  }

  /**
   * Back undoes each change, except that of a tab. A run of keystrokes in the filter is one change.
   * @param {Partial<Settings>} changes
   */
  update(changes) {
    const next = { ...settings, ...changes };
    const steps = listChanged(settings, next).filter((name) => name !== "tab");
    const wasTyping = this.isTyping;
    if (steps.length) this.isTyping = steps.join() === "filter";
    this.apply(next, steps.length && !(wasTyping && this.isTyping) ? "pushState" : "replaceState");
  }

  /**
   * @param {Settings} next
   * @param {"pushState" | "replaceState"} historyMethod
   */
  apply(next, historyMethod) {
    const linksChange = listChanged(settings, next).some((name) => !["selected", "tab"].includes(name));
    settings = next;
    history[historyMethod](null, "", location.pathname + formatQuery(settings));
    // A map has thousands of links to objects, which do not depend on the selection.
    redrawLinks(linksChange ? LINKS : "a[data-only]");
    this.onChange();
  }
}

/**
 * Forget everything about the cluster, because the user, the namespace or the server is another one.
 * Only a reload is sure to leave nothing behind, and it also fetches the page that suits a new server's version.
 */
export function startAfresh() {
  document.body.hidden = true; // The server may be slow to answer.
  document.title = "kube32-sim";
  location.reload();
}

function readSettings() {
  const query = new URLSearchParams(location.search);
  const read = { ...DEFAULTS };
  for (const name of NAMES) read[name] = query.get(name) ?? DEFAULTS[name];
  // Dots would lead the page's requests, and the user's token, to another path.
  return /^[a-z\d-]*$/.test(read.namespace) ? read : { ...read, namespace: "" };
}

/**
 * @param {Settings} before
 * @param {Settings} after
 */
function listChanged(before, after) {
  return NAMES.filter((name) => before[name] !== after[name]);
}

/**
 * Return the settings that a link changes, or null if the user may not read its object.
 * @param {Element} link
 * @returns {Partial<Settings> | null}
 */
function readChanges(link) {
  const only = link.getAttribute("data-only");
  if (only) return { only, filter: "" }; // A total counts the whole cluster.
  const selected = link.getAttribute("data-ref") ?? "";
  const ref = parseRef(selected);
  const tab = ref && [link.getAttribute("data-tab"), DEFAULTS.tab].find((name) => name && mayOpen(ref, name));
  return tab ? { selected, tab } : null;
}

export function redrawLinks(selector = LINKS) {
  for (const link of document.querySelectorAll(selector)) drawHref(link);
}

/**
 * Point a link to where a click leads, so that it keeps the other settings if it is copied or opened in a new tab.
 * @param {Element} link
 */
export function drawHref(link) {
  const changes = readChanges(link);
  set(link, "href", changes && (formatQuery({ ...settings, ...changes }) || "./"));
  // Without an address, it needs a role to keep its label.
  set(link, "role", changes ? null : "link");
  set(link, "aria-disabled", changes ? null : "true");
}

/** @param {Settings} values */
function formatQuery(values) {
  const changed = listChanged(DEFAULTS, values).map((name) => [name, values[name]]);
  const query = new URLSearchParams(changed).toString().replaceAll("%2F", "/");
  return query && `?${query}`;
}

/**
 * Create a link that opens an object's details. The attribute `data-tab` names the tab to prefer.
 * @param {Ref} ref
 * @param {Attributes} attributes
 * @param {(Node | string)[]} children
 */
export function objectLink(ref, attributes = {}, ...children) {
  const link = h("a", { "data-ref": formatRef(ref), ...attributes }, ...children);
  drawHref(link);
  return link;
}

/**
 * Create an `objectLink` if the object has a detail view, and otherwise only its text.
 * @param {Kube.Reference} reference
 * @param {Attributes} attributes
 * @param {string} text
 */
export function referenceLink(reference, attributes, text) {
  const ref = toRef(reference);
  return ref ? objectLink(ref, attributes, text) : h("span", { class: attributes.class }, text);
}

/**
 * Change the tab that an `objectLink` prefers.
 * @param {Element} link
 */
export function setLinkTab(link, tab = DEFAULTS.tab) {
  set(link, "data-tab", tab);
  drawHref(link);
}

/**
 * Mark the links inside `container` that point to the selected object.
 * @param {Element} container
 * @param {string} selected
 */
export function markSelected(container, selected) {
  for (const link of container.querySelectorAll("a[data-ref][aria-current]")) {
    if (link.getAttribute("data-ref") !== selected) link.removeAttribute("aria-current");
  }
  if (!selected) return;
  for (const link of container.querySelectorAll(`a[data-ref="${CSS.escape(selected)}"]`)) set(link, "aria-current", "true");
}
