// Messages about the user's actions, on top of the page, wherever the user has scrolled to.

import { $, h } from "./dom.js";

const ERROR_DISPLAY_MS = 12_000;

/** @param {string} text */
export function showError(text) {
  [...$("problems").children].find((other) => other.textContent === text)?.remove();
  const problem = h("p", {}, text);
  $("problems").append(problem);
  setTimeout(() => problem.remove(), ERROR_DISPLAY_MS);
}

/**
 * Show the server's warnings about the latest action. They are long, so they stay until the user dismisses them.
 * @param {string[]} warnings
 */
export function showWarnings(warnings) {
  const dismiss = h("button", { type: "button", onclick: () => showWarnings([]) }, "Dismiss");
  const text = h("span", {}, warnings.map((warning) => `Warning: ${warning}`).join("\n"));
  $("warnings").replaceChildren(...(warnings.length ? [text, dismiss] : []));
}
