// The scheduling preview form and its results.

import { $, h, setText } from "./dom.js";

const PATH = "apis/sim.kube32.io/v1alpha1/schedulingpreviews";
const MAX_NODES = 50;

export class Preview {
  constructor(api) {
    this.api = api;
    this.controller = null;
    $("preview-form").addEventListener("submit", (event) => {
      event.preventDefault();
      this.submit();
    });
    $("manifest").addEventListener("keydown", (event) => {
      if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) this.submit();
    });
  }

  async submit() {
    this.controller?.abort(); // Its answer must not replace this one's.
    const { signal } = (this.controller = new AbortController());
    const text = $("manifest").value;
    if (!text.trim()) {
      this.showError("Paste a manifest first.");
      return;
    }
    const spec = { profile: $("profile").value, text: text.toWellFormed() };
    const body = JSON.stringify({ apiVersion: "sim.kube32.io/v1alpha1", kind: "SchedulingPreview", spec });
    this.showResult("Loading…");
    try {
      const { status } = await this.api.request("POST", PATH, { body, signal });
      const placements = status?.placements ?? [];
      const placed = placements.filter((entry) => entry.node).length;
      const warnings = (status?.warnings ?? []).map((warning) => h("p", { class: "hint" }, String(warning)));
      const workloads = (status?.workloads ?? []).map(({ name, message }) => h("p", {}, `${name}: ${message}`));
      const summary = `${placed} of ${placements.length} ${placements.length === 1 ? "pod" : "pods"} can be scheduled.`;
      this.showResult(`${summary} Nothing was created.`, [...warnings, ...workloads, ...placements.map(placement)]);
    } catch (error) {
      if (!signal.aborted) this.showError(error.explain());
    }
  }

  showResult(text, children = []) {
    setText($("preview-status"), text);
    $("preview-status").className = "hint";
    $("placements").replaceChildren(...children);
  }

  showError(text) {
    this.showResult(text);
    $("preview-status").className = "error";
    $("preview-status").scrollIntoView({ block: "nearest" });
  }
}

function placement({ pod, namespace, owner, node, score, message, note, victims, tieBreak, nodes, nodesOmitted }) {
  nodes ??= [];
  const title = node ? `${pod} → ${node}` : `${pod}: unschedulable`;
  const evicts = victims?.length ? `evicts ${victims.map((entry) => entry.pod).join(", ")}` : "";
  if (node && message?.startsWith("Successfully assigned")) message = ""; // already shown in the title
  const tied = new Set(tieBreak);
  const plugins = Object.keys(nodes.find((result) => result.plugins)?.plugins ?? {});
  const about = [namespace, owner, Number.isInteger(score) && `score ${score}`, evicts, message, note].filter(Boolean).join(", ");
  const body = h("tbody", {});
  const ordered = [...nodes].sort((a, b) => Number(b.feasible) - Number(a.feasible));
  const show = (results) => body.append(...results.map((result) => nodeRow(result, plugins, tied)));
  show(ordered.slice(0, MAX_NODES));
  const table = h("table", {}, h("caption", { class: "hidden" }, `Per-node results for ${pod}`),
    h("thead", {}, h("tr", {}, ...["Node", "Score", ...plugins.map((name) => name.replace(/\B(?=[A-Z])/g, " ")), "Result"].map((text) => h("th", { scope: "col" }, text)))), body);
  const details = h("details", { class: "placement", "data-placed": String(Boolean(node)), open: !node && nodes.length <= MAX_NODES },
    h("summary", {}, h("strong", {}, title), h("span", { class: "about" }, about)), table);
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

function nodeRow({ name, feasible, reason, score, detail, plugins }, columns, tied) {
  const text = feasible ? detail || (tied.has(name) ? "fits, tied for the best score" : "fits") : [reason, detail].filter(Boolean).join(": ");
  return h("tr", { "data-feasible": String(Boolean(feasible)) },
    h("th", { scope: "row" }, name), h("td", {}, feasible ? String(score) : "–"),
    ...columns.map((plugin) => h("td", {}, String(plugins?.[plugin] ?? "–"))), h("td", {}, text));
}
