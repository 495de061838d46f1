// Cache of nodes, pods and events, with change notification.

/** @import { EventRecord, NodeRecord, PodRecord } from "./objects.js" */
import { nodeHealth } from "./health.js";
import { applyNodeState, freeResources, nodeRecord, podRecord, eventRecord } from "./objects.js";

/** @typedef {"node" | "forecast" | "waiting" | "events" | "all"} Change */

const MAX_EVENTS = 200;
/** @type {Map<string, PodRecord>} */
const NO_PODS = new Map();

export class State {
  /**
   * @param {(kind: Change, name?: string) => void} onChange Called for each visible change.
   * @param {string} namespace The one to which the pods and Events are limited.
   */
  constructor(onChange, namespace = "") {
    this.onChange = onChange;
    this.namespace = namespace;
    /** @type {Map<string, NodeRecord>} */
    this.nodes = new Map();
    /** @type {Map<string, PodRecord>} */
    this.pods = new Map();
    /** @type {Map<string, EventRecord>} */
    this.events = new Map();
    /** @type {Map<string, Sim.Forecast>} By node name. */
    this.forecasts = new Map();
    /** @type {Set<string>} The names of the nodes at which a firmware rollout has failed. */
    this.givenUp = new Set();
    /** @type {Map<string, Set<string>>} The keys of the failed pods that their workloads have made up for, by the workload's kind. */
    this.superseded = new Map();
    /** @type {Map<string, Map<string, PodRecord>>} By node name, and then by pod key. */
    this.onNode = new Map();
    /** @type {Map<string, PodRecord>} */
    this.waiting = new Map();
    /** @type {Set<string>} The resources that have been listed. */
    this.synced = new Set();
    /** @type {Set<string>} The resources that the user may not list. */
    this.denied = new Set();
  }

  /**
   * Record the outcome of a list, whose `items` are null if the user may not list them. Return the items to keep.
   * @template Item
   * @param {string} plural
   * @param {Item[] | null} items
   */
  noteList(plural, items) {
    (items ? this.synced : this.denied).add(plural);
    (items ? this.denied : this.synced).delete(plural);
    return items ?? [];
  }

  /**
   * Return whether the cache has all pods of a namespace, or of the cluster if `namespace` is empty.
   * @param {string} namespace
   */
  hasPodsOf(namespace) {
    return this.synced.has("pods") && [namespace, ""].includes(this.namespace);
  }

  /** @param {string} name */
  podsOnNode(name) {
    return this.onNode.get(name) ?? NO_PODS;
  }

  /** @param {string} name */
  countActivePods(name) {
    return [...this.podsOnNode(name).values()].filter((pod) => !pod.finished).length;
  }

  // Nodes

  /** @param {Kube.Node[] | null} items */
  listNodes(items) {
    this.nodes = new Map(this.noteList("nodes", items).map((item) => [item.metadata.name, nodeRecord(item)]));
    for (const node of this.nodes.values()) this.updateDerived(node);
    this.onChange("all");
  }

  /**
   * @param {string} type
   * @param {Kube.Node} object
   */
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

  /** @param {Sim.NodeForecast[]} items */
  listForecasts(items) {
    const before = this.forecasts;
    this.forecasts = new Map(items.map((item) => [item.metadata.name, item.status]));
    for (const name of new Set([...before.keys(), ...this.forecasts.keys()])) {
      const node = this.nodes.get(name);
      if (!node || JSON.stringify(before.get(name)) === JSON.stringify(this.forecasts.get(name))) continue;
      this.updateDerived(node);
      this.onChange("forecast", name);
    }
  }

  /** @param {Kube.FirmwareRollout[]} rollouts */
  listRollouts(rollouts) {
    /** @param {string} phase */
    const listNodes = (phase) => new Set(rollouts.flatMap(({ status }) => (status?.phase === phase && status.node) || []));
    const before = this.givenUp;
    this.givenUp = listNodes("Failed").difference(listNodes("Progressing"));
    this.updateNodes(before.symmetricDifference(this.givenUp));
  }

  /**
   * @param {Kube.Workload[]} workloads
   * @param {string} kind
   */
  listWorkloads(workloads, kind) {
    const before = this.superseded.get(kind) ?? new Set();
    const keys = new Set(workloads.flatMap(({ metadata, summary }) => summary.verdict.superseded.map((name) => `${metadata.namespace}/${name}`)));
    this.superseded.set(kind, keys);
    this.updateNodes(new Set([...before.symmetricDifference(keys)].map((key) => this.pods.get(key)?.node ?? "")));
  }

  /** @param {Iterable<string>} names */
  updateNodes(names) {
    for (const name of names) {
      const node = this.nodes.get(name);
      if (!node) continue;
      this.updateDerived(node);
      this.onChange("node", name);
    }
  }

  /**
   * Update the fields of a node that depend on its pods, its forecast or a rollout, and those of its pods that depend on it.
   * @param {NodeRecord} node
   */
  updateDerived(node) {
    const pods = [...this.podsOnNode(node.name).values()];
    for (const pod of pods) {
      pod.superseded = pod.finished && [...this.superseded.values()].some((keys) => keys.has(pod.key));
      applyNodeState(pod, node);
    }
    node.forecast = this.forecasts.get(node.name);
    // A Node that was only applied from a file has no kubelet at all.
    node.scripted = Boolean(node.forecast?.external && node.forecast.renewTime);
    // A board that never answered cannot report its own failure.
    const firmware = node.reportedFirmware;
    const isSilent = firmware?.state === "updating" && (node.unreachable || firmware.step === "Pending");
    node.firmware = isSilent && this.givenUp.has(node.name) ? { ...firmware, state: "failed", step: "TimedOut", message: null } : firmware;
    node.free = this.hasPodsOf("") ? freeResources(node, pods) : null;
    node.health = nodeHealth(node, pods);
  }

  // Pods

  /** @param {Kube.Pod[] | null} items */
  listPods(items) {
    this.pods = new Map();
    this.onNode = new Map();
    this.waiting = new Map();
    for (const item of this.noteList("pods", items)) this.add(podRecord(item));
    for (const node of this.nodes.values()) this.updateDerived(node);
    this.onChange("all");
  }

  /**
   * @param {string} type
   * @param {Kube.Pod} object
   */
  podEvent(type, object) {
    const pod = podRecord(object);
    const old = this.pods.get(pod.key);
    if (old) this.remove(old);
    // A board's report counts the pods that started before it. A later edit must not make one look new, and count twice.
    if (old && !old.unsettled) pod.revision = old.revision;
    if (type !== "DELETED") this.add(pod);
    this.updateNodes(new Set([old?.node ?? "", pod.node]));
    if (old?.pending || pod.pending || !this.nodes.has(pod.node)) this.onChange("waiting");
  }

  /** @param {PodRecord} pod */
  add(pod) {
    this.pods.set(pod.key, pod);
    if (pod.pending) this.waiting.set(pod.key, pod);
    if (!pod.node) return;
    if (!this.onNode.has(pod.node)) this.onNode.set(pod.node, new Map());
    this.onNode.get(pod.node)?.set(pod.key, pod);
  }

  /** @param {PodRecord} pod */
  remove(pod) {
    this.pods.delete(pod.key);
    this.waiting.delete(pod.key);
    this.onNode.get(pod.node)?.delete(pod.key);
  }

  // Events: only the newest are retained, in order of arrival.

  /** @param {Kube.Event[] | null} items */
  listEvents(items) {
    const records = this.noteList("events", items).map(eventRecord).toSorted((a, b) => a.revision - b.revision);
    this.events = new Map(records.slice(-MAX_EVENTS).map((record) => [record.uid, record]));
    this.onChange("events");
  }

  /**
   * @param {string} type
   * @param {Kube.Event} object
   */
  eventEvent(type, object) {
    const record = eventRecord(object);
    if (type === "DELETED" && !this.events.has(record.uid)) return;
    this.events.delete(record.uid);
    if (type !== "DELETED") this.events.set(record.uid, record);
    const [oldest] = this.events.keys();
    if (this.events.size > MAX_EVENTS) this.events.delete(oldest);
    this.onChange("events");
  }
}

/**
 * Compare node records without their revisions, so that heartbeats cause no redraw.
 * @param {NodeRecord} a
 * @param {NodeRecord} b
 */
function equalIgnoringRevision(a, b) {
  return JSON.stringify({ ...a, revision: 0 }) === JSON.stringify({ ...b, revision: 0 });
}
