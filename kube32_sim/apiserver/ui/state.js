// Cache of nodes, pods and events, with change notification.

import { nodeHealth } from "./health.js";
import { formatRef } from "./kinds.js";
import { freeResources, nodeRecord, podRecord, eventRecord } from "./objects.js";

const MAX_EVENTS = 200;
const NO_PODS = new Map();

/** Calls onChange(kind, name) for each visible change. The kind is "node", "waiting", "events" or "all". */
export class State {
  constructor(onChange) {
    this.onChange = onChange;
    this.nodes = new Map();
    this.pods = new Map();
    this.events = new Map();
    this.onNode = new Map(); // node name -> pod key -> pod
    this.waiting = new Map();
    this.synced = new Set(); // resources that have been listed
  }

  /** Discard all cached objects. */
  reset() {
    for (const list of [this.listNodes, this.listPods, this.listEvents]) list.call(this, []);
    this.synced.clear();
    this.onChange("all");
  }

  podsOnNode(name) {
    return this.onNode.get(name) ?? NO_PODS;
  }

  /** Count the ready pods on unreachable nodes, by the reference of their workload. kube32 leaves such pods ready. */
  countUnreachablePods() {
    const counts = new Map();
    const unreachable = [...this.nodes.values()].filter((node) => node.ready === "Unknown");
    for (const pod of unreachable.flatMap((node) => [...this.podsOnNode(node.name).values()])) {
      if (!pod.owner || pod.tone !== "good") continue;
      const key = formatRef(pod.owner);
      counts.set(key, (counts.get(key) ?? 0) + 1);
    }
    return counts;
  }

  // Nodes

  listNodes(items) {
    this.nodes = new Map(items.map((item) => [item.metadata.name, nodeRecord(item)]));
    for (const node of this.nodes.values()) this.updateDerived(node);
    this.synced.add("nodes");
    this.onChange("all");
  }

  nodeEvent(type, object) {
    const name = object.metadata.name;
    const old = this.nodes.get(name);
    if (type === "DELETED") {
      this.nodes.delete(name);
      this.onChange("all");
      return;
    }
    const node = nodeRecord(object);
    this.nodes.set(name, node);
    this.updateDerived(node);
    if (!old) this.onChange("all");
    else if (!equalIgnoringRevision(old, node)) this.onChange("node", name);
  }

  /** Update the fields of a node that depend on its pods. */
  updateDerived(node) {
    const pods = [...this.podsOnNode(node.name).values()];
    node.free = freeResources(node, pods);
    node.health = nodeHealth(node, pods);
  }

  // Pods

  listPods(items) {
    this.pods = new Map();
    this.onNode = new Map();
    this.waiting = new Map();
    for (const item of items) this.add(podRecord(item));
    for (const node of this.nodes.values()) this.updateDerived(node);
    this.synced.add("pods");
    this.onChange("all");
  }

  podEvent(type, object) {
    const pod = podRecord(object);
    const old = this.pods.get(pod.key);
    if (old) this.remove(old);
    if (type !== "DELETED") this.add(pod);
    for (const name of new Set([old?.node, pod.node])) {
      const node = name && this.nodes.get(name);
      if (!node) continue;
      this.updateDerived(node);
      this.onChange("node", name);
    }
    if (old?.unscheduled || pod.unscheduled) this.onChange("waiting");
  }

  add(pod) {
    this.pods.set(pod.key, pod);
    if (pod.unscheduled) this.waiting.set(pod.key, pod);
    if (!pod.node) return;
    if (!this.onNode.has(pod.node)) this.onNode.set(pod.node, new Map());
    this.onNode.get(pod.node).set(pod.key, pod);
  }

  remove(pod) {
    this.pods.delete(pod.key);
    this.waiting.delete(pod.key);
    this.onNode.get(pod.node)?.delete(pod.key);
  }

  // Events: only the newest are retained, in order of arrival.

  listEvents(items) {
    const records = items.map(eventRecord).sort((a, b) => a.revision - b.revision);
    this.events = new Map(records.slice(-MAX_EVENTS).map((record) => [record.uid, record]));
    this.synced.add("events");
    this.onChange("events");
  }

  eventEvent(type, object) {
    const record = eventRecord(object);
    if (type === "DELETED" && !this.events.has(record.uid)) return;
    this.events.delete(record.uid);
    if (type !== "DELETED") this.events.set(record.uid, record);
    if (this.events.size > MAX_EVENTS) this.events.delete(this.events.keys().next().value);
    this.onChange("events");
  }
}

/** Compare node records without their revisions, so that heartbeats cause no redraw. */
function equalIgnoringRevision(a, b) {
  return JSON.stringify({ ...a, revision: 0 }) === JSON.stringify({ ...b, revision: 0 });
}
