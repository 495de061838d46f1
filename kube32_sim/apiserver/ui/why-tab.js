// The Why tab of the detail view, which shows what `kube32-sim why` prints.

/** @import { Api } from "./api.js" */
/** @import { TabContext } from "./details.js" */
/** @import { Ref } from "./kinds.js" */
import { h } from "./dom.js";
import { pluralize } from "./health.js";
import { referenceLink } from "./location.js";
import { formatTime } from "./quantities.js";
import { applyControls } from "./terminal.js";

const PATH = "apis/sim.kube32.io/v1alpha1/explanations";
const MAX_NAMED_NODES = 3; // per reason

/**
 * Return the status of an object's Explanation.
 * @param {Api} api
 * @param {Ref} ref
 * @param {AbortSignal} signal
 */
export async function explain(api, { kind, namespace, name }, signal) {
  const spec = kind === "Pod" ? { pod: { namespace, name } } : { object: { kind, namespace, name } };
  const body = JSON.stringify({ apiVersion: "sim.kube32.io/v1alpha1", kind: "Explanation", spec });
  /** @type {{status: Sim.Explanation}} */
  const { status } = await api.request("POST", PATH, { body, signal });
  return status;
}

/** @param {string} text */
export function callout(text) {
  return h("p", { class: "callout" }, text);
}

/** @param {TabContext} context */
export async function renderWhy({ api, ref, signal }) {
  const status = await explain(api, ref, signal);
  const { summary, hints = [], problems = [], upcoming = [], logs = [], causes = [], containers = [], notes = [] } = status;
  const history = h("ol", { class: "rows causes" }, ...causes.flatMap((cause, index) => (cause.collapsed ? [] : causeItem(cause, index, ref))));
  return [
    h("p", {}, summary),
    ...section("Problems", problems),
    ...section("Due next", upcoming),
    ...logs.flatMap(({ pod, container, text }) => [
      h("h3", {}, `Last log lines of ${container} in ${pod}`),
      h("pre", { class: "excerpt" }, applyControls(text)),
    ]),
    ...hints.map(callout),
    ...section("Result per node", describeNodes(status)),
    ...(status.previewCommand ? [h("p", { class: "hint" }, h("code", {}, status.previewCommand), " looks for a fix.")] : []),
    ...(causes.length ? [h("h3", {}, "History"), history] : []),
    ...section("Containers", containers.map(({ name, message }) => `${name}: ${message}.`)),
    ...notes.map((note) => h("p", { class: "hint" }, `Note: ${note}.`)),
  ];
}

/**
 * @param {string} title
 * @param {string[]} lines
 */
function section(title, lines) {
  if (!lines.length) return [];
  return [h("h3", {}, title), h("ul", { class: "rows" }, ...lines.map((line) => h("li", {}, h("p", {}, ...allowBreaks(line)))))];
}

/**
 * Let a long path or taint wrap after a slash, instead of in the middle of a word.
 * @param {string} text
 */
function allowBreaks(text) {
  return text.split(/(?<=\w\/)/).flatMap((part) => [part, h("wbr")]);
}

/** @param {Sim.Explanation} explanation */
function describeNodes({ nodes = [], nodesLeftOut }) {
  const lines = [...Map.groupBy(nodes, (node) => node.reason)].map(([reason, group]) => {
    const subject = group.length > MAX_NAMED_NODES ? pluralize(group.length, "node") : group.map((node) => node.name).join(", ");
    return `${subject}: ${reason}`;
  });
  return nodesLeftOut ? [...lines, `and ${pluralize(nodesLeftOut, "more node")}`] : lines;
}

/**
 * @param {Sim.Cause} cause
 * @param {number} index
 * @param {Ref} ref
 */
function causeItem({ time, reason, message = "", actor, about, because = [], source = "Recorded", count, firstTime }, index, ref) {
  const facts = [`by ${actor}`];
  if (because.length) facts.push(`as a result of ${because.length === 1 ? "step" : "steps"} ${because.map((step) => step + 1).join(" and ")}`);
  if (source !== "Recorded") facts.push(source === "Event" ? "inferred from an event" : "inferred from the object");
  if (count) facts.push(`${count} times since ${formatTime(firstTime)}`);
  return h("li", { value: index + 1 },
    h("div", { class: "line" }, h("strong", {}, reason), h("time", {}, formatTime(time))),
    h("p", {}, ...allowBreaks(message)),
    h("p", { class: "about" }, ...describeSubject(about, ref), facts.join(", ")));
}

/**
 * Name the object that a cause affected, unless it is the selected one.
 * @param {Kube.Reference | undefined} about
 * @param {Ref} ref
 */
function describeSubject(about, ref) {
  const isSelected = about?.kind === ref.kind && about.name === ref.name && (about.namespace ?? "") === ref.namespace;
  if (!about?.kind || isSelected) return [];
  return [referenceLink(about, { "data-tab": "why" }, `${about.kind.toLowerCase()}/${about.name}`), ", "];
}
