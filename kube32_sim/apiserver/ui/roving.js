// Keyboard navigation with a roving tabindex: in a list or grid, only the active item has tab stops.

import { findTarget, set } from "./dom.js";

/** Moves the focus between the children of `list`. Create their focusable elements with tabindex="-1". */
export class RovingFocus {
  /** @param {HTMLElement} list */
  constructor(list) {
    this.list = list;
    /** @type {HTMLElement | null} The item that last had the focus. */
    this.chosen = null;
    /** @type {HTMLElement | null} */
    this.active = null;
    list.addEventListener("keydown", (event) => this.onKeyDown(event));
    list.addEventListener("focusin", (event) => {
      this.chosen = this.itemOf(findTarget(event, "[tabindex]"));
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

  /** @param {HTMLElement | null} element */
  itemOf(element) {
    while (element && element.parentElement !== this.list) element = element.parentElement;
    return element;
  }

  /** @param {KeyboardEvent} event */
  onKeyDown(event) {
    if (event.ctrlKey || event.altKey || event.metaKey) return;
    const current = this.itemOf(findTarget(event, "[tabindex]"));
    if (!current) return;
    const items = [...this.list.children].filter((item) => item instanceof HTMLElement).filter((item) => focusable(item).length);
    const index = items.indexOf(current);
    // An item can span two rows, so the number of columns does not tell which one is below it.
    /** @param {HTMLElement} item */
    const inColumn = (item) => item.offsetLeft === current.offsetLeft;
    const findNext = {
      ArrowRight: () => items[index + 1],
      ArrowLeft: () => items[index - 1],
      ArrowDown: () => items.slice(index + 1).find(inColumn),
      ArrowUp: () => items.slice(0, index).findLast(inColumn),
      Home: () => items[0],
      End: () => items.at(-1),
    }[event.key];
    if (!findNext) return;
    event.preventDefault();
    focusable(findNext() ?? current)[0].focus();
  }
}

/** @param {HTMLElement} item */
function focusable(item) {
  const inside = [...item.querySelectorAll("[tabindex]")].filter((element) => element instanceof HTMLElement);
  return item.hasAttribute("tabindex") ? [item, ...inside] : inside;
}

/**
 * @param {HTMLElement | null} item
 * @param {"0" | "-1"} index
 */
function setTabIndex(item, index) {
  if (!item) return;
  for (const element of focusable(item)) set(element, "tabindex", index);
}
