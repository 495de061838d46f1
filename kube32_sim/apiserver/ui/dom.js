// DOM helpers. Server data is always inserted as text and never parsed as HTML.

/** Create an element, as in h("p", { class: "hint", onclick: handler }, "text", child). */
export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (value !== undefined && value !== false) element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...children);
  return element;
}

export const $ = (id) => document.getElementById(id);

/** Set an element's text only if it has changed. */
export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

export function set(element, name, value) {
  if (element.getAttribute(name) !== value) element.setAttribute(name, value);
}

/** Reconcile an element's children with a list of keys, reusing existing elements. */
export function sync(parent, keys, create, update) {
  const existing = (parent.childrenByKey ??= new Map());
  let focused = document.activeElement;
  const desired = new Set(keys);
  for (const [key, element] of existing) {
    if (desired.has(key)) continue;
    element.remove();
    existing.delete(key);
  }
  let cursor = parent.firstElementChild;
  for (const key of keys) {
    let element = existing.get(key);
    if (!element) existing.set(key, (element = create(key)));
    update?.(element, key);
    if (element.contains(document.activeElement)) focused = document.activeElement; // The update may have passed it on.
    // Step over an element that has moved toward the end, instead of moving all the others in front of it.
    if (element === cursor || element === cursor?.nextElementSibling) cursor = element.nextElementSibling;
    else parent.insertBefore(element, cursor);
  }
  if (focused === document.activeElement || document.activeElement !== document.body) return;
  // Moving or removing an element takes the focus from it.
  const successor = focused.isConnected ? focused : (parent.closest("li") ?? parent).querySelector("a");
  successor?.focus({ preventScroll: true });
}

/** Ignore the second click of a double-click if the first one has moved something else under the pointer. */
export function ignoreStrayDoubleClicks() {
  let firstTarget = null;
  const check = (event) => {
    if (event.detail <= 1 && event.type === "mousedown") firstTarget = event.target;
    if (event.detail <= 1 || event.target === firstTarget) return;
    event.preventDefault();
    event.stopPropagation();
  };
  for (const type of ["mousedown", "click"]) document.addEventListener(type, check, { capture: true });
}
