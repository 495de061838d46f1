// The Events, Logs and YAML tabs of the detail view.

/** @import { TabContext } from "./details.js" */
/** @import { PodRecord } from "./objects.js" */
import { $, h, setText, sync } from "./dom.js";
import { EVENTS, objectPath } from "./kinds.js";
import { eventRecord } from "./objects.js";
import { formatTime } from "./quantities.js";
import { applyControls } from "./terminal.js";

const MAX_EVENTS = 100;
const MAX_LOG_LINES = 1000;
const MAX_LOG_PODS = 200;
const MANAGED_FIELDS = /^ {2}managedFields:\n(?: {2}[- ] .*\n)*/m;

/** @param {string} text */
export function emptyNote(text) {
  return h("p", { class: "empty" }, text);
}

/** @param {TabContext} context */
export async function renderEvents({ api, ref, object, signal }) {
  const path = api.collectionPath(EVENTS, ref.namespace ?? "");
  const fieldSelector = `involvedObject.kind=${ref.kind},involvedObject.name=${ref.name.replace(/[\\,=]/g, "\\$&")}`;
  /** @type {Kube.List<Kube.Event>} */
  const { items } = await api.request("GET", path, { query: { fieldSelector }, signal });
  // Omit the Events of an earlier object with the same name. Kubelets put a node's name in place of its UID.
  const uids = [undefined, "", ref.name, object?.metadata.uid];
  const events = items.filter((event) => !object || uids.includes(event.involvedObject?.uid)).map(eventRecord);
  if (!events.length) return [emptyNote("No events.")];
  events.sort((a, b) => b.revision - a.revision);
  const rows = events.slice(0, MAX_EVENTS).map((event) => h("li", { "data-warning": String(event.warning) },
    h("div", { class: "line" }, h("strong", {}, event.title), h("time", {}, formatTime(event.time))),
    h("p", {}, event.message)));
  const older = events.length > MAX_EVENTS ? [emptyNote(`and ${events.length - MAX_EVENTS} older events`)] : [];
  return [h("ul", { class: "rows" }, ...rows), ...older];
}

/**
 * Show the log of the container that is chosen in the menu, at first the one that the pod's summary names.
 * A node or workload offers the containers of its pods.
 * @param {TabContext} context
 */
export async function renderLogs({ api, ref, object, pods: allPods, signal }) {
  const hasRuns = ref.kind === "CronJob" || ref.kind === "Job";
  const pods = object && allPods && sortByRelevance(allPods, object);
  /** @type {Map<string, {pod: PodRecord, container: string}>} */
  const sources = new Map();
  for (const pod of pods?.slice(0, MAX_LOG_PODS) ?? []) {
    for (const container of pod.containers) sources.set(`${pod.key}/${container}`, { pod, container });
  }
  const menu = $("log-source");
  const chosen = menu.value;
  sync(menu, sources, (_, key) => h("option", { value: key }), (option, { pod, container }, key) => {
    const run = hasRuns ? `${formatTime(pod.created)} · ${pod.shown} · ` : "";
    setText(option, ref.kind === "Pod" ? container : `${run}${key}`);
  });
  if (pods?.length) menu.value = sources.has(chosen) ? chosen : `${pods[0].key}/${pods[0].logContainer}`;
  if (menu.selectedIndex === -1) menu.selectedIndex = 0; // The annotation may name a container that does not exist.
  $("log-controls").hidden = !sources.size;
  if (!pods) return [emptyNote(`You may not list the pods of this ${ref.kind}.`)];
  const source = sources.get(menu.value);
  if (!source) return [emptyNote(`This ${ref.kind} has no pods, and therefore no logs.`)];
  const { pod, container } = source;
  // One more line tells whether any are left out.
  const query = { container, tailLines: MAX_LOG_LINES + 1, previous: $("log-previous").checked };
  const lines = splitLines(await api.getText(`${objectPath(pod)}/log`, { query, signal }));
  const text = applyControls(lines.slice(-MAX_LOG_LINES).join(""));
  if (!text) return [emptyNote("The log is empty.")];
  return [...(lines.length > MAX_LOG_LINES ? [emptyNote(`Showing the last ${MAX_LOG_LINES} lines.`)] : []), preformatted(text)];
}

/**
 * Return an object's pods, beginning with the one that tells most about its present state.
 * @param {PodRecord[]} pods
 * @param {Kube.Viewable} object
 */
function sortByRelevance(pods, object) {
  // A Job can retry within the second in which its last pod was created.
  const latestFirst = pods.toSorted((a, b) => b.created.localeCompare(a.created) || b.revision - a.revision);
  if (object.kind === "CronJob") return latestFirst;
  // The records may not know this yet, and the menu keeps its first choice.
  const superseded = new Set("summary" in object && "verdict" in object.summary ? object.summary.verdict.superseded : []);
  const isRetrying = object.kind === "Job" && pods.some((pod) => !pod.finished);
  /** @param {PodRecord} pod */
  const rank = (pod) => {
    const isPast = pod.superseded || superseded.has(pod.name) || (isRetrying && pod.finished);
    if (isPast) return 2;
    return pod.tone === "bad" ? 0 : 1;
  };
  return (object.kind === "Job" ? latestFirst : pods).toSorted((a, b) => rank(a) - rank(b));
}

/**
 * Show the object as `kubectl get -o yaml` does, without its managed fields.
 * @param {TabContext} context
 */
export async function renderYaml({ api, ref, signal }) {
  const text = await api.getText(objectPath(ref), { accept: "application/yaml", signal });
  return [preformatted(text.replace(MANAGED_FIELDS, ""))];
}

/** @param {string} text */
function splitLines(text) {
  return text.split(/(?<=\n)/);
}

/**
 * Each line is a node of its own, so that a selected line stays selected while others change.
 * @param {string} text
 */
function preformatted(text) {
  const element = h("pre");
  for (const line of splitLines(text)) element.append(line);
  return element;
}
