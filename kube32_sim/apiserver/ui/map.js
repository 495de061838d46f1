// The compact map, for large clusters: one cell per node, scaled to fit the window.

/** @import { Clock } from "./clock.js" */
/** @import { NodeRecord } from "./objects.js" */
/** @import { State } from "./state.js" */
import { $, findTarget, h, setText, set, sync } from "./dom.js";
import { findFullest, pluralize } from "./health.js";
import { describeRenewal } from "./heartbeats.js";
import { objectLink } from "./location.js";
import { RovingFocus } from "./roving.js";
import { chooseColoring } from "./shades.js";

// Cell sizes in pixels, including the gap.
const MAX_SQUARE = 22; // leaves room for Events below 500 nodes
const MIN_SQUARE = 7;
const MIN_HEIGHT = 240;
const SPACE_BELOW = 76; // for the legend and the caption

export class NodeMap {
  /**
   * @param {State} state
   * @param {Clock} clock
   */
  constructor(state, clock) {
    this.state = state;
    this.clock = clock;
    this.drawnLegend = "";
    this.grid = $("map");
    this.gridFocus = new RovingFocus(this.grid);
    /** @type {HTMLElement | null} The cell that has the pointer or the focus. */
    this.pointed = null;
    for (const type of ["pointerover", "focusin"]) {
      this.grid.addEventListener(type, (event) => this.pointAt(findTarget(event, "a") ?? this.pointed));
    }
    this.grid.addEventListener("pointerleave", () => this.pointAt(null));
    addEventListener("resize", () => this.fit());
  }

  /**
   * Show some nodes. Existing cells are updated only if `isDirty(name)`.
   * @param {Map<string, NodeRecord>} nodes
   * @param {(name: string) => boolean} isDirty
   * @param {string} color The value of the menu.
   */
  draw(nodes, isDirty, color) {
    const { legend, shadeOf } = chooseColoring(color, this.state);
    const recolor = JSON.stringify(legend) !== this.drawnLegend;
    this.drawnLegend = JSON.stringify(legend);
    const countBefore = this.grid.childElementCount;
    /** @type {Map<string | undefined, number>} */
    const counts = new Map();
    sync(this.grid, nodes, createCell, (cell, node) => {
      if (recolor || isDirty(node.name) || !cell.dataset.shade) this.updateCell(cell, node, shadeOf(node));
      const { shade } = cell.dataset;
      counts.set(shade, (counts.get(shade) ?? 0) + 1);
    });
    sync($("legend"), new Map(Object.entries(legend)), createLegendItem, (item, label, shade) => {
      const [, text, count] = item.children;
      setText(text, label);
      setText(count, String(counts.get(shade) ?? 0));
    });
    this.gridFocus.refresh();
    if (nodes.size !== countBefore) this.fit();
  }

  /**
   * @param {Element} cell
   * @param {NodeRecord} node
   * @param {string} shade
   */
  updateCell(cell, node, shade) {
    const fullest = findFullest(node);
    const facts = [
      node.health.text,
      node.scripted && "run by a script",
      node.board,
      node.firmware && `firmware ${node.firmware.version}`,
      pluralize(this.state.countActivePods(node.name), "pod"),
      fullest && `${fullest.title} ${fullest.percent}% used`,
    ];
    set(cell, "data-shade", shade);
    cell.toggleAttribute("data-script", node.scripted);
    set(cell, "aria-label", `${node.name}: ${facts.filter(Boolean).join(", ")}`);
  }

  /** @param {HTMLElement | null} cell */
  pointAt(cell) {
    this.pointed = cell;
    this.drawCaption();
  }

  drawCaption() {
    const cell = this.pointed?.isConnected ? this.pointed : this.grid.querySelector("[aria-current]");
    const forecast = this.state.forecasts.get(cell?.getAttribute("data-name") ?? "");
    const renewal = forecast ? `, ${describeRenewal(forecast, this.clock.now())}` : "";
    setText($("map-caption"), cell ? `${cell.ariaLabel}${renewal}` : "Select a node to see its details.");
  }

  /** Choose the largest cells with which the whole map fits in the window. */
  fit() {
    const count = this.grid.childElementCount;
    if (!count) return;
    const { width, top } = this.grid.getBoundingClientRect();
    const height = Math.max(MIN_HEIGHT, innerHeight - (top + scrollY) - SPACE_BELOW);
    /** @param {number} size */
    const columns = (size) => Math.max(1, Math.floor(width / size));
    let size = MAX_SQUARE;
    while (size > MIN_SQUARE && Math.ceil(count / columns(size)) * size > height) size--;
    const gap = Math.ceil(size / 12);
    // Custom properties are inherited, so changing one would recompute the style of every cell.
    this.grid.style.gridTemplateColumns = `repeat(${columns(size)}, minmax(0, 1fr))`;
    this.grid.style.gridAutoRows = `${size - gap}px`;
    this.grid.style.gap = `${gap}px`;
  }
}

/**
 * @param {string} _label
 * @param {string} shade
 */
function createLegendItem(_label, shade) {
  return h("li", {}, h("span", { class: "swatch", "data-shade": shade, "aria-hidden": "true" }), h("span"), h("strong"));
}

/** @param {NodeRecord} node */
function createCell({ name }) {
  return objectLink({ kind: "Node", name }, { tabindex: "-1", "data-name": name });
}
