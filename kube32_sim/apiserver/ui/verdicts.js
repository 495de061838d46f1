// The lists of Services and workloads. The server judges each of them, in `features/why/verdicts.py`.

import { KINDS } from "./kinds.js";
import { PolledList } from "./polled-list.js";

const WORKLOAD_KINDS = ["Deployment", "ReplicaSet", "StatefulSet", "DaemonSet", "Job", "CronJob"];

/** The Services of Devices are left to `deviceList`, unless the user may not list Devices. */
export function createServiceList(api, deviceList) {
  const buildRows = ([{ items }]) => items.filter((service) => deviceList.denied || !belongsToDevice(service)).map((service) => {
    const row = buildRow("Service", service);
    return { ...row, tab: row.done ? "status" : "why" };
  });
  return new PolledList(api, { id: "services", emptyText: "No Services.", resources: [KINDS.get("Service")], buildRows });
}

export function createWorkloadList(api) {
  const buildRows = (lists) => WORKLOAD_KINDS.flatMap((kind, index) => lists[index].items.map((workload) => {
    const row = buildRow(kind, workload);
    return { ...row, text: `${kind} · ${row.text}` };
  }));
  const resources = WORKLOAD_KINDS.map((kind) => KINDS.get(kind));
  return new PolledList(api, { id: "workloads", emptyText: "No workloads.", resources, buildRows });
}

function buildRow(kind, { metadata: { namespace, name }, summary: { verdict } }) {
  return { ref: { kind, namespace, name }, ...verdict, amount: verdict.headline };
}

function belongsToDevice({ metadata }) {
  return (metadata.ownerReferences ?? []).some(({ apiVersion, kind }) => apiVersion === "kube32.io/v1" && kind === "Device");
}
