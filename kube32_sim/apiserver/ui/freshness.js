// The page's one notion of freshness. All data comes from a `Poller`, and each panel names the pollers that it shows.
// The page is live only if all of them are. Otherwise the header and the affected panels say what is not.

import { $, h, set, setText } from "./dom.js";

export class Freshness {
  /** `server` is the poller that checks whether the server answers. `required` returns those that the user must be allowed. */
  constructor(server, required) {
    this.server = server;
    this.required = required;
    this.panels = [];
    this.pollers = new Set([server]);
    this.paused = true;
  }

  /** Declare that an element shows the data of some pollers. Its note about stale data follows its first child. */
  add(element, pollers) {
    const note = h("p", { class: "stale-note", hidden: true });
    element.firstElementChild.after(note);
    this.panels.push({ element, note, pollers });
    for (const poller of pollers) this.pollers.add(poller);
  }

  draw() {
    const [status, text] = this.summarize();
    set(document.body, "data-connection", status);
    setText($("connection"), text);
    setText($("outage"), status === "lost" ? `This page is out of date. ${this.server.error.message}` : "");
    for (const { element, note, pollers } of this.panels) {
      const stale = status === "lost" ? [] : select(pollers, "stale");
      const reasons = new Set(stale.map((poller) => poller.error.message));
      element.toggleAttribute("data-stale", stale.length > 0);
      note.hidden = !stale.length;
      setText(note, stale.length ? `Not up to date: ${listNames(stale)}; retrying. ${[...reasons].join(" ")}` : "");
    }
  }

  summarize() {
    if (this.paused) return ["paused", "Paused"];
    if (this.server.status === "stale") return ["lost", "Disconnected, retrying"];
    const stale = select(this.pollers, "stale");
    if (stale.length) return ["stale", `Not up to date: ${listNames(stale)}`];
    if (select(this.pollers, "loading").length) return ["connecting", "Connecting…"];
    const denied = select(this.required(), "denied");
    return denied.length ? ["denied", `Access denied: ${listNames(denied)}`] : ["live", "Live"];
  }
}

function select(pollers, status) {
  return [...pollers].filter((poller) => poller.status === status);
}

function listNames(pollers) {
  return pollers.map((poller) => poller.name).join(", ");
}
