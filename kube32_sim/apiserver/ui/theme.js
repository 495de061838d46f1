// Theme selection: system, light or dark.

import { $, setText } from "./dom.js";

const KEY = "kube32-sim-theme";
const ORDER = ["system", "light", "dark"];

export function setUpTheme() {
  let theme = ORDER.find((name) => name === localStorage.getItem(KEY)) ?? "system";
  const show = () => {
    document.documentElement.dataset.theme = theme;
    setText($("theme"), `Theme: ${theme}`);
  };
  $("theme").addEventListener("click", () => {
    theme = ORDER[(ORDER.indexOf(theme) + 1) % ORDER.length];
    localStorage.setItem(KEY, theme);
    show();
  });
  show();
}
