// A short list of the nodes that need attention, above the map or at the top of a narrow page.

import { h, setText, set, sync } from "./dom.js";
import { sortByHealth } from "./health.js";
import { drawHeartbeat } from "./heartbeats.js";
import { compareNames } from "./kinds.js";
import { objectLink } from "./location.js";
import { RovingFocus } from "./roving.js";
import { createScriptTag } from "./widgets.js";

const MAX_LISTED = 6;

/** Fills `list`. The element after it counts the nodes that are left out, followed by `whereElse`. */
export class NodeProblems {
  constructor(list, state, clock, whereElse) {
    Object.assign(this, { list, state, clock, whereElse });
    this.focus = new RovingFocus(list);
  }

  /** List the worst of the node records. */
  draw(nodes) {
    const listed = sortByHealth(nodes.map(({ name }) => name).sort(compareNames), this.state.nodes).slice(0, MAX_LISTED);
    sync(this.list, listed, createItem, (item, name) => {
      const node = this.state.nodes.get(name);
      const [head, badge, heartbeat] = item.children;
      head.lastElementChild.hidden = !node.scripted;
      set(item, "data-state", node.health.state);
      setText(badge, node.health.text);
      drawHeartbeat(heartbeat, node, this.clock.now());
    });
    this.focus.refresh();
    const more = this.list.nextElementSibling;
    more.hidden = nodes.length === listed.length;
    setText(more, `and ${nodes.length - listed.length} more, ${this.whereElse}`);
  }
}

function createItem(name) {
  return h("li", {},
    h("div", { class: "head" }, objectLink({ kind: "Node", name }, { tabindex: "-1" }, name), createScriptTag()),
    h("span", { class: "badge" }),
    h("ul", { class: "heartbeat" }));
}
