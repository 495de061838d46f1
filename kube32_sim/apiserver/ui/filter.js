// The language of the filter: words, and the requirements of kubectl's label selectors.
// This module has no side effects, so tests can run it in Node.js.

/**
 * What the filter knows about a node or a pod.
 * @typedef {object} Subject
 * @property {string[]} labels Its own labels, as "key=value".
 * @property {string[]} texts Everything else. Some have the same form, such as taints and the labels of a node's pods.
 * @property {boolean} isReady
 */

const TERM = new RegExp([
  /(?<key>[^\s,=!]+)(?<operator>==?|!=)(?<values>[^\s,]*)/,
  /(?<key>[^\s,=!]+)\s+(?<operator>in|notin)\s*\((?<values>[^)]*)\)?/,
  /(?<operator>!)\s*(?<key>[^\s,]+)/,
  /[^\s,]+/,
].map(({ source }) => source).join("|"), "g");

/**
 * Return the items that match every term of the text. Case does not matter.
 * @template Item
 * @param {Item[]} items
 * @param {string} text
 * @param {(item: Item) => Subject} describe
 */
export function applyFilter(items, text, describe) {
  const normalized = text.toLowerCase().replace(/\bnot\s+ready\b/g, "notready").replace(/\s+(==?|!=)\s*/g, "$1");
  const terms = [...normalized.matchAll(TERM)];
  if (!terms.length) return items;
  const subjects = items.map(describe);
  const tests = terms.map(({ 0: word, groups: { key, operator, values = "" } = {} }) =>
    (key ? compileRequirement(key, operator, values, subjects) : compileWord(word)));
  return items.filter((_, index) => tests.every((test) => test(subjects[index])));
}

/**
 * A word may be any part of a text, unless a part could mean something else, as in "NotReady".
 * @param {string} word
 * @returns {(subject: Subject) => boolean}
 */
function compileWord(word) {
  if (word === "ready" || word === "notready") return ({ isReady }) => isReady === (word === "ready");
  return ({ labels, texts }) => [...labels, ...texts].some((text) => text.toLowerCase().includes(word));
}

/**
 * A key that some subject has as a label selects what it does in kubectl. Any other key is looked up in the texts.
 * The key's prefix and a taint's effect are optional, and so is a value that has not been typed yet.
 * @param {string} key
 * @param {string} operator
 * @param {string} values Separated by commas.
 * @param {Subject[]} subjects
 * @returns {(subject: Subject) => boolean}
 */
function compileRequirement(key, operator, values, subjects) {
  const labels = subjects.flatMap((subject) => subject.labels).map(splitPair);
  const isWholeKey = labels.some(([name]) => name === key);
  /** @param {string[]} pair */
  const hasKey = ([name]) => name === key || (!isWholeKey && name.endsWith(`/${key}`));
  const hasEffect = values.includes(":"); // A taint often has the same key as a label.
  const isLabel = labels.some(hasKey) && !hasEffect;
  const wanted = values.split(",").map((value) => value.trim());
  /** @param {string[]} pair */
  const hasValue = ([, value]) => !values || wanted.some((start) => `${value}:`.startsWith(`${start}:`));
  const isNegated = ["!", "!=", "notin"].includes(operator);
  return (subject) => (isLabel ? subject.labels : subject.texts).map(splitPair).filter(hasKey).some(hasValue) !== isNegated;
}

/** @param {string} text */
function splitPair(text) {
  return text.toLowerCase().split("=");
}
