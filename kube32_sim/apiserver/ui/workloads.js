// The list of workloads and their rollout progress.

import { KINDS, formatRef } from "./kinds.js";
import { PolledList } from "./polled-list.js";
import { rolloutProgress } from "./rollouts.js";

const WORKLOAD_KINDS = ["Deployment", "StatefulSet", "DaemonSet", "Job"];

export function createWorkloadList(state, api) {
  return new PolledList(api, {
    id: "workloads",
    emptyText: "No Deployments, StatefulSets, DaemonSets or Jobs.",
    resources: WORKLOAD_KINDS.map((kind) => KINDS.get(kind)),
    buildRows(lists) {
      const problems = state.findPodProblems();
      return WORKLOAD_KINDS.flatMap((kind, index) => lists[index].items.map((item) => workloadRow(kind, item, problems)));
    },
  });
}

function workloadRow(kind, workload, problems) {
  const ref = { kind, namespace: workload.metadata.namespace, name: workload.metadata.name };
  const podProblems = problems.get(formatRef(ref));
  const { done, total, updated, tone, text } = rolloutProgress(kind, workload, podProblems);
  const amount = kind === "Job" ? `${workload.summary.columns.Completions} succeeded` : `${done}/${total} ready, ${updated} up to date`;
  // The text has kubectl's counts, but the bar leaves out the pods that cannot be reached.
  const unreachable = kind === "Job" ? 0 : podProblems?.unreachable ?? 0;
  return { ref, done: Math.max(0, done - unreachable), total, tone, amount, text: `${kind} · ${text}` };
}
