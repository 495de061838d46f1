// Keep things where they are while someone works with the page, so that a second tap hits what the first one did.

import { $, findTarget } from "./dom.js";

const IDLE_MS = 10_000;
const CHECK_INTERVAL_MS = 1000;

let lastInputAt = -Infinity;
/** @type {{element: Element, top: number} | null} The fault buttons that were pressed last, and their place in the window. */
let pinned = null;

/** The order of a list's items. */
export class Places {
  /**
   * @param {Element} list
   * @param {() => void} redraw Called when an order that was put off can be shown.
   */
  constructor(list, redraw) {
    this.list = list;
    this.redraw = redraw;
    /** @type {string[]} */
    this.keys = [];
    this.timer = 0;
  }

  /** A pointer that rests on a control counts too, because its next click comes without warning. */
  get isHeld() {
    return isInUse() || (lastInputAt > 0 && this.list.querySelector("a:hover, button:hover") !== null);
  }

  /**
   * Return the items to show. While the list is held, those that are shown stay if they still exist, and new ones go last.
   * @template Item
   * @param {Map<string, Item>} wanted
   * @param {Map<string, Item>} existing
   */
  arrange(wanted, existing) {
    /** @type {Map<string, Item>} */
    const shown = new Map();
    for (const key of [...(this.isHeld ? this.keys : []), ...wanted.keys()]) {
      const item = existing.get(key);
      if (item) shown.set(key, item);
    }
    this.keys = [...shown.keys()];
    clearInterval(this.timer);
    const wantedKeys = [...wanted.keys()];
    if (this.keys.some((key, index) => key !== wantedKeys[index])) {
      this.timer = setInterval(() => this.isHeld || this.redraw(), CHECK_INTERVAL_MS);
    }
    return shown;
  }

  /** Let the next order take effect at once, because the user has asked for another view. */
  release() {
    this.keys = [];
  }
}

export function isInUse() {
  return performance.now() - lastInputAt < IDLE_MS;
}

export function followInput() {
  const options = { capture: true, passive: true };
  for (const type of ["pointermove", "pointerdown", "keydown", "wheel"]) {
    document.addEventListener(type, () => {
      // The lists arrive in parts, and the order of the first part is not worth keeping.
      if (document.body.dataset.connection !== "connecting") lastInputAt = performance.now();
    }, options);
  }
  // A disabled button gets no click, and a screen reader's click comes without a pointer.
  for (const type of ["pointerdown", "click"]) {
    document.addEventListener(type, (event) => pin(findTarget(event, ".actions")), options);
  }
  // The user moves on. That includes a finger that landed on a button only to scroll.
  for (const type of ["pointercancel", "wheel", "keydown", "popstate"]) addEventListener(type, () => pin(null), options);
  for (const type of ["scroll", "resize"]) {
    addEventListener(type, () => {
      pin(pinned?.element);
      if (!pinned) document.body.style.minHeight = ""; // Any sooner, this could move what a finger has just landed on.
    });
  }
  // Both report before the browser paints. Only the second sees a card get its true height as it nears the window.
  new MutationObserver(keepPinned).observe(document.body, { subtree: true, childList: true, attributeFilter: ["hidden"] });
  new ResizeObserver(keepPinned).observe($("cluster"));
}

/**
 * Keep an element at its present place in the window, although the cards above it gain and lose pods.
 * @param {Element | null | undefined} element
 */
function pin(element) {
  pinned = element?.checkVisibility() ? { element, top: element.getBoundingClientRect().top } : null;
  // The browser's own anchoring would choose another element, and scroll a second time.
  document.body.style.overflowAnchor = pinned ? "none" : "";
  // At the end of the page, the browser would have to scroll back when a card gets shorter.
  if (pinned) document.body.style.minHeight = `${scrollY + innerHeight}px`;
}

/** This compares places in the window, and not in the document, so it does nothing if something else has scrolled already. */
function keepPinned() {
  if (!pinned?.element.checkVisibility()) return;
  const shift = pinned.element.getBoundingClientRect().top - pinned.top;
  if (Math.abs(shift) < 1) return;
  scrollBy(0, shift);
  pin(pinned.element); // The top of the page may have been in the way.
}
