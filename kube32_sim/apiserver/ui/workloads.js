// The list of workloads and their rollout progress.

import { ApiError } from "./api.js";
import { $, h, setText, set, sync } from "./dom.js";
import { KINDS, compareNames, displayName, formatRef } from "./kinds.js";
import { objectLink } from "./location.js";
import { Poller } from "./poller.js";
import { rolloutProgress } from "./rollouts.js";
import { RovingFocus } from "./roving.js";
import { createMeter, drawMeter } from "./widgets.js";

const WORKLOAD_KINDS = ["Deployment", "StatefulSet", "DaemonSet", "Job"];
const TONE_ORDER = ["bad", "waiting", "good", "done"];
const POLL_INTERVAL_MS = 5000; // a change to a pod triggers an earlier poll
const MAX_LOADED = 500; // per kind
const MAX_SHOWN = 6;

export class Workloads {
  constructor(state, api) {
    this.state = state;
    this.api = api;
    this.records = [];
    this.expanded = false;
    this.focus = new RovingFocus($("workloads"));
    this.poller = new Poller((signal) => this.load(signal), POLL_INTERVAL_MS);
    $("more-workloads").addEventListener("click", () => {
      this.expanded = !this.expanded;
      this.draw();
    });
  }

  async load(signal) {
    const records = [];
    const forbidden = [];
    const notes = [];
    const unreachable = this.state.countUnreachablePods();
    for (const kind of WORKLOAD_KINDS) {
      const { api, plural } = KINDS.get(kind);
      try {
        const list = await this.api.request("GET", `${api}/${plural}`, { query: { limit: MAX_LOADED }, signal });
        records.push(...list.items.map((item) => workloadRecord(kind, item, unreachable)));
        if (list.metadata.continue) notes.push(`Only the first ${MAX_LOADED} ${plural} are listed.`);
      } catch (error) {
        if (error instanceof ApiError && [401, 403].includes(error.code)) forbidden.push(plural);
        else if (error.code !== 404) return; // Keep the last list. The watches report connection errors.
      }
    }
    if (forbidden.length) notes.push(`Access denied: ${forbidden.join(", ")}.`);
    const rank = (record) => TONE_ORDER.indexOf(record.progress.tone);
    this.records = records.sort((a, b) => rank(a) - rank(b) || compareNames(a.key, b.key));
    setText($("workloads-count"), forbidden.length ? "" : String(records.length));
    setText($("workloads-note"), notes.join(" ") || (records.length ? "" : "No Deployments, StatefulSets, DaemonSets or Jobs."));
    this.draw();
  }

  draw() {
    const shown = this.expanded ? this.records : this.records.slice(0, MAX_SHOWN);
    const byKey = new Map(shown.map((record) => [record.key, record]));
    sync($("workloads"), [...byKey.keys()], (key) => createItem(byKey.get(key)), (item, key) => drawItem(item, byKey.get(key)));
    this.focus.refresh();
    $("more-workloads").hidden = this.records.length <= MAX_SHOWN;
    setText($("more-workloads"), this.expanded ? "Show fewer" : `Show ${this.records.length - shown.length} more`);
  }
}

function workloadRecord(kind, workload, unreachable) {
  const ref = { kind, namespace: workload.metadata.namespace, name: workload.metadata.name };
  const key = formatRef(ref);
  return { ...ref, key, progress: rolloutProgress(kind, workload, unreachable.get(key)) };
}

function createItem(record) {
  const name = displayName(record);
  return h("li", { class: "workload" },
    objectLink(record, { tabindex: "-1" }, name),
    h("span", { class: "amount" }),
    createMeter(`Progress of ${record.kind} ${name}`, "progressbar"),
    h("p"));
}

function drawItem(item, { kind, progress }) {
  const [, amount, meter, message] = item.children;
  set(item, "data-tone", progress.tone);
  setText(amount, `${progress.done}/${progress.total}`);
  drawMeter(meter, progress.total ? Math.round((100 * progress.done) / progress.total) : 0, `${progress.done} of ${progress.total}`);
  setText(message, `${kind} · ${progress.text}`);
}
