// Keep things where they are while someone works with the page, so that a second tap hits what the first one did.

const IDLE_MS = 10_000;
const CHECK_INTERVAL_MS = 1000;

let lastInputAt = -Infinity;
let anchor = null; // the fault buttons that were pressed last, and their distance from the top of the document

/** The order of a list's items. Calls redraw() when an order that was put off can be shown. */
export class Places {
  constructor(list, redraw) {
    Object.assign(this, { list, redraw, keys: [], timer: 0 });
  }

  /** A pointer that rests on a control counts too, because its next click comes without warning. */
  get isHeld() {
    return isInUse() || (lastInputAt > 0 && this.list.querySelector("a:hover, button:hover") !== null);
  }

  /** Return the keys to show. While the list is held, those that are shown stay if `mayStay(key)`, and new ones go last. */
  arrange(keys, mayStay) {
    this.keys = this.isHeld ? [...new Set([...this.keys.filter(mayStay), ...keys])] : keys;
    clearInterval(this.timer);
    if (this.keys.some((key, index) => key !== keys[index])) {
      this.timer = setInterval(() => this.isHeld || this.redraw(), CHECK_INTERVAL_MS);
    }
    return this.keys;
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
  for (const type of ["pointermove", "pointerdown", "keydown", "wheel"]) {
    document.addEventListener(type, (event) => {
      // The lists arrive in parts, and the order of the first part is not worth keeping.
      if (document.body.dataset.connection !== "connecting") lastInputAt = performance.now();
      if (type !== "pointermove") setAnchor(type === "pointerdown" && event.target.closest("#boards .actions"));
    }, { capture: true, passive: true });
  }
  // A fault adds problems and countdowns above its buttons. Scroll by as much, before the browser paints them.
  new MutationObserver(() => {
    if (!anchor?.element.isConnected) return;
    scrollBy(0, measureTop(anchor.element) - anchor.top);
    setAnchor(anchor.element);
  }).observe(document.body, { subtree: true, childList: true, attributeFilter: ["hidden"] });
  addEventListener("resize", () => setAnchor(anchor?.element));
}

function setAnchor(element) {
  anchor = element ? { element, top: measureTop(element) } : null;
  document.documentElement.style.overflowAnchor = element ? "none" : ""; // The browser would scroll a second time.
}

function measureTop(element) {
  return Math.round(element.getBoundingClientRect().top + scrollY);
}
