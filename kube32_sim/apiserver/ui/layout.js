// The layout of a narrow window, which has one column: problems and workloads come before the list of all nodes.

/** @import { Clock } from "./clock.js" */
/** @import { State } from "./state.js" */
import { $, findTarget } from "./dom.js";
import { NodeProblems } from "./node-problems.js";

const NARROW = matchMedia("(max-width: 60rem)"); // as in the style sheets

export class Layout {
  /**
   * @param {State} state
   * @param {Clock} clock
   * @param {() => void} onChange Called when the window becomes narrow or wide.
   */
  constructor(state, clock, onChange) {
    this.state = state;
    this.problems = new NodeProblems("top-problems", clock, "among the nodes below");
    this.placePanels();
    NARROW.addEventListener("change", () => {
      this.placePanels();
      onChange();
    });
    // A total filters the nodes, which are out of sight below the panels.
    $("totals").addEventListener("click", (event) => NARROW.matches && findTarget(event, "a[href]") && $("nodes").scrollIntoView());
  }

  /** Move the panels instead of setting their `order`, so that the keyboard and screen readers follow the same order. */
  placePanels() {
    if (NARROW.matches) $("nodes").before($("panels"));
    else $("overview").prepend($("panels"));
  }

  drawProblems() {
    const nodes = NARROW.matches ? [...this.state.nodes.values()].filter((node) => node.health.state !== "good") : [];
    this.problems.draw(nodes);
  }
}
