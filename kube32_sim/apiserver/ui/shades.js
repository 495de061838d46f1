// The ways to color the map. map.css gives each shade its color and shape.

/** @import { NodeRecord } from "./objects.js" */
/** @import { State } from "./state.js" */
import { findFullest } from "./health.js";
import { compareNames } from "./kinds.js";

/** @typedef {{legend: Record<string, string>, shadeOf: (node: NodeRecord) => string}} Coloring */

const USAGE_STEPS = [25, 50, 75, 90]; // percent
const MAX_VERSIONS = 4;
const PROBLEMS = { bad: "Not ready", degraded: "Degraded" };

/**
 * @param {string} color The value of the menu.
 * @param {State} state
 * @returns {Coloring}
 */
export function chooseColoring(color, state) {
  if (color === "firmware") return colorByFirmware(state);
  if (color === "usage") {
    return {
      legend: { ...PROBLEMS, "usage-0": "0–24% used", "usage-1": "25–49%", "usage-2": "50–74%", "usage-3": "75–89%", "usage-4": "90%+" },
      shadeOf: (node) => {
        const percent = findFullest(node)?.percent ?? 0;
        return findProblem(node) ?? `usage-${USAGE_STEPS.filter((step) => percent >= step).length}`;
      },
    };
  }
  return {
    legend: { ...PROBLEMS, busy: "Ready, with pods", idle: "Ready, no pods" },
    shadeOf: (node) => findProblem(node) ?? (state.countActivePods(node.name) ? "busy" : "idle"),
  };
}

/** @param {NodeRecord} node */
function findProblem({ health }) {
  return health.state === "good" ? null : health.state;
}

/**
 * @param {State} state
 * @returns {Coloring}
 */
function colorByFirmware(state) {
  const nodes = [...state.nodes.values()];
  const all = new Set(nodes.flatMap(({ firmware }) => firmware?.version ?? []));
  const newest = [...all].toSorted((a, b) => compareNames(b, a)).slice(0, MAX_VERSIONS);
  const shades = new Map(newest.map((version, index) => [version, `version-${index}`]));
  /** @type {Record<string, string>} */
  const legend = { bad: "Rolled back or failed", degraded: "Updating" };
  for (const [version, shade] of shades) legend[shade] = version;
  if (all.size > MAX_VERSIONS || nodes.some(({ firmware }) => !firmware)) legend.other = "Other or no firmware";
  return {
    legend,
    shadeOf: ({ firmware }) => {
      if (firmware?.state) return firmware.state === "updating" ? "degraded" : "bad";
      return shades.get(firmware?.version ?? "") ?? "other";
    },
  };
}
