// The compact map, for large clusters: one cell per node, scaled to fit the window.

import { $, h, setText, set, sync } from "./dom.js";
import { nodeUsage, pluralize } from "./health.js";
import { describeRenewal } from "./heartbeats.js";
import { objectLink } from "./location.js";
import { NodeProblems } from "./node-problems.js";
import { RovingFocus } from "./roving.js";

const USAGE_STEPS = [25, 50, 75, 90]; // percent
const PROBLEM_SHADES = [["bad", "Not ready"], ["degraded", "Degraded"]];
const LEGENDS = {
  state: new Map([...PROBLEM_SHADES, ["busy", "Ready, with pods"], ["idle", "Ready, no pods"]]),
  usage: new Map([
    ...PROBLEM_SHADES,
    ["usage-0", "0–24% used"], ["usage-1", "25–49%"], ["usage-2", "50–74%"], ["usage-3", "75–89%"], ["usage-4", "90%+"],
  ]),
};

// Cell sizes in pixels, including the gap.
const MAX_SQUARE = 22; // leaves room for Events below 500 nodes
const MIN_SQUARE = 7;
const MIN_HEIGHT = 240;
const SPACE_BELOW = 44; // for the caption

export class NodeMap {
  constructor(state, clock) {
    this.state = state;
    this.clock = clock;
    this.color = "state";
    this.grid = $("map");
    this.gridFocus = new RovingFocus(this.grid);
    this.problems = new NodeProblems($("node-problems"), state, clock, "marked on the map");
    for (const type of ["pointerover", "focusin"]) {
      this.grid.addEventListener(type, (event) => {
        this.pointed = event.target.closest("a") ?? this.pointed;
        this.drawCaption();
      });
    }
    new ResizeObserver(() => requestAnimationFrame(() => this.fit())).observe($("map-head"));
    addEventListener("resize", () => this.fit());
  }

  /** Show the named nodes, colored by "state" or "usage". Existing cells are updated only if `isDirty(name)`. */
  draw(names, isDirty, color) {
    const recolor = color !== this.color;
    this.color = color;
    const countBefore = this.grid.childElementCount;
    const counts = new Map();
    sync(this.grid, names, createCell, (cell, name) => {
      if (recolor || isDirty(name) || !cell.shade) this.updateCell(cell, this.state.nodes.get(name));
      counts.set(cell.shade, (counts.get(cell.shade) ?? 0) + 1);
    });
    this.problems.draw(names.map((name) => this.state.nodes.get(name)).filter((node) => node.health.state !== "good" || node.scripted));
    this.drawLegend(counts);
    this.drawCaption();
    this.gridFocus.refresh();
    if (names.length !== countBefore) this.fit();
  }

  updateCell(cell, node) {
    const pods = [...this.state.podsOnNode(node.name).values()].filter((pod) => !pod.finished);
    const [fullest] = nodeUsage(node).sort((a, b) => b.percent - a.percent);
    const usage = fullest ? `${fullest.title} ${fullest.percent}%` : "";
    const podCount = pluralize(pods.length, "pod");
    const healthy = node.health.state === "good";
    if (!healthy) cell.shade = node.health.state;
    else if (this.color === "usage") cell.shade = `usage-${USAGE_STEPS.filter((step) => fullest?.percent >= step).length}`;
    else cell.shade = pods.length ? "busy" : "idle";
    set(cell, "data-shade", cell.shade);
    cell.toggleAttribute("data-script", node.scripted);
    const facts = [node.health.text, node.scripted && "run by a script", node.board, podCount, usage && `${usage} used`];
    set(cell, "aria-label", `${node.name}: ${facts.filter(Boolean).join(", ")}`);
  }

  drawLegend(counts) {
    const labels = LEGENDS[this.color];
    const create = (shade) => h("li", {},
      h("span", { class: "swatch", "data-shade": shade, "aria-hidden": "true" }), labels.get(shade), h("strong"));
    sync($("legend"), [...labels.keys()], create, (item, shade) => setText(item.lastElementChild, String(counts.get(shade) ?? 0)));
  }

  drawCaption() {
    const cell = this.pointed?.isConnected ? this.pointed : null;
    const forecast = this.state.forecasts.get(cell?.dataset.name);
    const renewal = forecast ? `, ${describeRenewal(forecast, this.clock.now())}` : "";
    setText($("map-caption"), cell ? cell.ariaLabel + renewal : "Select a node to see its details.");
  }

  /** Choose the largest cells with which the whole map fits in the window. */
  fit() {
    const count = this.grid.childElementCount;
    if (!count) return;
    const { width, top } = this.grid.getBoundingClientRect();
    const height = Math.max(MIN_HEIGHT, innerHeight - (top + scrollY) - SPACE_BELOW);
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

function createCell(name) {
  return objectLink({ kind: "Node", name }, { tabindex: "-1", "data-name": name });
}
