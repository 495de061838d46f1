// The view settings and the selected object, which are kept in the URL's query so that a view can be shared.

import { h, set } from "./dom.js";
import { formatRef } from "./kinds.js";

const DEFAULTS = { filter: "", only: "all", view: "auto", color: "state", selected: "", tab: "status" };

/** Holds the `settings`, and calls onChange() when they change. */
export class PageLocation {
  constructor(onChange) {
    this.onChange = onChange;
    this.settings = readSettings();
    addEventListener("popstate", () => {
      this.settings = readSettings();
      onChange();
    });
    document.addEventListener("click", (event) => {
      const link = event.target.closest("a[data-ref], a[data-only]");
      if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return; // these open a new tab or window
      event.preventDefault();
      if (link.dataset.only) this.update({ only: link.dataset.only, filter: "" });
      else this.update({ selected: link.dataset.ref, tab: link.dataset.tab ?? DEFAULTS.tab });
    });
  }

  /** Change some settings. Only `selected` and `only` add a history entry, so that Back does not undo single keystrokes. */
  update(changes) {
    const before = this.settings;
    this.settings = { ...before, ...changes };
    const url = location.pathname + formatQuery(this.settings);
    if (this.settings.selected === before.selected && this.settings.only === before.only) history.replaceState(null, "", url);
    else history.pushState(null, "", url);
    this.onChange();
  }
}

function readSettings() {
  const query = new URLSearchParams(location.search);
  return Object.fromEntries(Object.entries(DEFAULTS).map(([name, fallback]) => [name, query.get(name) ?? fallback]));
}

function formatQuery(settings) {
  const changed = Object.entries(settings).filter(([name, value]) => value !== DEFAULTS[name]);
  const query = new URLSearchParams(changed).toString().replaceAll("%2F", "/");
  return query && `?${query}`;
}

/** Create a link that opens the details of `ref`, which is {kind, namespace, name}. */
export function objectLink(ref, attributes = {}, ...children) {
  const selected = formatRef(ref);
  const query = formatQuery({ selected, tab: attributes["data-tab"] ?? DEFAULTS.tab });
  return h("a", { href: query, "data-ref": selected, ...attributes }, ...children);
}

/** Change the tab that an `objectLink` opens. */
export function setLinkTab(link, tab = DEFAULTS.tab) {
  set(link, "data-tab", tab);
  set(link, "href", formatQuery({ selected: link.dataset.ref, tab }));
}

/** Mark the links inside `container` that point to the selected object. */
export function markSelected(container, selected) {
  for (const link of container.querySelectorAll("a[data-ref][aria-current]")) {
    if (link.dataset.ref !== selected) link.removeAttribute("aria-current");
  }
  if (!selected) return;
  for (const link of container.querySelectorAll(`a[data-ref="${CSS.escape(selected)}"]`)) set(link, "aria-current", "true");
}
