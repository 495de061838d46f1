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
    const current = this.itemOf(event.target);
    const index = items.indexOf(current);
    // An item can span two rows, so the number of columns does not tell which one is below it.
    const inColumn = (item) => item.offsetLeft === current.offsetLeft;
    const findTarget = {
      ArrowRight: () => items[index + 1],
      ArrowLeft: () => items[index - 1],
      ArrowDown: () => items.slice(index + 1).find(inColumn),
      ArrowUp: () => items.slice(0, index).findLast(inColumn),
      Home: () => items[0],
      End: () => items.at(-1),
    }[event.key];
    if (!findTarget) return;
    event.preventDefault();
    focusable(findTarget() ?? current)[0].focus();
  }
}

function focusable(item) {
  return [...(item.hasAttribute("tabindex") ? [item] : []), ...item.querySelectorAll("[tabindex]")];
}

function setTabIndex(item, index) {
  if (!item) return;
  for (const element of focusable(item)) set(element, "tabindex", index);
}
