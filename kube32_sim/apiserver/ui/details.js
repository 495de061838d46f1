// The detail view of the selected object.

import { isDenied } from "./api.js";
import { comparePods } from "./boards.js";
import { $, h, setText, set, sync } from "./dom.js";
import { summarizeDevice, summarizeFirmwareRollout } from "./hardware.js";
import { KINDS, formatRef, objectPath, parseRef } from "./kinds.js";
import { applyNodeState, podRecord } from "./objects.js";
import { patchChildren } from "./patch.js";
import { Poller } from "./poller.js";
import { renderStatus } from "./status-tab.js";
import { emptyNote, renderEvents, renderLogs, renderYaml } from "./tabs.js";
import { renderWhy } from "./why-tab.js";

const POLL_INTERVAL_MS = 1500;

/**
 * Each tab's `render({api, state, clock, ref, object, pods, signal})` returns its elements. `pods` are the
 * records of the pods that belong to the object, or null. `object` is null if it was deleted, which only the tabs that show
 * history accept. A tab is not offered for the kind that it `omits`.
 */
const TABS = new Map([
  ["status", { title: "Status", render: renderStatus }],
  ["events", { title: "Events", render: renderEvents, showsHistory: true }],
  ["logs", { title: "Logs", render: renderLogs, omits: "FirmwareRollout" }],
  ["yaml", { title: "YAML", render: renderYaml }],
  ["why", { title: "Why", render: renderWhy, showsHistory: true }],
]);

function listTabs(ref) {
  return [...TABS.keys()].filter((name) => !ref || TABS.get(name).omits !== ref.kind);
}

export class Details {
  constructor(state, api, page, clock) {
    this.state = state;
    this.api = api;
    this.page = page;
    this.clock = clock;
    this.ref = null;
    this.selected = "";
    this.tab = "";
    this.opener = null;
    this.body = $("details-body");
    this.poller = new Poller("details", (signal) => this.load(signal), POLL_INTERVAL_MS);
    for (const [tab, { title }] of TABS) {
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

  onTabKey(event) {
    const names = listTabs(this.ref);
    const index = names.indexOf(this.tab);
    const targets = { ArrowRight: (index + 1) % names.length, ArrowLeft: index - 1, Home: 0, End: -1 };
    if (!(event.key in targets) || event.altKey || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    this.page.update({ tab: names.at(targets[event.key]) });
    $(`tab-${this.tab}`).focus();
  }

  /** Show the object and tab that the URL names. */
  navigate() {
    const { selected, tab: requestedTab } = this.page.settings;
    const offered = listTabs(parseRef(selected));
    const tab = offered.includes(requestedTab) ? requestedTab : "status";
    if (selected === this.selected && tab === this.tab) return;
    if (selected !== this.selected) this.select(selected);
    this.tab = tab;
    for (const name of TABS.keys()) {
      $(`tab-${name}`).hidden = !offered.includes(name);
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

  select(selected) {
    const focusWasInside = $("details").contains(document.activeElement);
    if (!focusWasInside) this.opener = document.activeElement;
    this.selected = selected;
    this.ref = parseRef(selected);
    $("details").hidden = !this.ref;
    $("overview").hidden = Boolean(this.ref);
    document.title = this.ref ? `${this.ref.name} · kube32-sim` : "kube32-sim";
    if (!this.ref) {
      if (focusWasInside) (this.opener?.matches("main *") ? this.opener : $("boards-title")).focus();
      return;
    }
    setText($("details-kind"), this.ref.namespace ? `${this.ref.kind} in ${this.ref.namespace}` : this.ref.kind);
    setText($("details-title"), this.ref.name);
    set($("details-title"), "title", this.ref.name); // A long name is cut off.
    setText($("details-state"), "");
    $("log-previous").checked = false;
    sync($("log-source"), []);
    $("details-title").focus();
  }

  async load(signal) {
    const { api, state, clock, ref } = this;
    if (!ref) return;
    const tab = TABS.get(this.tab);
    let object;
    let content;
    try {
      object = await api.find(objectPath(ref), { query: { simSummary: true }, signal });
      this.drawState(object);
      if (object || tab.showsHistory) {
        const pods = await this.listPods(object, signal);
        signal.throwIfAborted();
        content = await tab.render({ api, state, clock, ref, object, pods, signal });
      } else {
        $("log-controls").hidden = true;
        content = [emptyNote(`This ${ref.kind} does not exist. If it was deleted, see Events and Why.`)];
      }
    } catch (error) {
      if (!error.code) throw error; // Any answer of the server replaces the old content.
      if (object === undefined) {
        setText($("details-state"), "");
        $("log-controls").hidden = true;
      }
      content = [h("p", { class: "error" }, error.explain())];
    }
    if (!signal.aborted) this.drawBody(content);
  }

  /** Return the records of the object's pods, or null if the user may not list them. */
  async listPods(object, signal) {
    const { kind, namespace, name } = this.ref;
    if (!object || kind === "FirmwareRollout") return [];
    if (kind === "Pod") return [podRecord(object)];
    const pods = this.state.hasPodsOf(namespace) ? [...this.state.pods.values()] : await this.requestPods(signal);
    const endpointNames = new Set(object.summary?.endpoints?.map(({ pod }) => pod));
    const belongs = (pod) => {
      if (kind === "Node") return pod.node === name;
      if (pod.namespace !== namespace) return false;
      if (kind === "Service") return endpointNames.has(pod.name);
      if (kind === "ReplicaSet") return pod.controller?.uid === object.metadata.uid;
      // A CronJob names each Job after itself and the minute of the run.
      if (kind === "CronJob") return pod.owner?.kind === "Job" && pod.owner.name.replace(/-\d{8,}$/, "") === name;
      return pod.owner && formatRef(pod.owner) === this.selected;
    };
    return pods && pods.filter(belongs).sort(comparePods);
  }

  /** Ask for pods that the page's watch does not cover. */
  async requestPods(signal) {
    const { kind, namespace, name } = this.ref;
    const query = { simSummary: true, ...(kind === "Node" && { fieldSelector: `spec.nodeName=${name}` }) };
    try {
      const { items } = await this.api.request("GET", this.api.collectionPath(KINDS.get("Pod"), namespace), { query, signal });
      return items.map(podRecord).map((pod) => applyNodeState(pod, this.state.nodes.get(pod.node)));
    } catch (error) {
      if (isDenied(error)) return null;
      throw error;
    }
  }

  drawState(object) {
    const { tone, text } = this.summarize(object);
    set($("details-state"), "data-tone", tone);
    setText($("details-state"), text);
  }

  summarize(object) {
    if (!object) return { tone: "done", text: "Not found" };
    if (this.ref.kind === "Node") {
      const health = this.state.nodes.get(this.ref.name)?.health;
      return { tone: health?.state ?? "done", text: health?.text ?? "" };
    }
    if (object.summary?.verdict) {
      const { tone, headline, text } = object.summary.verdict;
      return { tone, text: [text, headline].filter(Boolean).join(" · ") };
    }
    if (this.ref.kind === "FirmwareRollout") return summarizeFirmwareRollout(object);
    if (this.ref.kind === "Device") {
      const { tone, text, amount } = summarizeDevice(object, this.state);
      return { tone, text: `${amount} · ${text}` };
    }
    const pod = applyNodeState(podRecord(object), this.state.nodes.get(object.spec?.nodeName));
    if (pod.tone === "unknown") return { tone: "bad", text: `${pod.shown}; its node is unreachable` };
    return { tone: pod.tone, text: `${pod.shown}, ${pod.ready} ready` };
  }

  /** Update the body, keeping the user's focus, text selection and scroll position. */
  drawBody(content) {
    const { body } = this;
    const isAtEnd = body.scrollTop + body.clientHeight >= body.scrollHeight - 1;
    const isSelecting = !getSelection().isCollapsed && body.contains(getSelection().anchorNode);
    const focused = body.contains(document.activeElement) ? document.activeElement : null;
    patchChildren(body, content);
    if (focused && (!focused.isConnected || focused.disabled)) {
      const successor = [...body.querySelectorAll("a")].find((link) => link.isEqualNode(focused));
      (successor ?? body).focus({ preventScroll: true });
    }
    if (this.tab === "logs" && isAtEnd && !isSelecting) body.scrollTop = body.scrollHeight;
  }
}
