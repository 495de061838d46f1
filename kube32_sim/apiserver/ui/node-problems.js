// A short list of the nodes that need attention, above the map or at the top of a narrow page.

import { h, setText, set, sync } from "./dom.js";
import { drawHeartbeat } from "./heartbeats.js";
import { objectLink } from "./location.js";
import { RovingFocus } from "./roving.js";
import { createScriptTag } from "./widgets.js";

const MAX_LISTED = 6;

/** Fills `list`. The element after it counts the nodes that are left out, followed by `whereElse`. */
export class NodeProblems {
  constructor(list, clock, whereElse) {
    Object.assign(this, { list, clock, whereElse });
    this.focus = new RovingFocus(list);
  }

  /** List the first of the node records, beginning with those that have a countdown. */
  draw(nodes) {
    const rank = (node) => Number(!node.forecast?.deadlines?.length);
    const listed = new Map(nodes.toSorted((a, b) => rank(a) - rank(b)).slice(0, MAX_LISTED).map((node) => [node.name, node]));
    sync(this.list, [...listed.keys()], createItem, (item, name) => {
      const node = listed.get(name);
      const [head, badge, heartbeat] = item.children;
      head.lastElementChild.hidden = !node.scripted;
      set(item, "data-state", node.health.state);
      setText(badge, node.health.text);
      drawHeartbeat(heartbeat, node, this.clock.now());
    });
    this.focus.refresh();
    const more = this.list.nextElementSibling;
    more.hidden = nodes.length === listed.size;
    setText(more, `and ${nodes.length - listed.size} more, ${this.whereElse}`);
  }
}

function createItem(name) {
  return h("li", {},
    h("div", { class: "head" }, objectLink({ kind: "Node", name }, { tabindex: "-1" }, name), createScriptTag()),
    h("span", { class: "badge" }),
    h("ul", { class: "heartbeat" }));
}
