// Keyboard navigation with a roving tabindex: in a list or grid, only the active item has tab stops.

import { set } from "./dom.js";

/** Moves the focus between the children of `list`. Create their focusable elements with tabindex="-1". */
export class RovingFocus {
  constructor(list) {
    this.list = list;
    this.chosen = null; // the item that last had the focus
    this.active = null;
    list.addEventListener("keydown", (event) => this.onKeyDown(event));
    list.addEventListener("focusin", (event) => {
      this.chosen = this.itemOf(event.target);
      this.refresh();
    });
  }

  /** Update the tab stops. Call this after the list or its items have changed. */
  refresh() {
    const item = this.chosen?.isConnected ? this.chosen : this.itemOf(this.list.querySelector("[tabindex]"));
    if (this.active !== item) setTabIndex(this.active, "-1");
    this.active = item;
    setTabIndex(item, "0");
  }

  itemOf(element) {
    while (element && element.parentElement !== this.list) element = element.parentElement;
    return element;
  }

  onKeyDown(event) {
    if (event.ctrlKey || event.altKey || event.metaKey) return;
    const items = [...this.list.children].filter((item) => focusable(item).length);
    const columns = getComputedStyle(this.list).gridTemplateColumns.split(" ").length;
    const steps = { ArrowRight: 1, ArrowLeft: -1, ArrowDown: columns, ArrowUp: -columns, Home: -items.length, End: items.length };
    if (!(event.key in steps)) return;
    event.preventDefault();
    const index = items.indexOf(this.itemOf(event.target)) + steps[event.key];
    focusable(items[Math.min(items.length - 1, Math.max(0, index))])[0].focus();
  }
}

function focusable(item) {
  return [...(item.hasAttribute("tabindex") ? [item] : []), ...item.querySelectorAll("[tabindex]")];
}

function setTabIndex(item, index) {
  if (!item) return;
  for (const element of focusable(item)) set(element, "tabindex", index);
}
