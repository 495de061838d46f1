// The lists of kube32's Devices and firmware rollouts. Each is shown only if the cluster has some.

import { KINDS } from "./kinds.js";
import { PolledList } from "./polled-list.js";

const GROUP = "kube32.io";
const DEVICE_TONES = { Running: "good", Idle: "done", Pending: "waiting", Failed: "bad", Absent: "bad" };
const ROLLOUT_TONES = { Complete: "done", Failed: "bad" };

export function createDeviceList(state, api) {
  return createList(api, "devices", "Device", (device) => summarizeDevice(device, state));
}

export function createFirmwareList(api) {
  return createList(api, "firmware", "FirmwareRollout", summarizeFirmwareRollout);
}

function createList(api, id, kind, summarize) {
  const buildRow = (item) => ({ ref: { kind, namespace: item.metadata.namespace, name: item.metadata.name }, ...summarize(item) });
  return new PolledList(api, { id, group: GROUP, resources: [KINDS.get(kind)], buildRows: ([{ items }]) => items.map(buildRow) });
}

/** Return the fields of a Device's row in a `PolledList`. */
export function summarizeDevice({ metadata, spec = {}, status = {} }, state) {
  const { phase = "Pending", nodeName, message } = status;
  if (metadata.deletionTimestamp) return { tone: "waiting", amount: phase, text: "Being deleted" };
  // The phase does not change when the Device's board fails.
  if (state.nodes.get(nodeName)?.unreachable) {
    const text = `${spec.driver} on unreachable node ${nodeName}`;
    return { tone: phase === "Idle" ? "waiting" : "bad", amount: phase === "Running" ? "Last reported Running" : phase, text };
  }
  const place = nodeName ? `${spec.driver} on ${nodeName}` : spec.driver;
  // An idle Device's message only says what idle means.
  const explained = message && phase !== "Idle";
  return { tone: DEVICE_TONES[phase] ?? "waiting", amount: phase, text: explained ? `${place}: ${message}` : place };
}

/** Return the fields of a FirmwareRollout's row in a `PolledList`. */
export function summarizeFirmwareRollout({ metadata, status = {} }) {
  const { phase = "Pending", updatedNodes: done = 0, totalNodes: total = 0, version, message } = status;
  const counts = { done, total, amount: `${done}/${total} boards updated` };
  if (metadata.deletionTimestamp) return { ...counts, tone: "waiting", text: "Being deleted" };
  const text = [version, message ? `${phase}: ${message}` : phase].filter(Boolean).join(" · ");
  return { ...counts, tone: ROLLOUT_TONES[phase] ?? "waiting", text };
}
