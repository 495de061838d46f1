// The view settings and the selected object, which are kept in the URL's query so that a view can be shared.

import { h, set } from "./dom.js";
import { formatRef } from "./kinds.js";

const DEFAULTS = { namespace: "", filter: "", only: "all", view: "auto", color: "state", selected: "", tab: "status" };
const STEPS = ["namespace", "only", "selected"]; // the settings that Back undoes, unlike single keystrokes in the filter
const LINKS = "a[data-ref], a[data-only]";

let settings = readSettings();

/** Calls onChange() when the `settings` change. */
export class PageLocation {
  constructor(onChange) {
    this.onChange = onChange;
    addEventListener("popstate", () => this.apply(readSettings(), "replaceState"));
    document.addEventListener("click", (event) => {
      const link = event.target.closest(LINKS);
      if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return; // these open a new tab or window
      event.preventDefault();
      this.update(readChanges(link));
    });
  }

  get settings() {
    return settings;
  }

  update(changes) {
    const next = { ...settings, ...changes };
    this.apply(next, STEPS.some((name) => next[name] !== settings[name]) ? "pushState" : "replaceState");
  }

  apply(next, historyMethod) {
    const linksChange = Object.keys(next).some((name) => next[name] !== settings[name] && !["selected", "tab"].includes(name));
    settings = next;
    history[historyMethod](null, "", location.pathname + formatQuery(settings));
    // A map has thousands of links to objects, which do not depend on the selection.
    for (const link of document.querySelectorAll(linksChange ? LINKS : "a[data-only]")) drawHref(link);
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
  const read = Object.fromEntries(Object.entries(DEFAULTS).map(([name, fallback]) => [name, query.get(name) ?? fallback]));
  // Dots would lead the page's requests, and the user's token, to another path.
  return /^[a-z\d-]*$/.test(read.namespace) ? read : { ...read, namespace: "" };
}

/** Return the settings that a link changes. A total counts the whole cluster, so it clears the filter. */
function readChanges({ dataset }) {
  return dataset.only ? { only: dataset.only, filter: "" } : { selected: dataset.ref, tab: dataset.tab ?? DEFAULTS.tab };
}

/** Point a link to where a click leads, so that it keeps the other settings if it is copied or opened in a new tab. */
export function drawHref(link) {
  set(link, "href", formatQuery({ ...settings, ...readChanges(link) }) || "./");
}

function formatQuery(values) {
  const changed = Object.entries(values).filter(([name, value]) => value !== DEFAULTS[name]);
  const query = new URLSearchParams(changed).toString().replaceAll("%2F", "/");
  return query && `?${query}`;
}

/** Create a link that opens the details of `ref`, which is {kind, namespace, name}. */
export function objectLink(ref, attributes = {}, ...children) {
  const link = h("a", { "data-ref": formatRef(ref), ...attributes }, ...children);
  drawHref(link);
  return link;
}

/** Change the tab that an `objectLink` opens. */
export function setLinkTab(link, tab = DEFAULTS.tab) {
  set(link, "data-tab", tab);
  drawHref(link);
}

/** Mark the links inside `container` that point to the selected object. */
export function markSelected(container, selected) {
  for (const link of container.querySelectorAll("a[data-ref][aria-current]")) {
    if (link.dataset.ref !== selected) link.removeAttribute("aria-current");
  }
  if (!selected) return;
  for (const link of container.querySelectorAll(`a[data-ref="${CSS.escape(selected)}"]`)) set(link, "aria-current", "true");
}
