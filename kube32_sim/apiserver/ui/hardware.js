// The lists of kube32's Devices and firmware rollouts. Each is hidden if the cluster has none.

/** @import { Api } from "./api.js" */
/** @import { Summary } from "./polled-list.js" */
/** @import { State } from "./state.js" */
import { PolledList } from "./polled-list.js";

const GROUP = "kube32.io";
/** @type {Record<string, Sim.Tone>} */
const DEVICE_TONES = { Running: "good", Idle: "done", Pending: "waiting", Failed: "bad", Absent: "bad" };
/** @type {Record<string, Sim.Tone>} */
const ROLLOUT_TONES = { Complete: "done", Failed: "bad" };

/**
 * @param {State} state
 * @param {Api} api
 */
export function createDeviceList(state, api) {
  /** @param {Kube.Device} device */
  const summarize = (device) => summarizeDevice(device, state);
  return new PolledList(api, { id: "devices", group: GROUP, kinds: ["Device"], summarize });
}

/**
 * @param {State} state
 * @param {Api} api
 */
export function createFirmwareList(state, api) {
  const onLoad = state.listRollouts.bind(state);
  return new PolledList(api, { id: "firmware", group: GROUP, kinds: ["FirmwareRollout"], summarize: summarizeFirmwareRollout, onLoad });
}

/**
 * @param {Kube.Device} device
 * @param {State} state
 * @returns {Summary}
 */
export function summarizeDevice({ metadata, spec = {}, status = {} }, state) {
  const { phase = "Pending", nodeName = "", message } = status;
  const { driver = "" } = spec;
  if (metadata.deletionTimestamp) return { tone: "waiting", amount: phase, text: "Being deleted" };
  // The phase does not change when the Device's board fails.
  if (state.nodes.get(nodeName)?.unreachable) {
    const text = `${driver} on unreachable node ${nodeName}`;
    return { tone: phase === "Idle" ? "waiting" : "bad", amount: phase === "Running" ? "Last reported Running" : phase, text };
  }
  const place = nodeName ? `${driver} on ${nodeName}` : driver;
  // An idle Device's message only says what idle means.
  const explained = message && phase !== "Idle";
  return { tone: DEVICE_TONES[phase] ?? "waiting", amount: phase, text: explained ? `${place}: ${message}` : place };
}

/**
 * @param {Kube.FirmwareRollout} rollout
 * @returns {Summary}
 */
export function summarizeFirmwareRollout({ metadata, status = {} }) {
  const { phase = "Pending", updatedNodes: done = 0, totalNodes: total = 0, version, message } = status;
  const counts = { done, total, amount: `${done}/${total} boards updated` };
  if (metadata.deletionTimestamp) return { ...counts, tone: "waiting", text: "Being deleted" };
  const text = [version, message ? `${phase}: ${message}` : phase].filter(Boolean).join(" · ");
  return { ...counts, tone: ROLLOUT_TONES[phase] ?? "waiting", text };
}
