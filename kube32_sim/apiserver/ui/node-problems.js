// The nodes that need attention, worst first. The box has a fixed height, so that a fault moves nothing else on the page.

/** @import { Clock } from "./clock.js" */
/** @import { NodeRecord } from "./objects.js" */
import { $, h, indexBy, setText, set, sync } from "./dom.js";
import { pluralize, sortByHealth } from "./health.js";
import { drawHeartbeat } from "./heartbeats.js";
import { objectLink } from "./location.js";
import { RovingFocus } from "./roving.js";
import { createScriptTag } from "./widgets.js";

const MAX_LISTED = 20;

export class NodeProblems {
  /** @param {Clock} clock */
  constructor(clock) {
    this.list = $("node-problems");
    this.clock = clock;
    this.focus = new RovingFocus(this.list);
  }

  /**
   * List the worst of the nodes, and then those of scripts, whose next problem is a late heartbeat.
   * @param {NodeRecord[]} nodes Sorted by name.
   * @param {boolean} isComplete Whether all nodes are known.
   */
  draw(nodes, isComplete) {
    const listed = sortByHealth(nodes.filter((node) => node.health.state !== "good" || node.scripted)).slice(0, MAX_LISTED);
    sync(this.list, indexBy(listed, (node) => node.name), createItem, (item, node) => {
      const [, script, badge, heartbeat] = item.children;
      script.toggleAttribute("hidden", !node.scripted);
      set(item, "data-state", node.health.state);
      setText(badge, node.health.text);
      drawHeartbeat(heartbeat, node, this.clock.now());
    });
    this.focus.refresh();
    const count = nodes.filter((node) => node.health.state !== "good").length;
    setText($("node-problems-title"), isComplete ? describeCount(count) : "Nodes with problems");
  }
}

/** @param {number} count */
function describeCount(count) {
  if (count === 0) return "No node has a problem";
  return count > MAX_LISTED ? `The worst ${MAX_LISTED} of ${count} nodes with problems` : `${pluralize(count, "node")} with problems`;
}

/** @param {NodeRecord} node */
function createItem({ name }) {
  return h("li", {},
    objectLink({ kind: "Node", name }, { tabindex: "-1" }, name),
    createScriptTag(),
    h("span", { class: "badge" }),
    h("ul", { class: "heartbeat" }));
}
