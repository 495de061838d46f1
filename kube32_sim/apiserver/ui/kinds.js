// The kinds of object that have a detail view, and references to them. A reference is {kind, namespace, name}.

export const KINDS = new Map([
  ["Node", { api: "api/v1", plural: "nodes", namespaced: false }],
  ["Pod", { api: "api/v1", plural: "pods", namespaced: true }],
  ["Service", { api: "api/v1", plural: "services", namespaced: true }],
  ["Deployment", { api: "apis/apps/v1", plural: "deployments", namespaced: true }],
  // The list leaves out those of Deployments, of which there may be ten for each.
  ["ReplicaSet", { api: "apis/apps/v1", plural: "replicasets", namespaced: true, query: { labelSelector: "!pod-template-hash" } }],
  ["StatefulSet", { api: "apis/apps/v1", plural: "statefulsets", namespaced: true }],
  ["DaemonSet", { api: "apis/apps/v1", plural: "daemonsets", namespaced: true }],
  ["Job", { api: "apis/batch/v1", plural: "jobs", namespaced: true }],
  ["CronJob", { api: "apis/batch/v1", plural: "cronjobs", namespaced: true }],
  ["Device", { api: "apis/kube32.io/v1", plural: "devices", namespaced: true }],
  ["FirmwareRollout", { api: "apis/kube32.io/v1", plural: "firmwarerollouts", namespaced: false }],
]);

export const EVENTS = { api: "api/v1", plural: "events", namespaced: true };

/** Format a reference as `node/NAME` or `pod/NAMESPACE/NAME`. */
export function formatRef({ kind, namespace, name }) {
  const prefix = kind.toLowerCase();
  return KINDS.get(kind)?.namespaced ? `${prefix}/${namespace}/${name}` : `${prefix}/${name}`;
}

/** Parse the result of `formatRef`. Return null if the text is not a reference. */
export function parseRef(text) {
  const [prefix, ...parts] = text.split("/");
  const kind = [...KINDS.keys()].find((name) => name.toLowerCase() === prefix);
  // The text comes from the URL. Dots would lead the page's requests, and the user's token, to another path.
  if (!kind || parts.some((part) => ["", ".", ".."].includes(part))) return null;
  const namespace = KINDS.get(kind).namespaced ? parts.shift() : "";
  return parts.length ? { kind, namespace, name: parts.join("/") } : null;
}

export function objectPath({ kind, namespace, name }) {
  const { api, plural, namespaced } = KINDS.get(kind);
  const scope = namespaced ? `namespaces/${encodeURIComponent(namespace)}/` : "";
  return `${api}/${scope}${plural}/${encodeURIComponent(name)}`;
}

/** Return an object's name, preceded by its namespace unless that is `default`. */
export function displayName({ namespace, name }) {
  return namespace && namespace !== "default" ? `${namespace}/${name}` : name;
}

export const compareNames = new Intl.Collator("en", { numeric: true }).compare;
