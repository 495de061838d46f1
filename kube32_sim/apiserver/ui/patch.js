// Update elements in place, so that the user's focus and text selection survive unless their own content changes.

/**
 * Make the children of `parent` equal to `nodes`.
 * @param {Element} parent
 * @param {Node[]} nodes
 */
export function patchChildren(parent, nodes) {
  const old = [...parent.childNodes];
  const anchor = findAnchor(old, nodes);
  if (!anchor) {
    patchRun(parent, old, nodes);
    return;
  }
  const [from, to] = anchor;
  // Add or remove nodes at the start, until the anchor is at its new index.
  const surplus = from - to;
  for (const node of old.slice(0, Math.max(0, surplus))) node.remove();
  parent.prepend(...nodes.slice(0, Math.max(0, -surplus)));
  patchRun(parent, old.slice(Math.max(0, surplus)), nodes.slice(Math.max(0, -surplus)));
}

/**
 * Return the old and new index of the first selected or focused node that is still there, or null.
 * @param {Node[]} old
 * @param {Node[]} nodes
 */
function findAnchor(old, nodes) {
  const selection = getSelection();
  const range = selection && !selection.isCollapsed ? selection.getRangeAt(0) : null;
  for (const [from, node] of old.entries()) {
    if (!range?.intersectsNode(node) && !node.contains(document.activeElement)) continue;
    const to = nodes[from]?.isEqualNode(node) ? from : nodes.findIndex((other) => other.isEqualNode(node));
    if (to !== -1) return [from, to];
  }
  return null;
}

/**
 * @param {Element} parent
 * @param {ChildNode[]} old
 * @param {Node[]} nodes
 */
function patchRun(parent, old, nodes) {
  nodes.forEach((node, index) => (old[index] ? patchNode(old[index], node) : parent.append(node)));
  for (const node of old.slice(nodes.length)) node.remove();
}

/**
 * @param {ChildNode} old
 * @param {Node} node
 */
function patchNode(old, node) {
  if (old.isEqualNode(node)) return;
  if (old instanceof Text && node instanceof Text) patchText(old, node.data);
  else if (old instanceof HTMLElement && node instanceof HTMLElement && isSameElement(old, node)) patchElement(old, node);
  else old.replaceWith(node);
}

/**
 * A link must not turn into one to another object, and a button keeps the listener that it was created with.
 * @param {HTMLElement} old
 * @param {HTMLElement} element
 */
function isSameElement(old, element) {
  return old.nodeName === element.nodeName && old.dataset.ref === element.dataset.ref && old.ariaLabel === element.ariaLabel;
}

/**
 * @param {HTMLElement} old
 * @param {HTMLElement} element
 */
function patchElement(old, element) {
  for (const name of old.getAttributeNames()) if (!element.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of element.attributes) {
    if (name === "style") old.style.cssText = value; // The Content-Security-Policy forbids setting the attribute.
    else old.setAttribute(name, value);
  }
  patchChildren(old, [...element.childNodes]);
}

/**
 * Replace the text from its first difference on.
 * @param {Text} old
 * @param {string} text
 */
function patchText(old, text) {
  let same = 0;
  while (same < text.length && old.data[same] === text[same]) same += 1;
  old.replaceData(same, old.length - same, text.slice(same));
}
