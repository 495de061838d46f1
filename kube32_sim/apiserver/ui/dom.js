// DOM helpers. Server data is always inserted as text and never parsed as HTML.

/** @typedef {Record<string, string | number | boolean | undefined | (() => void)>} Attributes */

/** @type {WeakMap<Element, Map<unknown, HTMLElement>>} */
const childrenByKey = new WeakMap();

/**
 * Create an element, as in h("p", { class: "hint", onclick: handler }, "text", child).
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Attributes} attributes
 * @param {(Node | string)[]} children
 */
export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name.replace(/^on/, ""), value);
    else if (value !== undefined && value !== false) element.setAttribute(name, value === true ? "" : String(value));
  }
  element.append(...children);
  return element;
}

/**
 * Return an element of index.html.
 * @template {string} Id
 * @param {Id} id
 */
export function $(id) {
  return /** @type {Id extends keyof ElementsById ? ElementsById[Id] : HTMLElement} */ (document.getElementById(id));
}

/**
 * Return the innermost element that an event has reached, and that matches a selector.
 * @param {Event} event
 * @param {string} selector
 * @returns {HTMLElement | null}
 */
export function findTarget({ target }, selector) {
  return target instanceof Element ? target.closest(selector) : null;
}

/**
 * Set an element's text only if it has changed.
 * @param {Element} element
 * @param {string} text
 */
export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/**
 * Set an attribute only if it has changed. Null removes it.
 * @param {Element} element
 * @param {string} name
 * @param {string | null} value
 */
export function set(element, name, value) {
  if (value === null) element.removeAttribute(name);
  else if (element.getAttribute(name) !== value) element.setAttribute(name, value);
}

/**
 * @template Key, Item
 * @param {Item[]} items
 * @param {(item: Item) => Key} keyOf
 */
export function indexBy(items, keyOf) {
  return new Map(items.map((item) => [keyOf(item), item]));
}

/**
 * Give an element one child for each item, and reuse the child that had the item's key. In an array, that is the index.
 * @template Key, Item
 * @param {Element} parent
 * @param {{entries(): Iterable<[Key, Item]>}} items
 * @param {(item: Item, key: Key) => HTMLElement} create
 * @param {(element: HTMLElement, item: Item, key: Key) => void} [update]
 */
export function sync(parent, items, create, update) {
  /** @type {Map<unknown, HTMLElement>} */
  const existing = childrenByKey.get(parent) ?? new Map();
  childrenByKey.set(parent, existing);
  let focused = document.activeElement;
  /** @type {Map<unknown, unknown>} */
  const desired = new Map(items.entries());
  for (const [key, element] of existing) {
    if (desired.has(key)) continue;
    element.remove();
    existing.delete(key);
  }
  let cursor = parent.firstElementChild;
  for (const [key, item] of items.entries()) {
    let element = existing.get(key);
    if (!element) existing.set(key, (element = create(item, key)));
    update?.(element, item, key);
    if (element.contains(document.activeElement)) focused = document.activeElement; // The update may have passed it on.
    // Step over an element that has moved toward the end, instead of moving all the others in front of it.
    if (element === cursor || element === cursor?.nextElementSibling) cursor = element.nextElementSibling;
    else parent.insertBefore(element, cursor);
  }
  if (focused === document.activeElement || document.activeElement !== document.body) return;
  // Moving or removing an element takes the focus from it.
  restoreFocus(focused?.isConnected ? focused : (parent.closest("li") ?? parent).querySelector("a"));
}

/**
 * Focus an element without scrolling to it.
 * @param {Element | null | undefined} element
 */
export function restoreFocus(element) {
  if (element instanceof HTMLElement) element.focus({ preventScroll: true });
}

/** Ignore the second click of a double-click if the first one has moved something else under the pointer. */
export function ignoreStrayDoubleClicks() {
  /** @type {EventTarget | null} */
  let firstTarget = null;
  /** @param {MouseEvent} event */
  const check = (event) => {
    if (event.detail <= 1 && event.type === "mousedown") firstTarget = event.target;
    if (event.detail <= 1 || event.target === firstTarget) return;
    event.preventDefault();
    event.stopPropagation();
  };
  document.addEventListener("mousedown", check, { capture: true });
  document.addEventListener("click", check, { capture: true });
}
