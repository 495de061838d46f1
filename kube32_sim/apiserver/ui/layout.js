// The layout of a narrow window, which has one column: problems and workloads come before the list of all nodes.

/** @import { Clock } from "./clock.js" */
/** @import { Nodes } from "./nodes.js" */
import { $, findTarget } from "./dom.js";
import { NodeProblems } from "./node-problems.js";

const NARROW = matchMedia("(max-width: 60rem)"); // as in the style sheets

export class Layout {
  /**
   * @param {Nodes} nodes
   * @param {Clock} clock
   * @param {() => void} onChange Called when the window becomes narrow or wide.
   */
  constructor(nodes, clock, onChange) {
    this.nodes = nodes;
    this.problems = new NodeProblems(clock);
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
    if (NARROW.matches) {
      $("nodes").before($("node-problems-box"), $("panels"));
    } else {
      $("scope").after($("node-problems-box"));
      $("overview").prepend($("panels"));
    }
  }

  /** Whether the list is shown depends on the view and the size of the cluster, and never on a node's health. */
  drawProblems() {
    const { state, showsPods, showsFewCards } = this.nodes;
    const isHidden = state.denied.has("nodes") || (!NARROW.matches && (showsPods || showsFewCards));
    $("node-problems-box").hidden = isHidden;
    this.problems.draw(isHidden ? [] : this.nodes.listAll(), state.synced.has("nodes"));
  }
}
