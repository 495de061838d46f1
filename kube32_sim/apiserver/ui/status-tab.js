// The Status tab of the detail view, which resembles `kubectl describe`.

import { h } from "./dom.js";
import { KINDS } from "./kinds.js";
import { objectLink } from "./location.js";
import { podRecord } from "./objects.js";
import { createFaultButtons, drawBars, drawFaultButtons, drawPods } from "./widgets.js";

const MAX_PODS = 200;

/** Return the tab's elements. See `Details` for the fields of the argument. */
export function renderStatus({ api, state, ref, object, pods }) {
  const { metadata, status = {} } = object;
  let parts;
  if (ref.kind === "Pod") parts = podParts(object);
  else if (ref.kind === "Node") parts = [...nodeParts(api, state.nodes.get(ref.name), object), ...podList(pods)];
  else parts = [...workloadParts(object), ...podList(pods)];
  const labels = Object.entries(metadata.labels ?? {}).map(([key, value]) => `${key}=${value}`);
  return [...parts, ...conditionTable(status.conditions ?? []), ...tagList("Labels", labels)];
}

/** Format an RFC 3339 time in UTC without its fraction. */
export function formatTime(time) {
  return time ? `${time.slice(0, 10)} ${time.slice(11, 19)}` : "";
}

/** Create a definition list from [term, value] pairs, omitting empty values. */
function facts(pairs) {
  const present = pairs.filter(([, value]) => value);
  return h("dl", { class: "facts" }, ...present.flatMap(([term, value]) => [h("dt", {}, term), h("dd", {}, value)]));
}

function podParts(pod) {
  const { metadata, spec = {}, status = {} } = pod;
  const record = podRecord(pod);
  const { owner } = record;
  const ownerText = owner && `${owner.kind} ${owner.name}`;
  const summary = facts([
    ["Phase", status.phase],
    ["Message", record.unscheduled ? record.message : status.message],
    ["Node", spec.nodeName && objectLink({ kind: "Node", name: spec.nodeName }, {}, spec.nodeName)],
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
  if (waiting) return ["Waiting", waiting.reason, waiting.message].filter(Boolean).join(": ");
  if (!terminated) return "";
  return [`Terminated with exit code ${terminated.exitCode}`, terminated.reason, terminated.message].filter(Boolean).join(": ");
}

function nodeParts(api, record, { metadata, status = {} }) {
  const summary = facts([
    ["Type", record?.board],
    ["Address", status.addresses?.[0]?.address],
    ["Kubelet", status.nodeInfo?.kubeletVersion],
    ["Created", formatTime(metadata.creationTimestamp)],
  ]);
  if (!record) return [summary]; // the nodes have not been listed
  const bars = h("div", { class: "bars" });
  drawBars(bars, record);
  const buttons = createFaultButtons(api, record.name);
  drawFaultButtons(buttons, record);
  return [summary, bars, h("div", { class: "actions" }, ...buttons), ...tagList("Taints", record.taints)];
}

function workloadParts({ metadata, spec = {}, status = {} }) {
  const counts = Object.entries(status).filter(([name, value]) => Number.isInteger(value) && name !== "observedGeneration");
  return [facts([
    ["Images", (spec.template?.spec?.containers ?? []).map((container) => container.image).join(", ")],
    ["Strategy", (spec.strategy ?? spec.updateStrategy)?.type],
    ["Status", counts.map(([name, value]) => `${name} ${value}`).join(", ")],
    ["Created", formatTime(metadata.creationTimestamp)],
  ])];
}

function podList(pods) {
  const list = h("ul", { class: "pods" });
  drawPods(list, pods.slice(0, MAX_PODS));
  const more = pods.length > MAX_PODS ? [h("p", { class: "hint" }, `and ${pods.length - MAX_PODS} more`)] : [];
  return [h("h3", {}, "Pods ", h("span", { class: "count" }, String(pods.length))), list, ...more];
}

function conditionTable(conditions) {
  if (!conditions.length) return [];
  const head = h("tr", {}, ...["Type", "Status", "Reason"].map((text) => h("th", { scope: "col" }, text)));
  const rows = conditions.map(({ type, status, reason, message }) => h("tr", {},
    h("th", { scope: "row" }, type), h("td", {}, status), h("td", {}, [reason, message].filter(Boolean).join(": "))));
  return [h("h3", {}, "Conditions"), h("table", {}, h("thead", {}, head), h("tbody", {}, ...rows))];
}

function tagList(title, tags) {
  if (!tags.length) return [];
  return [h("h3", {}, title), h("ul", { class: "notes" }, ...tags.map((tag) => h("li", {}, tag)))];
}
