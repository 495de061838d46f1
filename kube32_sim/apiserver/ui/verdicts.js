// The lists of Services and workloads. The server judges each of them, in `features/why/verdicts.py`.

/** @import { Api } from "./api.js" */
/** @import { Kind } from "./kinds.js" */
/** @import { Summary } from "./polled-list.js" */
/** @import { State } from "./state.js" */
import { PolledList } from "./polled-list.js";

/** @type {Kind[]} */
const WORKLOAD_KINDS = ["Deployment", "ReplicaSet", "ReplicationController", "StatefulSet", "DaemonSet", "Job", "CronJob"];

/**
 * @param {Api} api
 * @param {{denied: boolean}} deviceList The Services of Devices are left to it, unless the user may not list Devices.
 */
export function createServiceList(api, deviceList) {
  /** @type {(service: Kube.Service) => Summary | null} */
  const summarize = ({ metadata, summary: { verdict } }) => {
    if (belongsToDevice(metadata) && !deviceList.denied) return null;
    return { ...verdict, amount: verdict.headline, tab: verdict.done ? "status" : "why" };
  };
  return new PolledList(api, { id: "services", emptyText: "No Services.", kinds: ["Service"], summarize });
}

/**
 * @param {State} state
 * @param {Api} api
 */
export function createWorkloadList(state, api) {
  const onLoad = state.listWorkloads.bind(state);
  return new PolledList(api, { id: "workloads", emptyText: "No workloads.", kinds: WORKLOAD_KINDS, summarize: summarizeWorkload, onLoad });
}

/**
 * @param {Kube.Workload} workload
 * @param {Kind} kind
 */
function summarizeWorkload({ summary: { verdict } }, kind) {
  return { ...verdict, amount: verdict.headline, text: [kind, verdict.text].filter(Boolean).join(" · ") };
}

/** @param {Kube.Metadata} metadata */
function belongsToDevice({ ownerReferences = [] }) {
  return ownerReferences.some(({ apiVersion, kind }) => apiVersion === "kube32.io/v1" && kind === "Device");
}
