// A short list of the nodes that need attention, above the map or at the top of a narrow page.

/** @import { Clock } from "./clock.js" */
/** @import { NodeRecord } from "./objects.js" */
import { $, h, indexBy, setText, set, sync } from "./dom.js";
import { sortByHealth } from "./health.js";
import { drawHeartbeat } from "./heartbeats.js";
import { compareNames } from "./kinds.js";
import { objectLink } from "./location.js";
import { RovingFocus } from "./roving.js";
import { createScriptTag } from "./widgets.js";

const MAX_LISTED = 6;

export class NodeProblems {
  /**
   * @param {string} id That of the list. The element `more-ID` counts the nodes that are left out.
   * @param {Clock} clock
   * @param {string} whereElse Where the user finds those.
   */
  constructor(id, clock, whereElse) {
    this.list = $(id);
    this.more = $(`more-${id}`);
    this.clock = clock;
    this.whereElse = whereElse;
    this.focus = new RovingFocus(this.list);
  }

  /**
   * List the worst of the nodes.
   * @param {NodeRecord[]} nodes
   */
  draw(nodes) {
    const listed = sortByHealth(nodes.toSorted((a, b) => compareNames(a.name, b.name))).slice(0, MAX_LISTED);
    sync(this.list, indexBy(listed, (node) => node.name), createItem, (item, node) => {
      const [head, badge, heartbeat] = item.children;
      const [, script] = head.children;
      script.toggleAttribute("hidden", !node.scripted);
      set(item, "data-state", node.health.state);
      setText(badge, node.health.text);
      drawHeartbeat(heartbeat, node, this.clock.now());
    });
    this.focus.refresh();
    this.more.hidden = nodes.length === listed.length;
    setText(this.more, `and ${nodes.length - listed.length} more, ${this.whereElse}`);
  }
}

/** @param {NodeRecord} node */
function createItem({ name }) {
  return h("li", {},
    h("div", { class: "head" }, objectLink({ kind: "Node", name }, { tabindex: "-1" }, name), createScriptTag()),
    h("span", { class: "badge" }),
    h("ul", { class: "heartbeat" }));
}
