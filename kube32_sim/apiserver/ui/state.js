// Cache of nodes, pods and events, with change notification.

import { nodeHealth } from "./health.js";
import { applyNodeState, freeResources, nodeRecord, podRecord, eventRecord } from "./objects.js";

const MAX_EVENTS = 200;
const NO_PODS = new Map();

/** Calls onChange(kind, name) for each visible change. The kind is "node", "forecast", "waiting", "events" or "all". */
export class State {
  constructor(onChange) {
    this.onChange = onChange;
    this.nodes = new Map();
    this.pods = new Map();
    this.events = new Map();
    this.forecasts = new Map(); // node name -> the status of its NodeForecast
    this.onNode = new Map(); // node name -> pod key -> pod
    this.waiting = new Map();
    this.synced = new Set(); // resources that have been listed
    this.denied = new Set(); // resources that the user may not list
    this.namespace = ""; // to which the pods are limited
  }

  /** Record the outcome of a list, whose `items` are null if the user may not list them. Return the items to keep. */
  noteList(plural, items) {
    (items ? this.synced : this.denied).add(plural);
    (items ? this.denied : this.synced).delete(plural);
    return items ?? [];
  }

  /** Return whether the cache has all pods of a namespace, or of the cluster if `namespace` is empty. */
  hasPodsOf(namespace) {
    return this.synced.has("pods") && [namespace, ""].includes(this.namespace);
  }

  podsOnNode(name) {
    return this.onNode.get(name) ?? NO_PODS;
  }

  // Nodes

  listNodes(items) {
    this.nodes = new Map(this.noteList("nodes", items).map((item) => [item.metadata.name, nodeRecord(item)]));
    for (const node of this.nodes.values()) this.updateDerived(node);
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

  listForecasts(items) {
    const before = this.forecasts;
    this.forecasts = new Map(items.map((item) => [item.metadata.name, item.status]));
    for (const name of new Set([...before.keys(), ...this.forecasts.keys()])) {
      if (!this.nodes.has(name) || JSON.stringify(before.get(name)) === JSON.stringify(this.forecasts.get(name))) continue;
      this.updateDerived(this.nodes.get(name));
      this.onChange("forecast", name);
    }
  }

  /** Update the fields of a node that depend on its pods or its forecast, and those of its pods that depend on it. */
  updateDerived(node) {
    const pods = [...this.podsOnNode(node.name).values()].map((pod) => applyNodeState(pod, node));
    node.forecast = this.forecasts.get(node.name);
    // A Node that was only applied from a file has no kubelet at all.
    node.scripted = Boolean(node.forecast?.external && node.forecast.renewTime);
    node.free = this.hasPodsOf("") ? freeResources(node, pods) : null;
    node.health = nodeHealth(node, pods);
  }

  // Pods

  listPods(items, namespace = "") {
    this.namespace = namespace;
    this.pods = new Map();
    this.onNode = new Map();
    this.waiting = new Map();
    for (const item of this.noteList("pods", items)) this.add(podRecord(item));
    for (const node of this.nodes.values()) this.updateDerived(node);
    this.onChange("all");
  }

  podEvent(type, object) {
    const pod = podRecord(object);
    const old = this.pods.get(pod.key);
    if (old) this.remove(old);
    // A board's report counts the pods that started before it. A later edit must not make one look new, and count twice.
    if (old && !old.unsettled) pod.revision = old.revision;
    if (type !== "DELETED") this.add(pod);
    for (const name of new Set([old?.node, pod.node])) {
      const node = name && this.nodes.get(name);
      if (!node) continue;
      this.updateDerived(node);
      this.onChange("node", name);
    }
    if (old?.pending || pod.pending || !this.nodes.has(pod.node)) this.onChange("waiting");
  }

  add(pod) {
    this.pods.set(pod.key, pod);
    if (pod.pending) this.waiting.set(pod.key, pod);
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
    const records = this.noteList("events", items).map(eventRecord).sort((a, b) => a.revision - b.revision);
    this.events = new Map(records.slice(-MAX_EVENTS).map((record) => [record.uid, record]));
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
