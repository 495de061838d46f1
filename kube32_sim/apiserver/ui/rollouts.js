// The progress of a workload, by the rules of `kubectl rollout status`.
// This module has no side effects, so tests can run it in Node.js.

import { pluralize } from "./health.js";

/**
 * Return {done, total, updated, tone, text}. The numbers are kubectl's READY and UP-TO-DATE, or a Job's COMPLETIONS.
 * The tone is "bad", "waiting", "good" or, for a finished Job, "done".
 *
 * `unreachable` is the number of pods that still count as available although their node is unreachable, as on kube32.
 * `reasons` has an entry, such as "CrashLoopBackOff", for each pod that fails or fits on no node.
 */
export function rolloutProgress(kind, workload, { unreachable = 0, reasons = [] } = {}) {
  const progress = kind === "Job" ? jobProgress(workload) : replicaProgress(kind, workload, unreachable);
  if (!reasons.length || ["good", "done"].includes(progress.tone)) return progress;
  const describe = (reason) => `${reason} (${pluralize(reasons.filter((other) => other === reason).length, "pod")})`;
  return { ...progress, tone: "bad", text: [...[...new Set(reasons)].sort().map(describe), progress.text].join(" · ") };
}

function replicaProgress(kind, { metadata, spec = {}, status = {} }, unreachable) {
  const { total, expected, ready, updated, available, old } = countPods(kind, spec, status);
  const result = (tone, text) => ({ done: ready, total, updated, tone, text });
  const failure = (status.conditions ?? []).find(({ type, status: value, reason }) =>
    reason === "ProgressDeadlineExceeded" || (type === "ReplicaFailure" && value === "True"));
  if (!Object.keys(status).length || metadata.generation > (status.observedGeneration ?? Infinity)) {
    return result("waiting", "Waiting for the controller");
  }
  if (failure) return result("bad", failure.reason ?? failure.type);
  const outage = `${unreachable} on ${unreachable === 1 ? "an unreachable node" : "unreachable nodes"}`;
  if (unreachable && unreachable >= ready) return result("bad", `Down, with ${outage}`);
  if (spec.paused) return result("waiting", "Paused");
  if (updated < expected && old) return result("waiting", "Rolling out");
  if (old && expected === total) return result("waiting", `Rolling out: ${old} old ${old === 1 ? "pod" : "pods"} left`);
  if (available < total) return result("waiting", `Waiting for ${total - available} to be available${unreachable ? `; ${outage}` : ""}`);
  if (unreachable) return result("waiting", `Available, but ${outage}`);
  return result("good", total ? "Available" : "No pods desired");
}

/** `expected` is how many of the `total` pods the controller will update. */
function countPods(kind, spec, status) {
  const daemon = kind === "DaemonSet";
  const total = daemon ? status.desiredNumberScheduled ?? 0 : spec.replicas ?? 1;
  const current = (daemon ? status.currentNumberScheduled : status.replicas) ?? 0;
  const updated = (daemon ? status.updatedNumberScheduled : status.updatedReplicas) ?? 0;
  const ready = (daemon ? status.numberReady : status.readyReplicas) ?? 0;
  const available = (daemon ? status.numberAvailable : status.availableReplicas) ?? 0;
  const strategy = spec.updateStrategy ?? {};
  const expected = strategy.type === "OnDelete" ? 0 : Math.max(0, total - (strategy.rollingUpdate?.partition ?? 0));
  return { total, expected, ready, updated, available, old: Math.max(0, current - updated) };
}

function jobProgress({ spec = {}, status = {} }) {
  const total = spec.completions ?? 1;
  const result = (tone, text) => ({ done: Math.min(total, status.succeeded ?? 0), total, tone, text });
  const condition = (type) => (status.conditions ?? []).find((entry) => entry.type === type && entry.status === "True");
  if (condition("Failed")) return result("bad", condition("Failed").reason ?? "Failed");
  if (condition("Complete")) return result("done", "Complete");
  if (spec.suspend) return result("waiting", "Suspended");
  const failed = status.failed ? `, ${status.failed} failed` : "";
  return result("waiting", `${status.active ?? 0} active${failed}`);
}
