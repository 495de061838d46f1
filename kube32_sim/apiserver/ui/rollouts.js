// The progress of a workload, by the rules of `kubectl rollout status`.
// This module has no side effects, so tests can run it in Node.js.

/**
 * Return {done, total, tone, text}. The tone is "bad", "waiting", "good" or, for a finished Job, "done".
 * `unreachable` is the number of pods that still count as available although their node is unreachable.
 */
export function rolloutProgress(kind, workload, unreachable = 0) {
  if (kind === "Job") return jobProgress(workload);
  const { metadata, spec = {}, status = {} } = workload;
  const { total, expected, updated, available, old } = countPods(kind, spec, status);
  // During a rollout the available pods include old ones, which are no progress.
  const done = Math.min(total, Math.max(0, available - (expected === total ? old : 0)));
  const result = (tone, text) => ({ done, total, tone, text });
  const failure = (status.conditions ?? []).find(({ type, status: value, reason }) =>
    reason === "ProgressDeadlineExceeded" || (type === "ReplicaFailure" && value === "True"));
  if (!Object.keys(status).length || metadata.generation > (status.observedGeneration ?? Infinity)) {
    return result("waiting", "Waiting for the controller");
  }
  if (failure) return result("bad", failure.reason ?? failure.type);
  if (spec.paused) return result("waiting", "Paused");
  if (updated < expected && old) return result("waiting", `Rolling out: ${updated} of ${expected} updated`);
  if (old && expected === total) return result("waiting", `Rolling out: ${old} old ${old === 1 ? "pod" : "pods"} left`);
  if (available < total) return result("waiting", `Waiting for ${total - available} to be available`);
  if (unreachable) return result("waiting", `Available, but ${unreachable} on ${unreachable === 1 ? "an unreachable node" : "unreachable nodes"}`);
  return result("good", total ? "Available" : "No pods desired");
}

/** `expected` is how many of the `total` pods the controller will update. */
function countPods(kind, spec, status) {
  const daemon = kind === "DaemonSet";
  const total = daemon ? status.desiredNumberScheduled ?? 0 : spec.replicas ?? 1;
  const current = (daemon ? status.currentNumberScheduled : status.replicas) ?? 0;
  const updated = (daemon ? status.updatedNumberScheduled : status.updatedReplicas) ?? 0;
  const available = (daemon ? status.numberAvailable : status.availableReplicas) ?? 0;
  const strategy = spec.updateStrategy ?? {};
  const expected = strategy.type === "OnDelete" ? 0 : Math.max(0, total - (strategy.rollingUpdate?.partition ?? 0));
  return { total, expected, updated, available, old: Math.max(0, current - updated) };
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
