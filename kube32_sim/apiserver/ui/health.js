// Summaries of a node's state and usage, shared by the cards, the tiles, the map and the detail view.

import { RESOURCES, formatAmount } from "./quantities.js";

const READY = { True: "Ready", False: "Not ready", Unknown: "Unreachable" };
// A test keeps these names equal to the faults that silence a node, in fault_kinds.py.
const OUTAGES = new Map([["stopped", "Powered off"], ["partitioned", "Disconnected"], ["flapping", "Flapping"]]);

export function pluralize(count, noun) {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

/** Return {state, text, failing}. The state is "bad" (not ready), "degraded" or "good", and `failing` counts pods. */
export function nodeHealth(node, pods) {
  const ready = node.ready === "True";
  const problems = [];
  const failing = [...pods].filter((pod) => pod.tone === "bad").length;
  const [faultKind] = node.fault.split(":");
  const outage = OUTAGES.get(faultKind);
  if (node.fault) problems.push(outage?.toLowerCase() ?? node.fault);
  if (ready && !outage && node.forecast?.late) problems.push("heartbeat late");
  if (node.deleting) problems.push("being deleted");
  if (node.cordoned) problems.push("cordoned");
  if (ready) {
    const describe = ({ type, reason }) => (type === "FirmwareUpdate" ? `updating firmware (${reason})` : type);
    problems.push(...abnormalConditions(node).map(describe));
    if (failing) problems.push(`${pluralize(failing, "pod")} failing`);
  }
  // The Ready condition stays True until the node controller notices the missing heartbeats.
  const undetected = ready && outage && faultKind !== "flapping";
  const words = undetected
    ? [outage, "not yet detected", ...problems.slice(1)]
    : [READY[node.ready] ?? node.ready, ...problems];
  const readyState = problems.length ? "degraded" : "good";
  return { state: ready ? readyState : "bad", text: words.join(", "), failing };
}

/** Return the names of nodes, worst first. */
export function sortByHealth(names, nodes) {
  const rank = ({ health, forecast, fault }) => [
    health.state === "bad" && forecast?.deadlines?.length, // It is about to lose its pods.
    health.state === "bad",
    fault || forecast?.late, // A flapping node counts even while it is connected.
    health.failing,
    health.state === "degraded",
    true,
  ].findIndex(Boolean);
  const ranks = new Map(names.map((name) => [name, rank(nodes.get(name))]));
  return names.toSorted((a, b) => ranks.get(a) - ranks.get(b));
}

/** Describe a node as in "esp32-s3 · control plane". */
export function describeKind(node) {
  return [node.board, node.controlPlane && "control plane"].filter(Boolean).join(" · ");
}

export function abnormalConditions(node) {
  return node.conditions.filter(({ type, value, reason }) => {
    if (type === "Ready") return value !== "True";
    // The conditions that a kubelet never reports stay Unknown after its node has recovered.
    const implied = value === "Unknown" && (node.ready === "Unknown" || reason === "NodeStatusNeverUpdated");
    return value !== "False" && !implied;
  });
}

/** Return the percentage that is used, and the formatted amounts, for each resource that the node has. */
export function nodeUsage(node) {
  if (!node.free) return []; // Some of its pods are unknown.
  return RESOURCES.flatMap((resource, index) => {
    const title = node.reportsFree ? resource.title : resource.ordinary;
    const capacity = node.capacity[index];
    if (!title || !capacity) return [];
    const free = node.free[index];
    const percent = Math.min(100, Math.max(0, Math.round((100 * (capacity - free)) / capacity)));
    const format = (amount) => formatAmount(amount, resource);
    return [{ title, percent, used: format(Math.max(0, capacity - free)), free: format(free), capacity: format(capacity) }];
  });
}
