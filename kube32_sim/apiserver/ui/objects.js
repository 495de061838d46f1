// Reduce API objects to the records that the page displays.

import { RELEASE_DEFAULT_MEMORY, RESOURCES, amounts, boardRequests, podRequests } from "./quantities.js";

export const FAULT = "sim.kube32.io/fault";
const MEMORY_FREE = "kube32.io/memory-free";
// A container that waits for any other reason needs attention. Keep in sync with `features/why/diagnosis.py`.
const ORDINARY_WAITS = new Set(["ContainerCreating", "PodInitializing"]);

export function nodeRecord(node) {
  const { metadata, spec = {}, status = {} } = node;
  const conditions = (status.conditions ?? []).map(({ type, status: value, reason = "", message = "" }) => ({
    type, value, reason, message,
  }));
  const labels = metadata.labels ?? {};
  const ready = conditions.find((entry) => entry.type === "Ready")?.value ?? "Unknown";
  const fault = metadata.annotations?.[FAULT] ?? "";
  const memoryFree = metadata.annotations?.[MEMORY_FREE];
  const allocatable = status.allocatable ?? status.capacity;
  return {
    name: metadata.name,
    revision: Number(metadata.resourceVersion),
    board: labels["kube32.io/board"] ?? labels["node.kubernetes.io/instance-type"] ?? "",
    controlPlane: "node-role.kubernetes.io/control-plane" in labels,
    linux: labels["kubernetes.io/os"] === "linux",
    words: Object.entries(labels).map(([key, value]) => `${key}=${value}`).join(" "),
    ready,
    // A node that has just lost its power or its network stays Ready until the node controller notices.
    unreachable: ready === "Unknown" || ["stopped", "partitioned"].includes(fault.split(":")[0]),
    conditions,
    taints: (spec.taints ?? []).map(({ key, value = "", effect }) => `${key}${value && "="}${value}:${effect}`),
    cordoned: Boolean(spec.unschedulable),
    fault,
    capacity: amounts(status.capacity, status.allocatable),
    reported: amounts(memoryFree === undefined ? allocatable : { ...allocatable, memory: memoryFree }),
    reportsFree: reportsFree(labels, status),
    constantMemory: memoryFree !== undefined,
  };
}

/** Return whether the node is a kube32 board. Keep in sync with `apis/core/node_state.py`. */
function reportsFree(labels, status) {
  if ("kube32.io/board" in labels || labels["kubernetes.io/arch"] === "xtensa") return true;
  const resources = Object.keys({ ...status.allocatable, ...status.capacity });
  const hardware = resources.some((name) => /^(esp32|esp|hardware\.kube32)\.io\//.test(name));
  const [memory] = amounts(status.capacity, status.allocatable);
  return labels["kubernetes.io/os"] !== "linux" && (hardware || (memory >= 16 << 10 && memory < 33 << 20));
}

export function podRecord(pod) {
  const { metadata, spec = {}, status = {} } = pod;
  const phase = status.phase ?? "Pending";
  const statuses = [...(status.containerStatuses ?? []), ...(status.initContainerStatuses ?? [])];
  const containers = spec.containers?.length ?? 0;
  const ready = (status.containerStatuses ?? []).filter((entry) => entry.ready).length;
  const finished = phase === "Succeeded" || phase === "Failed";
  const scheduled = (status.conditions ?? []).find((entry) => entry.type === "PodScheduled");
  const reported = { shown: statusText(metadata, status, phase), tone: tone(metadata, status, phase, ready === containers) };
  const unscheduled = !spec.nodeName && !finished;
  const waits = statuses.some((entry) => entry.state?.waiting);
  const unsettled = phase === "Pending" || waits;
  const starting = !unscheduled && unsettled && reported.tone === "waiting";
  return {
    kind: "Pod",
    key: `${metadata.namespace}/${metadata.name}`,
    name: metadata.name,
    namespace: metadata.namespace,
    revision: Number(metadata.resourceVersion),
    created: metadata.creationTimestamp,
    node: spec.nodeName ?? "",
    owner: workloadOf(metadata),
    containers: [spec.containers, spec.initContainers, spec.ephemeralContainers].flatMap((list) => list ?? []).map(({ name }) => name),
    reported,
    ...reported, // until `applyNodeState` corrects them
    ready: `${ready}/${containers}`,
    finished,
    waits,
    unsettled,
    unscheduled,
    pending: unscheduled || starting,
    unschedulable: scheduled?.reason === "Unschedulable",
    message: starting ? `${reported.shown} on node ${spec.nodeName}` : waitingText(spec, scheduled, status),
    request: podRequests(spec),
    boardRequest: boardRequests(spec),
    releaseRequest: boardRequests(spec, RELEASE_DEFAULT_MEMORY),
  };
}

/** Update a pod record's `shown` and `tone`, and return it. Nothing updates the status of a pod on an unreachable node. */
export function applyNodeState(pod, node) {
  const { shown, tone } = pod.reported;
  const stale = node?.unreachable && !pod.finished && tone !== "terminating";
  return Object.assign(pod, stale ? { shown: `Last reported ${shown}`, tone: "unknown" } : pod.reported);
}

/** Return a reference to a pod's controller, or null. A Deployment stands in for its ReplicaSet. */
function workloadOf({ namespace, labels = {}, ownerReferences = [] }) {
  const owner = ownerReferences.find((reference) => reference.controller);
  if (!owner) return null;
  const suffix = `-${labels["pod-template-hash"]}`;
  if (owner.kind === "ReplicaSet" && owner.name.endsWith(suffix)) {
    return { kind: "Deployment", namespace, name: owner.name.slice(0, -suffix.length) };
  }
  return { kind: owner.kind, namespace, name: owner.name };
}

/** Return a short status, similar to kubectl's STATUS column. */
function statusText(metadata, status, phase) {
  if (metadata.deletionTimestamp) return "Terminating";
  if (status.reason) return status.reason;
  const failingInit = (status.initContainerStatuses ?? []).find(isFailing);
  if (failingInit) return `Init:${(failingInit.state.waiting ?? failingInit.state.terminated).reason ?? "Error"}`;
  for (const { state = {} } of status.containerStatuses ?? []) {
    if (state.waiting?.reason) return state.waiting.reason;
    if (state.terminated) return state.terminated.reason ?? `Exit ${state.terminated.exitCode}`;
  }
  return phase;
}

function tone(metadata, status, phase, allReady) {
  if (metadata.deletionTimestamp) return "terminating";
  if (phase === "Succeeded") return "done";
  const statuses = [...(status.containerStatuses ?? []), ...(status.initContainerStatuses ?? [])];
  if (phase === "Failed" || statuses.some(isFailing)) return "bad";
  // The node controller and readiness gates can make a pod unready although its containers are ready.
  const unready = (status.conditions ?? []).some((entry) => entry.type === "Ready" && entry.status === "False");
  return phase === "Running" && allReady && !unready ? "good" : "waiting";
}

function isFailing({ state = {} }) {
  const reason = state.waiting?.reason;
  return reason ? !ORDINARY_WAITS.has(reason) : Boolean(state.terminated?.exitCode);
}

function waitingText(spec, scheduled, status) {
  if (spec.schedulingGates?.length && scheduled?.reason !== "Unschedulable") {
    return `Blocked by scheduling gates: ${spec.schedulingGates.map((gate) => gate.name).join(", ")}`;
  }
  const scheduler = spec.schedulerName ?? "default-scheduler";
  if (scheduled?.message) return scheduled.message;
  if (status.message) return status.message;
  return scheduler === "default-scheduler" ? "Waiting to be scheduled" : `Waiting for scheduler ${scheduler}`;
}

export function eventRecord(event) {
  const { kind = "", namespace = "", name = "" } = event.involvedObject ?? {};
  const warning = event.type === "Warning";
  const count = event.series?.count ?? event.count ?? 1;
  const last = event.series?.lastObservedTime ?? event.lastTimestamp;
  return {
    uid: event.metadata.uid,
    time: last ?? event.eventTime ?? event.firstTimestamp ?? event.metadata.creationTimestamp,
    warning,
    title: (warning ? "Warning: " : "") + (event.reason ?? ""),
    about: { kind, namespace, name },
    message: (event.message ?? "") + (count > 1 ? ` (${count} times)` : ""),
    revision: Number(event.metadata.resourceVersion),
  };
}

/** Return what a node reports as free, minus the pods that hold resources, or are about to, and are not in that report. */
export function freeResources(node, pods, firmware) {
  let free = node.reported;
  for (const pod of pods) {
    // A board holds nothing for a container that waits, even between restarts.
    if (pod.finished || (node.reportsFree && pod.waits)) continue;
    const request = node.reportsFree ? unreportedRequest(node, pod, firmware) : pod.request;
    const rest = free.map((amount, index) => (amount === null ? null : amount - request[index]));
    // A board ignores CPU requests.
    const willBeRefused = node.reportsFree && rest.some((amount, index) => amount < 0 && RESOURCES[index].name !== "cpu");
    if (!willBeRefused) free = rest;
  }
  return free;
}

/** Return a pod's requests, with 0 for each resource whose amount its board has already subtracted. */
function unreportedRequest(node, pod, firmware) {
  const isRelease = firmware === "0.1";
  const isReported = !pod.unsettled && pod.revision <= node.revision;
  return (isRelease ? pod.releaseRequest : pod.boardRequest).map((amount, index) => {
    const { name, bytes } = RESOURCES[index];
    // Newer firmware reports constant amounts of memory and PSRAM, and only its free memory in an annotation.
    const isConstant = node.constantMemory ? bytes && name !== "memory" : bytes && isRelease;
    return isReported && !isConstant ? 0 : amount;
  });
}
