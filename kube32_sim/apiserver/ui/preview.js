// The scheduling preview form and its results.

/** @import { Api } from "./api.js" */
import { explainError } from "./api.js";
import { $, h, setText } from "./dom.js";
import { pluralize } from "./health.js";
import { KINDS, displayName, simulatorResource } from "./kinds.js";
import { may } from "./permissions.js";

const PREVIEWS = simulatorResource("schedulingpreviews");
const MAX_NODES = 50;
const DRAFT_KEY = "kube32-sim-manifest";
const MAX_DRAFT_LENGTH = 1_000_000; // Browsers limit the storage.
const RESULTS = { Starts: "", DoesNotStart: ", but would not run", NotPlaced: ": unschedulable", NotCreated: ": would not be created" };

export class Preview {
  /** @param {Api} api */
  constructor(api) {
    this.api = api;
    /** @type {AbortController | null} */
    this.controller = null;
    /** @type {{text: string, profile: string} | null} What the result that is shown is about. */
    this.asked = null;
    $("preview-form").addEventListener("input", () => this.markIfOld());
    $("preview-form").addEventListener("submit", (event) => {
      event.preventDefault();
      this.submit();
    });
    $("manifest").addEventListener("keydown", (event) => {
      if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) this.submit();
    });
    // The user's own text outlasts the reload for a new server or namespace.
    $("manifest").value = sessionStorage.getItem(DRAFT_KEY) ?? "";
    $("manifest").addEventListener("input", () => {
      const { value } = $("manifest");
      sessionStorage.setItem(DRAFT_KEY, value.length <= MAX_DRAFT_LENGTH ? value : "");
      drawLineNumbers();
    });
    $("manifest").addEventListener("scroll", drawLineNumbers);
    drawLineNumbers();
  }

  drawAccess() {
    const isPermitted = may("create", PREVIEWS) && may("list", KINDS.Node) && may("list", KINDS.Pod);
    $("preview-form").hidden = !isPermitted;
    $("no-preview").hidden = isPermitted;
  }

  /** An old result stays, because the user may be working through its errors. */
  markIfOld() {
    const { asked } = this;
    const isOld = asked !== null && (asked.text !== $("manifest").value || asked.profile !== $("profile").value);
    $("preview-old").hidden = !isOld;
  }

  async submit() {
    this.controller?.abort(); // Its answer must not replace this one's.
    const { signal } = (this.controller = new AbortController());
    const text = $("manifest").value;
    const profile = $("profile").value;
    this.asked = { text, profile };
    if (!text.trim()) {
      this.showResult("Paste a manifest first.", "error");
      return;
    }
    const spec = { profile, namespace: this.api.namespace, text: text.toWellFormed() };
    const body = JSON.stringify({ apiVersion: "sim.kube32.io/v1alpha1", kind: "SchedulingPreview", spec });
    this.showResult("Loading…");
    try {
      /** @type {{status: Sim.Preview}} */
      const { status } = await this.api.request("POST", this.api.collectionPath(PREVIEWS), { body, signal });
      const { placements = [], problems = [], workloads = [], cronJobs = [], warnings = [] } = status;
      const caveats = warnings.filter((warning) => !problems.includes(warning));
      const answer = describeAnswer(status);
      const isQualified = !problems.length && caveats.length > 0;
      const tone = problems.length ? "error" : "good";
      this.showResult(isQualified ? `${answer} But see ${pluralize(caveats.length, "warning")}:` : answer, isQualified ? "warning" : tone, [
        ...caveats.map((warning) => h("p", { class: "callout" }, warning)),
        ...workloads.map(({ namespace, name, message }) => h("p", {}, `${name} in ${namespace}: ${message}`)),
        ...cronJobs.map((key) => h("p", {}, `CronJob ${key}: a run would be placed and start`)),
        ...placements.map(placement),
      ]);
    } catch (error) {
      if (!signal.aborted) this.showResult(explainError(error), "error");
    }
  }

  /**
   * @param {string} text
   * @param {"hint" | "good" | "warning" | "error"} tone
   * @param {Node[]} children
   */
  showResult(text, tone = "hint", children = []) {
    setText($("preview-status"), text);
    $("preview-status").className = tone;
    $("placements").replaceChildren(...children);
    this.markIfOld();
    $("preview-status").scrollIntoView({ block: "nearest" });
  }
}

function drawLineNumbers() {
  const { value, scrollTop } = $("manifest");
  setText($("line-numbers"), value.split("\n").map((_, index) => index + 1).join("\n"));
  $("line-numbers").style.translate = `0 ${-scrollTop}px`;
}

/**
 * The server's `problems` alone decide between yes and no, as they do for the `preview` command.
 * @param {Sim.Preview} status
 */
function describeAnswer({ problems = [], placements = [], workloads = [], cronJobs = [] }) {
  if (problems.length) return `No: ${problems.join(";\n")}.`;
  if (placements.length) return `Yes: ${pluralize(placements.length, "pod")} would be placed and start. Nothing was created.`;
  if (cronJobs.length) return `Yes: ${pluralize(cronJobs.length, "CronJob")} would run. Nothing was created.`;
  return workloads.some(({ deleted }) => deleted.length) ? "Yes: pods would only be deleted." : "Yes: no pod would change.";
}

/** @param {Sim.Placement} placement */
function placement({ pod, namespace, owner, node, result, score, message, note, victims, tieBreak, nodes, nodesOmitted }) {
  nodes ??= [];
  const title = `${displayName({ namespace, name: pod })}${node ? ` → ${node}` : ""}${RESULTS[result]}`;
  const evicts = victims?.length ? `evicts ${victims.map((entry) => entry.pod).join(", ")}` : "";
  if (node && message?.startsWith("Successfully assigned")) message = ""; // already shown in the title
  const tied = new Set(tieBreak);
  const plugins = Object.keys(nodes.find((entry) => entry.plugins)?.plugins ?? {});
  const about = [owner, Number.isInteger(score) && `score ${score}`, evicts, message, note].filter(Boolean).join(", ");
  const body = h("tbody", {});
  /** @param {Sim.NodeResult} entry */
  const rank = (entry) => Number(entry.feasible ?? false) + Number(entry.name === node);
  const ordered = nodes.toSorted((a, b) => rank(b) - rank(a));
  /** @param {Sim.NodeResult[]} results */
  const show = (results) => body.append(...results.map((entry) => nodeRow(entry, plugins, tied)));
  show(ordered.slice(0, MAX_NODES));
  const table = h("table", {}, h("caption", { class: "hidden" }, `Per-node results for ${pod}`),
    h("thead", {}, h("tr", {}, ...["Node", "Score", ...plugins.map((name) => name.replace(/\B(?=[A-Z])/g, " ")), "Result"].map((text) => h("th", { scope: "col" }, text)))), body);
  const details = h("details", { class: "placement", "data-result": result, open: !node && nodes.length <= MAX_NODES },
    h("summary", {}, h("strong", {}, title), h("span", { class: "about" }, about)), nodes.length ? table : "");
  if (ordered.length > MAX_NODES) {
    const more = h("button", { type: "button", class: "quiet", onclick: () => {
      show(ordered.slice(MAX_NODES));
      more.remove();
    } }, `Show ${ordered.length - MAX_NODES} more`);
    details.append(more);
  }
  if (nodesOmitted) details.append(h("p", { class: "hint" }, `and ${nodesOmitted} more nodes`));
  return details;
}

/**
 * @param {Sim.NodeResult} result
 * @param {string[]} columns
 * @param {Set<string>} tied
 */
function nodeRow({ name, feasible, reason, score, detail, plugins }, columns, tied) {
  const text = feasible ? detail || (tied.has(name) ? "fits, tied for the best score" : "fits") : [reason, detail].filter(Boolean).join(": ");
  return h("tr", { "data-feasible": String(Boolean(feasible)) },
    h("th", { scope: "row" }, name), h("td", {}, feasible ? String(score) : "–"),
    ...columns.map((plugin) => h("td", {}, String(plugins?.[plugin] ?? "–"))), h("td", {}, text));
}
