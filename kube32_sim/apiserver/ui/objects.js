// Reduce API objects to the records that the page displays. Their `summary` is added by `features/dashboard.py`.

/** @import { Health } from "./health.js" */
import { RESOURCES, amounts } from "./quantities.js";
import { applyControls } from "./terminal.js";

/** @typedef {ReturnType<typeof nodeRecord>} NodeRecord */
/** @typedef {ReturnType<typeof podRecord>} PodRecord */
/** @typedef {ReturnType<typeof eventRecord>} EventRecord */
/** @typedef {Sim.Tone | "terminating" | "unknown"} PodTone */

export const FAULT = "sim.kube32.io/fault";

/** @param {Kube.Node} node */
export function nodeRecord(node) {
  const { metadata, spec = {}, status = {}, summary } = node;
  const conditions = (status.conditions ?? []).map(({ type, status: value, reason = "", message = "" }) => ({
    type, value, reason, message,
  }));
  const labels = metadata.labels ?? {};
  const ready = conditions.find((entry) => entry.type === "Ready")?.value ?? "Unknown";
  return {
    name: metadata.name,
    revision: Number(metadata.resourceVersion),
    board: labels["kube32.io/board"] ?? labels["node.kubernetes.io/instance-type"] ?? "",
    controlPlane: "node-role.kubernetes.io/control-plane" in labels,
    linux: labels["kubernetes.io/os"] === "linux",
    labels: formatLabels(labels),
    ready,
    unreachable: summary.isUnreachable,
    deleting: Boolean(metadata.deletionTimestamp),
    conditions,
    taints: (spec.taints ?? []).map(({ key, value = "", effect }) => `${key}${value && "="}${value}:${effect}`),
    cordoned: Boolean(spec.unschedulable),
    fault: metadata.annotations?.[FAULT] ?? "",
    columns: [summary.columns.Status, summary.columns.Roles],
    capacity: amounts(summary.capacity),
    reported: amounts(summary.reported),
    reportsFree: summary.isBoard,
    constant: summary.constant,
    simulated: summary.isSimulated,
    reportedFirmware: summary.firmware,
    // `State` derives the rest from the node's pods, its forecast and the firmware rollouts.
    firmware: summary.firmware,
    forecast: /** @type {Sim.Forecast | undefined} */ (undefined),
    scripted: false,
    free: /** @type {number[] | null} */ (null),
    health: /** @type {Health} */ ({ state: "good", text: "", failing: 0, isStranding: false }),
  };
}

/** @param {Kube.Strings} labels */
export function formatLabels(labels = {}) {
  return Object.entries(labels).map(([key, value]) => `${key}=${value}`);
}

/** @param {Kube.Pod} pod */
export function podRecord(pod) {
  const { metadata, spec = {}, status = {}, summary } = pod;
  const phase = status.phase ?? "Pending";
  const statuses = [...(status.containerStatuses ?? []), ...(status.initContainerStatuses ?? [])];
  const finished = phase === "Succeeded" || phase === "Failed";
  const scheduled = (status.conditions ?? []).find((entry) => entry.type === "PodScheduled");
  const reported = { shown: summary.columns.Status || phase, tone: chooseTone(pod, phase) };
  const unscheduled = !spec.nodeName && !finished;
  const waits = statuses.some((entry) => entry.state?.waiting);
  const unsettled = summary.isUnsettled;
  const starting = !unscheduled && unsettled && reported.tone === "waiting";
  return {
    kind: /** @type {const} */ ("Pod"),
    key: `${metadata.namespace}/${metadata.name}`,
    name: metadata.name,
    namespace: metadata.namespace,
    revision: Number(metadata.resourceVersion),
    created: metadata.creationTimestamp,
    node: spec.nodeName ?? "",
    labels: formatLabels(metadata.labels),
    ownerReferences: metadata.ownerReferences,
    claims: (spec.volumes ?? []).flatMap((volume) => volume.persistentVolumeClaim?.claimName ?? []),
    containers: [spec.containers, spec.initContainers, spec.ephemeralContainers].flatMap((list) => list ?? []).map(({ name }) => name),
    reported,
    ...reported, // until `applyNodeState` corrects them
    phase,
    ready: summary.columns.Ready,
    logContainer: summary.logContainer,
    finished,
    superseded: false, // `State` learns this from the pod's workload.
    waits,
    unsettled,
    unscheduled,
    pending: unscheduled || starting,
    unschedulable: scheduled?.reason === "Unschedulable",
    message: starting ? `${reported.shown} on node ${spec.nodeName}` : waitingText(spec, scheduled, status),
    request: amounts(summary.requests),
    boardRequest: amounts(summary.boardRequests),
  };
}

/**
 * Update a pod record's `shown` and `tone`, and return it. Nothing updates the status of a pod on an unreachable node,
 * and a failure that the pod's workload has made up for is no alarm.
 * @param {PodRecord} pod
 * @param {NodeRecord | undefined} node
 * @returns {PodRecord}
 */
export function applyNodeState(pod, node) {
  const { shown, tone } = pod.reported;
  if (pod.superseded && tone === "bad") return Object.assign(pod, { shown, tone: "done" });
  const stale = node?.unreachable && !pod.finished && tone !== "terminating";
  return Object.assign(pod, stale ? { shown: `Last reported ${shown}`, tone: "unknown" } : pod.reported);
}

/**
 * @param {Kube.Pod} pod
 * @param {string} phase
 * @returns {PodTone}
 */
function chooseTone({ metadata, status = {}, summary }, phase) {
  if (metadata.deletionTimestamp) return "terminating";
  if (phase === "Succeeded") return "done";
  if (phase === "Failed" || summary.isFailing) return "bad";
  const [ready, total] = summary.columns.Ready.split("/");
  // The node controller and readiness gates can make a pod unready although its containers are ready.
  const unready = (status.conditions ?? []).some((entry) => entry.type === "Ready" && entry.status === "False");
  return phase === "Running" && ready === total && !unready ? "good" : "waiting";
}

/**
 * @param {Kube.PodSpec} spec
 * @param {Kube.Condition | undefined} scheduled
 * @param {Kube.PodStatus} status
 */
function waitingText(spec, scheduled, status) {
  if (spec.schedulingGates?.length && scheduled?.reason !== "Unschedulable") {
    return `Blocked by scheduling gates: ${spec.schedulingGates.map((gate) => gate.name).join(", ")}`;
  }
  const scheduler = spec.schedulerName ?? "default-scheduler";
  // kube-scheduler appends an internal error to the message of a pod that fails before any node is tried.
  if (scheduled?.message) return scheduled.message.replace(/\. not found$/, ".");
  if (status.message) return status.message;
  return scheduler === "default-scheduler" ? "Waiting to be scheduled" : `Waiting for scheduler ${scheduler}`;
}

/** @param {Kube.Event} event */
export function eventRecord(event) {
  const { apiVersion, kind = "", namespace = "", name = "" } = event.involvedObject ?? {};
  const warning = event.type === "Warning";
  const count = event.series?.count ?? event.count ?? 1;
  const last = event.series?.lastObservedTime ?? event.lastTimestamp;
  return {
    uid: event.metadata.uid,
    time: last ?? event.eventTime ?? event.firstTimestamp ?? event.metadata.creationTimestamp,
    warning,
    title: (warning ? "Warning: " : "") + (event.reason ?? ""),
    about: { apiVersion, kind, namespace, name },
    message: applyControls(event.message ?? "") + (count > 1 ? ` (${count} times)` : ""),
    revision: Number(event.metadata.resourceVersion),
  };
}

/**
 * Return what a node reports as free, minus the pods that hold resources, or are about to, and are not in that report.
 * @param {NodeRecord} node
 * @param {PodRecord[]} pods
 */
export function freeResources(node, pods) {
  let free = node.reported;
  for (const pod of pods) {
    // A board holds nothing for a container that waits, even between restarts.
    if (pod.finished || (node.reportsFree && pod.waits)) continue;
    const request = node.reportsFree ? unreportedRequest(node, pod) : pod.request;
    const rest = free.map((amount, index) => amount - request[index]);
    const willBeRefused = node.reportsFree && rest.some((amount) => amount < 0);
    if (!willBeRefused) free = rest;
  }
  return free;
}

/**
 * Return a pod's requests, with 0 for each resource whose amount its board has already subtracted.
 * @param {NodeRecord} node
 * @param {PodRecord} pod
 */
function unreportedRequest(node, pod) {
  const isReported = !pod.unsettled && pod.revision <= node.revision;
  return pod.boardRequest.map((amount, index) => (isReported && !node.constant.includes(RESOURCES[index].name) ? 0 : amount));
}
