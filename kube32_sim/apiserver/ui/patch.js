// Update elements in place, so that the user's focus and text selection survive unless their own content changes.

/** Make the children of `parent` equal to `nodes`. */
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

/** Return the old and new index of the first selected or focused node that is still there, or null. */
function findAnchor(old, nodes) {
  const selection = getSelection();
  const range = selection.isCollapsed ? null : selection.getRangeAt(0);
  for (const [from, node] of old.entries()) {
    if (!range?.intersectsNode(node) && !node.contains(document.activeElement)) continue;
    const to = nodes[from]?.isEqualNode(node) ? from : nodes.findIndex((other) => other.isEqualNode(node));
    if (to !== -1) return [from, to];
  }
  return null;
}

function patchRun(parent, old, nodes) {
  nodes.forEach((node, index) => (old[index] ? patchNode(old[index], node) : parent.append(node)));
  for (const node of old.slice(nodes.length)) node.remove();
}

function patchNode(old, node) {
  if (old.isEqualNode(node)) return;
  // A link must not turn into one to another object, and a button keeps the listener that it was created with.
  const isSame = old.nodeName === node.nodeName && old.dataset?.ref === node.dataset?.ref && old.ariaLabel === node.ariaLabel;
  if (!isSame) {
    old.replaceWith(node);
  } else if (old instanceof Text) {
    patchText(old, node.data);
  } else {
    for (const name of old.getAttributeNames()) if (!node.hasAttribute(name)) old.removeAttribute(name);
    for (const { name, value } of node.attributes) {
      if (name === "style") old.style.cssText = value; // The Content-Security-Policy forbids setting the attribute.
      else old.setAttribute(name, value);
    }
    patchChildren(old, [...node.childNodes]);
  }
}

/** Replace the text from its first difference on. */
function patchText(old, text) {
  let same = 0;
  while (same < text.length && old.data[same] === text[same]) same += 1;
  old.replaceData(same, old.length - same, text.slice(same));
}
