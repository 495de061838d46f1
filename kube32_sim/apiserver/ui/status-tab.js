// The Status tab of the detail view, which resembles `kubectl describe`.

import { h } from "./dom.js";
import { drawHeartbeat } from "./heartbeats.js";
import { KINDS } from "./kinds.js";
import { objectLink } from "./location.js";
import { formatLabels, podRecord } from "./objects.js";
import { formatTime } from "./quantities.js";
import { applyControls } from "./terminal.js";
import { createFaultButtons, drawBars, drawFaultButtons, drawPods } from "./widgets.js";

const MAX_PODS = 200;

/** Return the tab's elements. See `Details` for the fields of the argument. */
export function renderStatus({ api, state, clock, ref, object, pods }) {
  const { metadata, status = {} } = object;
  let parts;
  if (ref.kind === "Pod") parts = podParts(object);
  else if (ref.kind === "Node") parts = [...nodeParts(api, state.nodes.get(ref.name), object, clock.now()), ...podList(pods)];
  else if (ref.kind === "Service") parts = [serviceFacts(object), ...endpointTable(object, state)];
  else if (ref.kind === "Device") parts = [deviceFacts(object), ...podList(pods)];
  else if (ref.kind === "FirmwareRollout") parts = [firmwareFacts(object)];
  else parts = [...workloadParts(object), ...podList(pods)];
  return [...parts, ...conditionTable(status.conditions ?? []), ...tagList("Labels", formatLabels(metadata.labels))];
}

/** Create a definition list from [term, value] pairs, omitting empty values. */
function facts(pairs) {
  const present = pairs.filter(([, value]) => value);
  return h("dl", { class: "facts" }, ...present.flatMap(([term, value]) => [h("dt", {}, term), h("dd", {}, value)]));
}

function nodeLink(name) {
  return name && objectLink({ kind: "Node", name }, {}, name);
}

function podParts(pod) {
  const { metadata, spec = {}, status = {} } = pod;
  const record = podRecord(pod);
  const { owner } = record;
  const ownerText = owner && `${owner.kind} ${owner.name}`;
  const summary = facts([
    ["Phase", status.phase],
    ["Message", applyControls((record.unscheduled ? record.message : status.message) ?? "")],
    ["Node", nodeLink(spec.nodeName)],
    ["Workload", KINDS.has(owner?.kind) ? objectLink(owner, {}, ownerText) : ownerText],
    ["IP", status.podIP],
    ["QoS class", status.qosClass],
    ["Created", formatTime(metadata.creationTimestamp)],
  ]);
  const containers = (label, specs = [], statuses = []) => specs.flatMap((container) => [
    h("h3", {}, `${label} ${container.name}`),
    containerFacts(container, statuses.find((entry) => entry.name === container.name)),
  ]);
  return [
    summary,
    ...containers("Init container", spec.initContainers, status.initContainerStatuses),
    ...containers("Container", spec.containers, status.containerStatuses),
    ...containers("Ephemeral container", spec.ephemeralContainers, status.ephemeralContainerStatuses),
  ];
}

function containerFacts({ image, resources = {} }, status) {
  const amounts = (map = {}) => Object.entries(map).map(([name, amount]) => `${name} ${amount}`).join(", ");
  return facts([
    ["Image", image],
    ["State", describeState(status?.state)],
    ["Last state", describeState(status?.lastState)],
    ["Ready", status && (status.ready ? "Yes" : "No")],
    ["Restarts", status && String(status.restartCount ?? 0)],
    ["Requests", amounts(resources.requests)],
    ["Limits", amounts(resources.limits)],
  ]);
}

function describeState({ running, waiting, terminated } = {}) {
  if (running) return running.startedAt ? `Running since ${formatTime(running.startedAt)}` : "Running";
  if (waiting) return ["Waiting", waiting.reason, applyControls(waiting.message ?? "")].filter(Boolean).join(": ");
  if (!terminated) return "";
  const summary = [`Terminated with exit code ${terminated.exitCode}`, terminated.reason].filter(Boolean).join(": ");
  return `${summary}\n${applyControls(terminated.message ?? "")}`.trimEnd();
}

function nodeParts(api, record, { metadata, status = {} }, now) {
  const summary = facts([
    ["Type", record?.board],
    ["Role", record?.controlPlane && "Control plane. The simulated control plane keeps running if this node fails."],
    ["Address", status.addresses?.[0]?.address],
    ["Kubelet", status.nodeInfo?.kubeletVersion],
    ["Run by", record?.scripted && "A script or another process"],
    ["Created", formatTime(metadata.creationTimestamp)],
  ]);
  if (!record) return [summary]; // the nodes have not been listed
  const heartbeat = h("ul", { class: "heartbeat" });
  drawHeartbeat(heartbeat, record, now);
  const bars = h("div", { class: "bars" });
  drawBars(bars, record);
  const buttons = createFaultButtons(api, record.name, { withBoardFaults: record.reportsFree && !record.scripted });
  drawFaultButtons(buttons, record);
  // The buttons come before everything that a fault adds.
  return [h("div", { class: "actions" }, ...buttons), heartbeat, summary, bars, ...tagList("Taints", record.taints)];
}

function workloadParts({ metadata, spec = {}, status = {} }) {
  const counts = Object.entries(status).filter(([name, value]) => Number.isInteger(value) && name !== "observedGeneration");
  return [facts([
    ["Schedule", spec.schedule],
    ["Last run", formatTime(status.lastScheduleTime)],
    ["Images", ((spec.jobTemplate?.spec ?? spec).template?.spec?.containers ?? []).map((container) => container.image).join(", ")],
    ["Strategy", (spec.strategy ?? spec.updateStrategy)?.type],
    ["Status", counts.map(([name, value]) => `${name} ${value}`).join(", ")],
    ["Created", formatTime(metadata.creationTimestamp)],
  ])];
}

function serviceFacts({ metadata, spec = {}, summary }) {
  const describePort = ({ port, protocol = "TCP", targetPort = port, nodePort }) =>
    `${port}/${protocol} → ${targetPort}${nodePort ? `, node port ${nodePort}` : ""}`;
  return facts([
    ["Type", spec.type],
    ["Cluster IP", spec.clusterIP],
    ["External", summary.columns["External-IP"].replace("<none>", "")],
    ["Selector", formatLabels(spec.selector).join(",")],
    ["Ports", (spec.ports ?? []).map(describePort).join("\n")],
    ["Created", formatTime(metadata.creationTimestamp)],
  ]);
}

function deviceFacts({ metadata, spec = {}, status = {} }) {
  const { namespace, name } = metadata;
  return facts([
    ["Phase", status.phase],
    ["Message", status.message],
    ["Driver", spec.driver],
    ["Chip", status.chip],
    ["Node", nodeLink(status.nodeName)],
    ["Service", objectLink({ kind: "Service", namespace, name }, {}, name)],
    ["Activation", spec.activation],
    ["Last used", formatTime(status.lastUsedAt)],
    ["Created", formatTime(metadata.creationTimestamp)],
  ]);
}

function firmwareFacts({ metadata, spec = {}, status = {} }) {
  return facts([
    ["Phase", status.phase],
    ["Version", status.version],
    ["Image", spec.sha256],
    ["Updated", status.totalNodes && `${status.updatedNodes ?? 0} of ${status.totalNodes} boards`],
    ["Node", nodeLink(status.node)],
    ["Created", formatTime(metadata.creationTimestamp)],
  ]);
}

function endpointTable({ metadata: { namespace }, summary: { endpoints = [] } }, state) {
  const isUnreachable = (node) => state.nodes.get(node)?.unreachable;
  const rank = ({ ready, node }) => Number(ready && !isUnreachable(node));
  const rows = endpoints.toSorted((a, b) => rank(a) - rank(b)).slice(0, MAX_PODS).map(({ pod, address, ready, node }) => [
    pod ? objectLink({ kind: "Pod", namespace, name: pod }, {}, pod) : "–",
    address,
    ready ? "Yes" : "No",
    isUnreachable(node) ? `${node} (unreachable)` : node ?? "",
  ]);
  return [...table("Endpoints", ["Pod", "Address", "Ready", "Node"], rows), ...omissionNote(endpoints)];
}

function omissionNote({ length }) {
  return length > MAX_PODS ? [h("p", { class: "hint" }, `and ${length - MAX_PODS} more`)] : [];
}

function podList(pods) {
  if (!pods) return [h("h3", {}, "Pods"), h("p", { class: "hint" }, "You may not list its pods.")];
  const list = h("ul", { class: "pods" });
  drawPods(list, pods.slice(0, MAX_PODS));
  return [h("h3", {}, "Pods ", h("span", { class: "count" }, String(pods.length))), list, ...omissionNote(pods)];
}

function conditionTable(conditions) {
  const rows = conditions.map(({ type, status, reason, message = "" }) => [type, status, [reason, applyControls(message)].filter(Boolean).join(": ")]);
  return table("Conditions", ["Type", "Status", "Reason"], rows);
}

function table(title, columns, rows) {
  if (!rows.length) return [];
  const head = h("tr", {}, ...columns.map((text) => h("th", { scope: "col" }, text)));
  const body = rows.map(([first, ...cells]) => h("tr", {}, h("th", { scope: "row" }, first), ...cells.map((cell) => h("td", {}, cell))));
  return [h("h3", {}, title), h("table", {}, h("thead", {}, head), h("tbody", {}, ...body))];
}

function tagList(title, tags) {
  if (!tags.length) return [];
  return [h("h3", {}, title), h("ul", { class: "notes" }, ...tags.map((tag) => h("li", {}, tag)))];
}
