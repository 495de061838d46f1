// Summaries of a node's state and usage, shared by the cards, the tiles, the map and the detail view.

/** @import { NodeRecord, PodRecord } from "./objects.js" */
import { RESOURCES, formatAmount } from "./quantities.js";

/** @typedef {{state: "bad" | "degraded" | "good", text: string, failing: number, isStranding: boolean}} Health */

/** @type {Record<string, string>} */
const READY = { True: "Ready", False: "Not ready", Unknown: "Unreachable" };
// A test keeps these names equal to the faults that silence a node, in fault_kinds.py.
const OUTAGES = new Map([["stopped", "Powered off"], ["partitioned", "Disconnected"], ["flapping", "Flapping"]]);

/**
 * @param {number} count
 * @param {string} noun
 */
export function pluralize(count, noun) {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

/**
 * The state of a node that is not ready is "bad". `failing` counts pods, and `isStranding` says that some are cut off.
 * @param {NodeRecord} node
 * @param {PodRecord[]} pods
 * @returns {Health}
 */
export function nodeHealth(node, pods) {
  const ready = node.ready === "True";
  const problems = [];
  const failing = pods.filter((pod) => pod.tone === "bad").length;
  const [faultKind] = node.fault.split(":");
  const outage = OUTAGES.get(faultKind);
  if (node.fault) problems.push(outage?.toLowerCase() ?? node.fault);
  if (ready && !outage && node.forecast?.late) problems.push("heartbeat late");
  if (node.deleting) problems.push("being deleted");
  if (node.cordoned) problems.push("cordoned");
  if (node.firmware?.state) problems.push(describeUpdate(node.firmware));
  if (ready) {
    problems.push(...abnormalConditions(node).map(({ type }) => type).filter((type) => type !== "FirmwareUpdate"));
    if (failing) problems.push(`${pluralize(failing, "pod")} failing`);
  }
  // The Ready condition stays True until the node controller notices the missing heartbeats.
  const undetected = ready && outage && faultKind !== "flapping";
  const words = undetected
    ? [outage, "not yet detected", ...problems.slice(1)]
    : [READY[node.ready] ?? node.ready, ...problems];
  const readyState = problems.length ? "degraded" : "good";
  const isStranding = Boolean(!ready || undetected) && pods.some((pod) => pod.tone !== "done");
  return { state: ready ? readyState : "bad", text: words.join(", "), failing, isStranding };
}

/**
 * Describe a firmware update that is under way or has gone wrong.
 * @param {Sim.Firmware} firmware
 */
export function describeUpdate({ state, step }) {
  const updating = step ? `updating firmware (${step})` : "updating firmware";
  const failed = step === "TimedOut" ? "firmware update timed out" : "firmware update failed";
  return { "": "", updating, "rolled-back": "firmware rolled back", failed }[state];
}

/**
 * Return the nodes, worst first, which is the one that is next to lose a pod.
 * @param {NodeRecord[]} nodes
 */
export function sortByHealth(nodes) {
  const ranked = nodes.map((node) => ({ node, eviction: findEvictionTime(node), rank: rankHealth(node) }));
  return ranked.toSorted((a, b) => a.eviction - b.eviction || a.rank - b.rank).map(({ node }) => node);
}

/** @param {NodeRecord} node */
function findEvictionTime({ forecast }) {
  const eviction = forecast?.deadlines?.find(({ type }) => type === "Eviction");
  return eviction ? Date.parse(eviction.time) : Number.MAX_SAFE_INTEGER;
}

/** @param {NodeRecord} node */
function rankHealth({ health, forecast, fault }) {
  return [
    health.isStranding,
    health.state === "bad",
    fault || forecast?.late, // A flapping node counts even while it is connected.
    health.failing,
    health.state === "degraded",
    true,
  ].findIndex(Boolean);
}

/**
 * Describe a node as in "esp32-s3 · control plane".
 * @param {NodeRecord} node
 */
export function describeKind(node) {
  return [node.board, node.controlPlane && "control plane"].filter(Boolean).join(" · ");
}

/** @param {NodeRecord} node */
export function abnormalConditions(node) {
  return node.conditions.filter(({ type, value, reason }) => {
    if (type === "Ready") return value !== "True";
    // The conditions that a kubelet never reports stay Unknown after its node has recovered.
    const implied = value === "Unknown" && (node.ready === "Unknown" || reason === "NodeStatusNeverUpdated");
    return value !== "False" && !implied;
  });
}

/**
 * Return the percentage that is used, and the formatted amounts, for each resource that the node has.
 * @param {NodeRecord} node
 */
export function nodeUsage(node) {
  const amounts = node.free;
  if (!amounts) return []; // Some of its pods are unknown.
  return RESOURCES.flatMap((resource, index) => {
    const title = node.reportsFree ? resource.title : resource.ordinary;
    const capacity = node.capacity[index];
    if (!title || !capacity) return [];
    const free = amounts[index];
    const percent = Math.min(100, Math.max(0, Math.round((100 * (capacity - free)) / capacity)));
    /** @param {number} amount */
    const format = (amount) => formatAmount(amount, resource);
    return [{ title, percent, used: format(Math.max(0, capacity - free)), free: format(free), capacity: format(capacity) }];
  });
}

/** @param {NodeRecord} node */
export function findFullest(node) {
  return nodeUsage(node).toSorted((a, b) => b.percent - a.percent).at(0);
}
