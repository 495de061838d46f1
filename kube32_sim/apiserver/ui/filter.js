// The language of the filter. It has no side effects, so tests can run it in Node.js.
//
// An item must match every term, and a term looks at nothing but that item:
//
//   WORD, "SOME WORDS"           It is part of something that is known about the item.
//   KEY=VALUE, KEY in (A, B)     The item has such a pair, such as a label, a taint, a condition or a pod's label.
//   !WORD, KEY!=VALUE, KEY notin (A, B)     The opposite.

/**
 * What the filter knows about a node or a pod.
 * @typedef {object} Subject
 * @property {string[]} texts Those with the form "key=value" are also pairs.
 * @property {string[]} pairs Further pairs, which no word matches. Otherwise, "pressure" would find "DiskPressure=False".
 * @property {boolean} isReady
 */

const NAME = String.raw`[\p{L}\p{N}_.:/@+\-]`;
const QUOTED = '"[^"]*"?'; // The closing quote may not have been typed yet.
const END = String.raw`(?=[\s,]|$)`;
const TERM = new RegExp([
  String.raw`(?<key>${NAME}+)(?<operator>==?|!=)(?<values>${QUOTED}|${NAME}*)${END}`,
  String.raw`(?<key>${NAME}+)\s+(?<operator>in|notin)\s*\((?<values>(?:${NAME}|[\s,"])*)\)?${END}`,
  // These would otherwise be searched for as words, and match by chance.
  String.raw`${NAME}+\s+(?:in|notin)\s+[^\s,]+|(?:and|or|not)\s+[^\s,]+`,
  String.raw`(?<operator>!)?\s*(?<word>${QUOTED}|${NAME}+)${END}`,
  String.raw`[^\s,]+`,
].map((pattern) => String.raw`(?![\s,])(?:${pattern})`).join("|"), "gu");
const NEGATIONS = ["!", "!=", "notin"];

/**
 * Return the items that match the text, whose case does not matter, and a note if the user may have meant something else.
 * @template Item
 * @param {Item[]} items
 * @param {string} text
 * @param {(item: Item) => Subject} describe
 */
export function applyFilter(items, text, describe) {
  const normalized = text.toLowerCase()
    .replace(/[“”'‘’]/g, '"') // A phone's keyboard types curly quotes.
    .replace(/\bnot\s+ready\b/g, "notready")
    .replace(/\s+(==?|!=)\s*/g, "$1");
  const terms = [...normalized.matchAll(TERM)].map(({ 0: source, groups = {} }) => ({ source, groups }));
  if (!terms.length) return { matches: items, note: "" };
  const unclear = terms.find(({ groups }) => !groups.key && !groups.word);
  if (unclear) {
    return { matches: [], note: `The filter does not understand "${unclear.source}". Write WORD, "SOME WORDS", !WORD, KEY=VALUE, KEY!=VALUE or KEY in (A, B).` };
  }
  const subjects = items.map(describe).map(({ texts, pairs, isReady }) => (
    { texts: toLowerCase(texts), pairs: toLowerCase([...texts, ...pairs, `ready=${isReady}`]), isReady }));
  const tests = terms.map(({ groups: { key, word, operator, values } }) => {
    const test = key ? compilePair(key, unquote(values)) : compileWord(unquote(word));
    return (/** @type {Subject} */ subject) => test(subject) !== NEGATIONS.includes(operator);
  });
  const unknown = terms.map(({ groups }) => groups.key).find((key) => key && !subjects.some(compilePair(key, "")));
  return {
    matches: items.filter((_, index) => tests.every((test) => test(subjects[index]))),
    note: unknown && items.length ? `Nothing here has the key "${unknown}".` : "",
  };
}

/**
 * A word may be any part of a text, unless a part could mean something else, as in "NotReady".
 * @param {string} word
 * @returns {(subject: Subject) => boolean}
 */
function compileWord(word) {
  if (word === "ready" || word === "notready") return ({ isReady }) => isReady === (word === "ready");
  return ({ texts }) => texts.some((text) => text.includes(word));
}

/**
 * The key's prefix and a taint's effect are optional, and so is a value that has not been typed yet.
 * @param {string} key
 * @param {string} values Separated by commas.
 * @returns {(subject: Subject) => boolean}
 */
function compilePair(key, values) {
  const wanted = values.split(",").map((value) => value.trim());
  return ({ pairs }) => pairs.some((pair) => {
    const [name, value] = pair.split("=");
    const hasKey = value !== undefined && (name === key || name.endsWith(`/${key}`));
    return hasKey && (!values || wanted.some((start) => `${value}:`.startsWith(`${start}:`)));
  });
}

/** @param {string} text */
function unquote(text) {
  return text.replaceAll('"', "");
}

/** @param {string[]} texts */
function toLowerCase(texts) {
  return texts.map((text) => text.toLowerCase());
}
