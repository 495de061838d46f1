// Keep the items of a list in their order while someone works with the page, so that a second tap hits what the first one did.

const IDLE_MS = 10_000;
const CHECK_INTERVAL_MS = 1000;

let lastInputAt = -Infinity;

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
}
