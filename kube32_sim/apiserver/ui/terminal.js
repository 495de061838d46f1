// Turn a program's output into the text that a terminal would leave.
// This module has no side effects, so tests can run it in Node.js.

/* oxlint-disable no-control-regex -- They are this module's subject. */

const HAS_CONTROLS = /[\0-\x08\x0b-\x1f\x7f-\x9f]/;
const TOKENS = new RegExp([
  /\x1b\[(?<parameters>[0-?]*)[ -/]*(?<command>[@-~])?/, // moves the cursor, erases, or sets a color
  /\x1b[\]PX^_][^\x07\x1b\n]*/, // a string, such as a window's title or the target of a link
  /\x1b[ -/]*[0-~]?/,
  /(?<character>[^])/,
].map(({ source }) => source).join("|"), "gu");
const MAX_INDENT = 200; // how far the cursor can move past the end of a line

/**
 * Apply carriage returns, backspaces and the codes that move the cursor or erase a line. Drop all other codes.
 * @param {string} text
 */
export function applyControls(text) {
  if (!HAS_CONTROLS.test(text)) return text;
  /** @type {string[][]} */
  const lines = [[]];
  let [row, column] = [0, 0];
  for (const { groups: { parameters, command = "", character } = {} } of text.matchAll(TOKENS)) {
    const line = lines[row];
    const number = Number.parseInt(parameters) || 0;
    const count = number || 1;
    if (character === "\n") {
      lines[++row] ??= [];
      column = 0;
    } else if (character && !HAS_CONTROLS.test(character)) {
      line[column++] = character;
    } else if (command === "K") {
      if (number === 1) line.fill(" ", 0, column + 1);
      else line.length = number ? 0 : Math.min(line.length, column);
    } else if (command === "J" && !number) {
      lines.length = row + 1;
      line.length = Math.min(line.length, column);
    } else {
      const rows = { A: -count, F: -count, B: count, E: count }[command] ?? 0;
      /** @type {Record<string, number>} */
      const columns = { "\r": 0, "\b": column - 1, C: column + count, D: column - count, E: 0, F: 0, G: count - 1 };
      row = clamp(row + rows, lines.length - 1);
      column = clamp(columns[character ?? command] ?? column, lines[row].length + MAX_INDENT);
    }
  }
  return lines.map((line) => Array.from(line, (character) => character ?? " ").join("")).join("\n");
}

/**
 * @param {number} value
 * @param {number} maximum
 */
function clamp(value, maximum) {
  return Math.max(0, Math.min(value, maximum));
}
