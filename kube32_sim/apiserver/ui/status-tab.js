// The Status tab of the detail view, which resembles `kubectl describe`.

/** @import { TabContext } from "./details.js" */
/** @import { Ref } from "./kinds.js" */
/** @import { PodRecord } from "./objects.js" */
/** @import { State } from "./state.js" */
import { describeClaims } from "./claims.js";
import { h, indexBy } from "./dom.js";
import { FaultButtons } from "./faults.js";
import { describeUpdate } from "./health.js";
import { drawHeartbeat } from "./heartbeats.js";
import { ENDPOINT_SLICES } from "./kinds.js";
import { objectLink } from "./location.js";
import { formatLabels, podRecord } from "./objects.js";
import { findDeviceService, listOwners } from "./owners.js";
import { describeDenial } from "./permissions.js";
import { formatTime } from "./quantities.js";
import { applyControls } from "./terminal.js";
import { drawBars, drawPods } from "./widgets.js";

/** @typedef {[term: string, value: Node | string | false | 0 | null | undefined]} Fact */

const MAX_PODS = 200;

/** @param {TabContext} context */
export async function renderStatus(context) {
  const { object } = context;
  if (!object) return [];
  const parts = await renderKind(object, context);
  return [...parts, ...conditionTable(object.status?.conditions ?? []), ...tagList("Labels", formatLabels(object.metadata.labels))];
}

/**
 * @param {Kube.Viewable} object
 * @param {TabContext} context
 */
async function renderKind(object, context) {
  const { api, state, pods, signal } = context;
  const common = await listCommonFacts(object.metadata, context);
  switch (object.kind) {
    case "Pod":
      return podParts(object, [await describeClaims(pods, context), ...common]);
    case "Node":
      return [...nodeParts(object, common, context), ...podList(pods)];
    case "Service":
      return [facts([...serviceFacts(object), ...common]), ...endpointTable(object, state)];
    case "Device":
      return [facts([...deviceFacts(object, await findDeviceService(api, object.metadata, signal)), ...common]), ...podList(pods)];
    case "FirmwareRollout":
      return [facts([...rolloutFacts(object), ...common])];
    default:
      return [facts([...workloadFacts(object), await describeClaims(pods, context), ...common]), ...podList(pods)];
  }
}

/**
 * @param {Kube.Metadata} metadata
 * @param {TabContext} context
 * @returns {Promise<Fact[]>}
 */
async function listCommonFacts(metadata, { api, signal }) {
  const owners = (await listOwners(api, metadata, signal)).map(({ kind, name, ref, isDeleted }) => {
    const text = `${kind} ${name}${isDeleted ? " (deleted)" : ""}`;
    return h("li", {}, ref ? objectLink(ref, {}, text) : text);
  });
  return [["Owned by", owners.length && h("ul", { class: "owners" }, ...owners)], ["Created", formatTime(metadata.creationTimestamp)]];
}

/**
 * Create a definition list, omitting empty values.
 * @param {Fact[]} pairs
 */
function facts(pairs) {
  return h("dl", { class: "facts" }, ...pairs.flatMap(([term, value]) => (value ? [h("dt", {}, term), h("dd", {}, value)] : [])));
}

/** @param {string} [name] */
function nodeLink(name) {
  return name && objectLink({ kind: "Node", name }, {}, name);
}

/**
 * @param {Kube.Pod} pod
 * @param {Fact[]} common
 */
function podParts(pod, common) {
  const { spec = {}, status = {} } = pod;
  const record = podRecord(pod);
  const summary = facts([
    ["Phase", status.phase],
    ["Message", applyControls((record.unscheduled ? record.message : status.message) ?? "")],
    ["Node", nodeLink(spec.nodeName)],
    ["IP", status.podIP],
    ["QoS class", status.qosClass],
    ...common,
  ]);
  return [
    summary,
    ...containers("Init container", spec.initContainers, status.initContainerStatuses),
    ...containers("Container", spec.containers, status.containerStatuses),
    ...containers("Ephemeral container", spec.ephemeralContainers, status.ephemeralContainerStatuses),
  ];
}

/**
 * @param {string} label
 * @param {Kube.Container[]} specs
 * @param {Kube.ContainerStatus[]} statuses
 */
function containers(label, specs = [], statuses = []) {
  return specs.flatMap((container) => [
    h("h3", {}, `${label} ${container.name}`),
    containerFacts(container, statuses.find((entry) => entry.name === container.name)),
  ]);
}

/**
 * @param {Kube.Container} container
 * @param {Kube.ContainerStatus} [status]
 */
function containerFacts({ image, resources = {} }, status) {
  return facts([
    ["Image", image],
    ["State", describeState(status?.state)],
    ["Last state", describeState(status?.lastState)],
    ["Ready", status && (status.ready ? "Yes" : "No")],
    ["Restarts", status && String(status.restartCount ?? 0)],
    ["Requests", formatAmounts(resources.requests)],
    ["Limits", formatAmounts(resources.limits)],
  ]);
}

/** @param {Kube.Strings} amounts */
function formatAmounts(amounts = {}) {
  return Object.entries(amounts).map(([name, amount]) => `${name} ${amount}`).join(", ");
}

/** @param {Kube.ContainerState} state */
function describeState({ running, waiting, terminated } = {}) {
  if (running) return running.startedAt ? `Running since ${formatTime(running.startedAt)}` : "Running";
  if (waiting) return ["Waiting", waiting.reason, applyControls(waiting.message ?? "")].filter(Boolean).join(": ");
  if (!terminated) return "";
  const summary = [`Terminated with exit code ${terminated.exitCode}`, terminated.reason].filter(Boolean).join(": ");
  return `${summary}\n${applyControls(terminated.message ?? "")}`.trimEnd();
}

/**
 * @param {Kube.Node} node
 * @param {Fact[]} common
 * @param {TabContext} context
 */
function nodeParts({ metadata, status = {}, summary: reported }, common, { api, state, clock }) {
  const record = state.nodes.get(metadata.name);
  const { firmware } = record ?? reported;
  const summary = facts([
    ["Type", record?.board],
    ["Role", record?.controlPlane && "Control plane. The simulated control plane keeps running if this node fails."],
    ["Firmware", firmware?.version],
    ["Image", firmware?.image.slice(0, 12)],
    ["Update", firmware && [describeUpdate(firmware), applyControls(firmware.message ?? "")].filter(Boolean).join(": ")],
    ["Address", status.addresses?.[0]?.address],
    ["Kubelet", status.nodeInfo?.kubeletVersion],
    ["Run by", record?.scripted && "A script or another process"],
    ...common,
  ]);
  if (!record) return [summary]; // the nodes have not been listed
  const heartbeat = h("ul", { class: "heartbeat" });
  drawHeartbeat(heartbeat, record, clock.now());
  const bars = h("div", { class: "bars" });
  drawBars(bars, record);
  const buttons = new FaultButtons(api, record.name);
  buttons.draw(record);
  // The buttons come before everything that a fault adds.
  return [buttons.element, buttons.note, heartbeat, summary, bars, ...tagList("Taints", record.taints)];
}

/**
 * @param {Kube.Workload} workload
 * @returns {Fact[]}
 */
function workloadFacts({ spec = {}, status = {} }) {
  const counts = Object.entries(status).filter(([name, value]) => Number.isInteger(value) && name !== "observedGeneration");
  return [
    ["Schedule", spec.schedule],
    ["Last run", formatTime(status.lastScheduleTime)],
    ["Images", ((spec.jobTemplate?.spec ?? spec).template?.spec?.containers ?? []).map((container) => container.image).join(", ")],
    ["Strategy", (spec.strategy ?? spec.updateStrategy)?.type],
    ["Status", counts.map(([name, value]) => `${name} ${value}`).join(", ")],
  ];
}

/**
 * @param {Kube.Service} service
 * @returns {Fact[]}
 */
function serviceFacts({ spec = {}, summary }) {
  return [
    ["Type", spec.type],
    ["Cluster IP", spec.clusterIP],
    ["External", summary.columns?.["External-IP"].replace("<none>", "")],
    ["Selector", formatLabels(spec.selector).join(",")],
    ["Ports", (spec.ports ?? []).map(describePort).join("\n")],
  ];
}

/** @param {Kube.ServicePort} port */
function describePort({ port, protocol = "TCP", targetPort = port, nodePort }) {
  return `${port}/${protocol} → ${targetPort}${nodePort ? `, node port ${nodePort}` : ""}`;
}

/**
 * @param {Kube.Device} device
 * @param {Ref | null} service
 * @returns {Fact[]}
 */
function deviceFacts({ spec = {}, status = {} }, service) {
  return [
    ["Phase", status.phase],
    ["Message", status.message],
    ["Driver", spec.driver],
    ["Chip", status.chip],
    ["Node", nodeLink(status.nodeName)],
    ["Service", service && objectLink(service, {}, service.name)],
    ["Activation", spec.activation],
    ["Last used", formatTime(status.lastUsedAt)],
  ];
}

/**
 * @param {Kube.FirmwareRollout} rollout
 * @returns {Fact[]}
 */
function rolloutFacts({ spec = {}, status = {} }) {
  return [
    ["Phase", status.phase],
    ["Version", status.version],
    ["Image", spec.sha256],
    ["Selector", Object.entries(spec.nodeSelector ?? {}).map(([key, value]) => `${key}=${value}`).join(", ")],
    ["Updated", status.totalNodes ? `${status.updatedNodes ?? 0} of ${status.totalNodes} boards` : ""],
    ["Node", nodeLink(status.node)],
  ];
}

/**
 * @param {Kube.Service} service
 * @param {State} state
 */
function endpointTable({ metadata: { namespace }, spec = {}, summary: { endpoints } }, state) {
  if (!endpoints) return [h("h3", {}, "Endpoints"), h("p", { class: "hint" }, describeDenial([ENDPOINT_SLICES], namespace ?? ""))];
  /** @param {Sim.Endpoint} endpoint */
  const isUnreachable = ({ node }) => state.nodes.get(node ?? "")?.unreachable;
  /** @param {Sim.Endpoint} endpoint */
  const rank = (endpoint) => Number(endpoint.ready && !isUnreachable(endpoint));
  const rows = endpoints.toSorted((a, b) => rank(a) - rank(b)).slice(0, MAX_PODS).map((endpoint) => [
    endpoint.pod ? objectLink({ kind: "Pod", namespace, name: endpoint.pod }, {}, endpoint.pod) : "–",
    endpoint.address,
    describeReadiness(endpoint, spec.selector ? (spec.ports ?? []) : []),
    `${endpoint.node ?? ""}${isUnreachable(endpoint) ? " (unreachable)" : ""}`,
  ]);
  return [...table("Endpoints", ["Pod", "Address", "Ready", "Node"], rows), ...omissionNote(endpoints)];
}

/**
 * An endpoint has no port for a `targetPort` whose name its pod does not declare, although it may count as ready.
 * @param {Sim.Endpoint} endpoint
 * @param {Kube.ServicePort[]} ports
 */
function describeReadiness(endpoint, ports) {
  const answer = endpoint.ready ? "Yes" : "No";
  if (endpoint.ports >= ports.length) return answer;
  const names = ports.map(({ targetPort }) => targetPort).filter((target) => typeof target === "string");
  if (!endpoint.ports) return `No: the pod has no port named ${names.join(" or ")}`;
  return `${answer}, and the pod lacks ${names.length > 1 ? "some of the ports" : "the port"} named ${names.join(", ")}`;
}

/** @param {unknown[]} items */
function omissionNote({ length }) {
  return length > MAX_PODS ? [h("p", { class: "hint" }, `and ${length - MAX_PODS} more`)] : [];
}

/** @param {PodRecord[] | null} pods */
function podList(pods) {
  if (!pods) return [h("h3", {}, "Pods"), h("p", { class: "hint" }, "You may not list its pods.")];
  const list = h("ul", { class: "pods" });
  drawPods(list, indexBy(pods.slice(0, MAX_PODS), (pod) => pod.key));
  return [h("h3", {}, "Pods ", h("span", { class: "count" }, String(pods.length))), list, ...omissionNote(pods)];
}

/** @param {Kube.Condition[]} conditions */
function conditionTable(conditions) {
  const rows = conditions.map(({ type, status, reason, message = "" }) => [type, status, [reason, applyControls(message)].filter(Boolean).join(": ")]);
  return table("Conditions", ["Type", "Status", "Reason"], rows);
}

/**
 * @param {string} title
 * @param {string[]} columns
 * @param {(Node | string)[][]} rows
 */
function table(title, columns, rows) {
  if (!rows.length) return [];
  const head = h("tr", {}, ...columns.map((text) => h("th", { scope: "col" }, text)));
  const body = rows.map(([first, ...cells]) => h("tr", {}, h("th", { scope: "row" }, first), ...cells.map((cell) => h("td", {}, cell))));
  return [h("h3", {}, title), h("table", {}, h("thead", {}, head), h("tbody", {}, ...body))];
}

/**
 * @param {string} title
 * @param {string[]} tags
 */
function tagList(title, tags) {
  if (!tags.length) return [];
  return [h("h3", {}, title), h("ul", { class: "notes" }, ...tags.map((tag) => h("li", {}, tag)))];
}
