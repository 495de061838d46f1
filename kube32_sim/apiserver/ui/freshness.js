// The page's one notion of freshness. All data comes from a `Poller`, and each panel names the pollers that it shows.
// The page is live only if all of them are. Otherwise the header and the affected panels say what is not.

/** @import { Poller } from "./poller.js" */
import { $, h, set, setText } from "./dom.js";

export class Freshness {
  /**
   * @param {Poller} server It checks whether the server answers.
   * @param {{isLockedOut: boolean, denied: Poller[]}} access
   */
  constructor(server, access) {
    this.server = server;
    this.access = access;
    /** @type {{element: Element, note: HTMLElement, pollers: Poller[]}[]} */
    this.panels = [];
    this.pollers = new Set([server]);
    this.paused = true;
  }

  /**
   * Declare that an element shows the data of some pollers. Its note about stale data follows its first child.
   * @param {Element} element
   * @param {Poller[]} pollers
   */
  add(element, pollers) {
    const note = h("p", { class: "stale-note", hidden: true });
    element.firstElementChild?.after(note);
    this.panels.push({ element, note, pollers });
    for (const poller of pollers) this.pollers.add(poller);
  }

  draw() {
    const [status, text] = this.summarize();
    set(document.body, "data-connection", status);
    setText($("connection"), text);
    setText($("outage"), status === "lost" ? `This page is out of date. ${this.server.error?.message}` : "");
    for (const { element, note, pollers } of this.panels) {
      const stale = status === "lost" ? [] : select(pollers, "stale");
      const reasons = new Set(stale.map((poller) => poller.error?.message));
      element.toggleAttribute("data-stale", stale.length > 0);
      note.hidden = !stale.length;
      setText(note, stale.length ? `Not up to date: ${listNames(stale)}; retrying. ${[...reasons].join(" ")}` : "");
    }
  }

  summarize() {
    if (this.paused) return ["paused", "Paused"];
    if (this.server.status === "stale") return ["lost", "Disconnected"];
    const stale = select(this.pollers, "stale");
    if (stale.length) return ["stale", `Not up to date: ${listNames(stale)}`];
    if (select(this.pollers, "loading").length) return ["connecting", "Connecting…"];
    return this.access.isLockedOut ? ["denied", "Access denied"] : ["live", "Live"];
  }
}

/**
 * @param {Iterable<Poller>} pollers
 * @param {Poller["status"]} status
 */
function select(pollers, status) {
  return [...pollers].filter((poller) => poller.status === status);
}

/** @param {Poller[]} pollers */
function listNames(pollers) {
  return pollers.map((poller) => poller.name).join(", ");
}
