// The detail view of the selected object.

/** @import { Api } from "./api.js" */
/** @import { Clock } from "./clock.js" */
/** @import { Ref } from "./kinds.js" */
/** @import { PageLocation } from "./location.js" */
/** @import { PodRecord } from "./objects.js" */
/** @import { Tab } from "./permissions.js" */
/** @import { State } from "./state.js" */
import { explainError, hasCode, isDenied } from "./api.js";
import { comparePods } from "./boards.js";
import { $, h, restoreFocus, setText, set, sync } from "./dom.js";
import { summarizeDevice, summarizeFirmwareRollout } from "./hardware.js";
import { KINDS, objectPath, parseRef } from "./kinds.js";
import { applyNodeState, podRecord } from "./objects.js";
import { isOwnedByAny } from "./owners.js";
import { patchChildren } from "./patch.js";
import { mayOpen } from "./permissions.js";
import { Poller } from "./poller.js";
import { renderStatus } from "./status-tab.js";
import { emptyNote, renderEvents, renderLogs, renderYaml } from "./tabs.js";
import { renderWhy } from "./why-tab.js";

/**
 * What a tab is rendered from.
 * @typedef {object} TabContext
 * @property {Api} api
 * @property {State} state
 * @property {Clock} clock
 * @property {Ref} ref
 * @property {Kube.Viewable | null} object Null if it was deleted. Only the tabs that show history are rendered then.
 * @property {PodRecord[] | null} pods Those that belong to the object, or null if the user may not list them.
 * @property {AbortSignal} signal
 */

const POLL_INTERVAL_MS = 1500;

/** @type {Record<Tab, {title: string, render: (context: TabContext) => Promise<Node[]>, showsHistory?: boolean}>} */
const TABS = {
  status: { title: "Status", render: renderStatus },
  events: { title: "Events", render: renderEvents, showsHistory: true },
  logs: { title: "Logs", render: renderLogs },
  yaml: { title: "YAML", render: renderYaml },
  why: { title: "Why", render: renderWhy, showsHistory: true },
};
const TAB_NAMES = /** @type {Tab[]} */ (Object.keys(TABS));

/**
 * Return the tabs to offer. Status is always one, because it says why an object in the URL cannot be read.
 * @param {Ref | null} ref
 */
function listTabs(ref) {
  return TAB_NAMES.filter((name) => !ref || name === "status" || mayOpen(ref, name));
}

export class Details {
  /**
   * @param {State} state
   * @param {Api} api
   * @param {PageLocation} page
   * @param {Clock} clock
   */
  constructor(state, api, page, clock) {
    this.state = state;
    this.api = api;
    this.page = page;
    this.clock = clock;
    /** @type {Ref | null} */
    this.ref = null;
    /** @type {string | null} The text of the reference in the URL, once that has been read. */
    this.selected = null;
    /** @type {Tab} */
    this.tab = "status";
    /** @type {Element | null} */
    this.opener = null;
    this.body = $("details-body");
    this.poller = new Poller("details", (signal) => this.load(signal), POLL_INTERVAL_MS);
    for (const [tab, { title }] of Object.entries(TABS)) {
      const attributes = { type: "button", role: "tab", id: `tab-${tab}`, "aria-controls": this.body.id };
      $("tabs").append(h("button", { ...attributes, onclick: () => page.update({ tab }) }, title));
    }
    $("tabs").addEventListener("keydown", (event) => this.onTabKey(event));
    $("log-controls").addEventListener("change", () => this.reload());
    $("close-details").addEventListener("click", () => this.close());
    document.addEventListener("keydown", (event) => {
      // In the filter, Escape clears the text.
      if (event.key === "Escape" && this.ref && event.target !== $("filter")) this.close();
    });
  }

  close() {
    this.page.update({ selected: "", tab: "status" });
  }

  /** @param {KeyboardEvent} event */
  onTabKey(event) {
    const names = listTabs(this.ref);
    const index = names.indexOf(this.tab);
    /** @type {Record<string, number>} */
    const targets = { ArrowRight: (index + 1) % names.length, ArrowLeft: index - 1, Home: 0, End: -1 };
    if (!(event.key in targets) || event.altKey || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    this.page.update({ tab: names.at(targets[event.key]) });
    $(`tab-${this.tab}`).focus();
  }

  /** Show the object and tab that the URL names, or the Status tab if the user may not open that one. */
  navigate() {
    const { selected, tab: requestedTab } = this.page.settings;
    const offered = listTabs(parseRef(selected));
    const tab = offered.find((name) => name === requestedTab) ?? "status";
    for (const name of TAB_NAMES) $(`tab-${name}`).hidden = !offered.includes(name);
    if (selected === this.selected && tab === this.tab) return;
    if (selected !== this.selected) this.select(selected);
    this.tab = tab;
    for (const name of TAB_NAMES) {
      set($(`tab-${name}`), "aria-selected", String(name === tab));
      set($(`tab-${name}`), "tabindex", name === tab ? "0" : "-1");
    }
    set(this.body, "aria-labelledby", `tab-${tab}`);
    $("log-controls").hidden = true;
    this.reload();
  }

  reload() {
    this.body.replaceChildren(emptyNote("Loading…"));
    if (!document.hidden) this.poller.refresh();
  }

  /** @param {string} selected */
  select(selected) {
    const focusWasInside = $("details").contains(document.activeElement);
    if (!focusWasInside) this.opener = document.activeElement;
    this.selected = selected;
    this.ref = parseRef(selected);
    $("details").hidden = !this.ref;
    $("overview").hidden = Boolean(this.ref);
    document.title = this.ref ? `${this.ref.name} · kube32-sim` : "kube32-sim";
    if (!this.ref) {
      const opener = this.opener instanceof HTMLElement && this.opener.matches("main *") ? this.opener : $("boards-title");
      if (focusWasInside) opener.focus();
      return;
    }
    setText($("details-kind"), this.ref.namespace ? `${this.ref.kind} in ${this.ref.namespace}` : this.ref.kind);
    setText($("details-title"), this.ref.name);
    set($("details-title"), "title", this.ref.name); // A long name is cut off.
    setText($("details-state"), "");
    $("log-previous").checked = false;
    sync($("log-source"), [], () => h("option"));
    $("details-title").focus();
  }

  /** @param {AbortSignal} signal */
  async load(signal) {
    const { api, state, clock, ref } = this;
    if (!ref) return;
    const tab = TABS[this.tab];
    let isReadable = false;
    let content;
    try {
      /** @type {Kube.Viewable | null} */
      const object = await api.find(objectPath(ref), { query: { simSummary: true }, signal });
      isReadable = true;
      this.drawState(object);
      if (object || tab.showsHistory) {
        const pods = object ? await this.listPods(object, signal) : [];
        signal.throwIfAborted();
        content = await tab.render({ api, state, clock, ref, object, pods, signal });
      } else {
        $("log-controls").hidden = true;
        content = [emptyNote(`This ${ref.kind} does not exist. If it was deleted, see Events and Why.`)];
      }
    } catch (error) {
      if (hasCode(error, 0)) throw error; // Any answer of the server replaces the old content.
      if (!isReadable) {
        setText($("details-state"), "");
        $("log-controls").hidden = true;
      }
      content = [h("p", { class: "error" }, explainError(error))];
    }
    if (!signal.aborted) this.drawBody(content);
  }

  /**
   * Return the records of the object's pods, or null if the user may not list them.
   * @param {Kube.Viewable} object
   * @param {AbortSignal} signal
   */
  async listPods(object, signal) {
    if (object.kind === "FirmwareRollout") return [];
    if (object.kind === "Pod") return [podRecord(object)];
    const { namespace = "" } = object.metadata;
    const pods = this.state.hasPodsOf(namespace) ? [...this.state.pods.values()] : await this.requestPods(object, signal);
    const inNamespace = pods?.filter((pod) => !namespace || pod.namespace === namespace);
    return inNamespace?.filter(buildPodSelector(object)).toSorted(comparePods) ?? null;
  }

  /**
   * Ask for pods that the page's watch does not cover.
   * @param {Kube.Viewable} object
   * @param {AbortSignal} signal
   */
  async requestPods({ kind, metadata: { namespace = "", name } }, signal) {
    const query = { simSummary: true, ...(kind === "Node" && { fieldSelector: `spec.nodeName=${name}` }) };
    try {
      /** @type {Kube.List<Kube.Pod>} */
      const { items } = await this.api.request("GET", this.api.collectionPath(KINDS.Pod, namespace), { query, signal });
      return items.map(podRecord).map((pod) => applyNodeState(pod, this.state.nodes.get(pod.node)));
    } catch (error) {
      if (isDenied(error)) return null;
      throw error;
    }
  }

  /** @param {Kube.Viewable | null} object */
  drawState(object) {
    const { tone, text } = this.summarize(object);
    set($("details-state"), "data-tone", tone);
    setText($("details-state"), text);
  }

  /**
   * @param {Kube.Viewable | null} object
   * @returns {{tone: string, text: string}}
   */
  summarize(object) {
    if (!object) return { tone: "done", text: "Not found" };
    switch (object.kind) {
      case "Node": {
        const health = this.state.nodes.get(object.metadata.name)?.health;
        return { tone: health?.state ?? "done", text: health?.text ?? "" };
      }
      case "Pod": {
        const pod = applyNodeState(podRecord(object), this.state.nodes.get(object.spec?.nodeName ?? ""));
        if (pod.tone === "unknown") return { tone: "bad", text: `${pod.shown}; its node is unreachable` };
        return { tone: pod.tone, text: `${pod.shown}, ${pod.ready} ready` };
      }
      case "Device": {
        const { tone, text, amount } = summarizeDevice(object, this.state);
        return { tone, text: `${amount} · ${text}` };
      }
      case "FirmwareRollout":
        return summarizeFirmwareRollout(object);
      default: {
        const { tone, headline, text } = object.summary.verdict;
        return { tone, text: [text, headline].filter(Boolean).join(" · ") };
      }
    }
  }

  /**
   * Update the body, keeping the user's focus, text selection and scroll position.
   * @param {Node[]} content
   */
  drawBody(content) {
    const { body } = this;
    const isAtEnd = body.scrollTop + body.clientHeight >= body.scrollHeight - 1;
    const selection = getSelection();
    const isSelecting = selection && !selection.isCollapsed && body.contains(selection.anchorNode);
    const focused = body.contains(document.activeElement) ? document.activeElement : null;
    patchChildren(body, content);
    if (focused && (!focused.isConnected || focused.matches(":disabled"))) {
      const successor = [...body.querySelectorAll("a")].find((link) => link.isEqualNode(focused));
      restoreFocus(successor ?? body);
    }
    if (this.tab === "logs" && isAtEnd && !isSelecting) body.scrollTop = body.scrollHeight;
  }
}

/**
 * Return what tells whether a pod of the object's namespace belongs to the object.
 * @param {Kube.Node | Kube.Service | Kube.Device | Kube.Workload} object
 * @returns {(pod: PodRecord) => boolean}
 */
function buildPodSelector(object) {
  const { name, uid } = object.metadata;
  if (object.kind === "Node") return (pod) => pod.node === name;
  if (object.kind === "Service") {
    const names = new Set(object.summary.endpoints?.map(({ pod }) => pod));
    return (pod) => names.has(pod.name);
  }
  const uids = object.kind === "Device" ? [uid] : [uid, ...(object.summary.childUids ?? [])];
  return (pod) => isOwnedByAny(pod, uids);
}
