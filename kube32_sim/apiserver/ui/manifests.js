// Build a SchedulingPreview request from pasted manifests.
//
// YAML is parsed only by the server. Each document is indented to become a list item. Line breaks are preserved so
// that line numbers in errors can be mapped back to the pasted text.

const HEADER = ["apiVersion: sim.kube32.io/v1alpha1", "kind: SchedulingPreview", "spec:"];
const DOCUMENT_START = /^---(?=\s|$)/;
const DOCUMENT_END = /^\.\.\.(?=\s|$)/;

/** Return {body, type, offset}, where offset is the number of lines added before the pasted text. */
export function previewBody(text, profile) {
  const objects = asJson(text);
  if (objects) {
    const body = { apiVersion: "sim.kube32.io/v1alpha1", kind: "SchedulingPreview", spec: { profile, objects } };
    return { body: JSON.stringify(body), type: "application/json", offset: 0 };
  }
  const head = [...HEADER, `  profile: ${profile}`, "  objects:"];
  const { lines, addedLines } = toListItems(text.replace(/^\uFEFF/, "").split(/\r\n|\r|\n/));
  return { body: [...head, ...lines].join("\n") + "\n", type: "application/yaml", offset: head.length + addedLines };
}

function asJson(text) {
  try {
    const value = JSON.parse(text);
    return Array.isArray(value) ? value : [value];
  } catch {
    return null;
  }
}

/** Convert YAML documents to list items. Empty documents become comments. */
function toListItems(lines) {
  const documents = [{ mark: null, lines: [] }];
  let closed = false;
  for (const line of lines) {
    if (DOCUMENT_START.test(line)) {
      documents.push({ mark: line.slice(3), lines: [] });
      closed = false;
    } else if (DOCUMENT_END.test(line)) {
      documents.at(-1).lines.push("#");
      closed = true;
    } else if (closed && /^%|^\s*(#|$)/.test(line)) {
      documents.at(-1).lines.push("#");
    } else {
      documents.at(-1).lines.push(line);
    }
  }
  const output = [];
  for (const { mark, lines: rest } of documents) {
    const empty = [mark ?? "", ...rest].every((line) => /^\s*(#.*)?$/.test(line) || /^%/.test(line));
    if (mark !== null) output.push(empty ? "#" : `  -${mark || ""}`);
    else if (!empty) output.push("  -");
    output.push(...rest.map((line) => (empty ? "#" : `    ${line}`)));
  }
  return { lines: output, addedLines: output.length - lines.length };
}

/** Translate line numbers in a server error from the request body to the pasted text. */
export function adjustLineNumbers(message, offset) {
  return message.replace(/\bline (\d+)/g, (match, line) => (line > offset ? `line ${line - offset}` : match));
}
