// The kinds of object that have a detail view, and references to them.

/** @typedef {Kube.Viewable["kind"]} Kind */
/** @typedef {{kind: Kind, namespace?: string, name: string}} Ref */
/** @typedef {{api: string, plural: string, namespaced: boolean}} Resource */

/** @type {Record<Kind, Resource>} */
export const KINDS = {
  Node: { api: "api/v1", plural: "nodes", namespaced: false },
  Pod: { api: "api/v1", plural: "pods", namespaced: true },
  Service: { api: "api/v1", plural: "services", namespaced: true },
  Deployment: { api: "apis/apps/v1", plural: "deployments", namespaced: true },
  ReplicaSet: { api: "apis/apps/v1", plural: "replicasets", namespaced: true },
  ReplicationController: { api: "api/v1", plural: "replicationcontrollers", namespaced: true },
  StatefulSet: { api: "apis/apps/v1", plural: "statefulsets", namespaced: true },
  DaemonSet: { api: "apis/apps/v1", plural: "daemonsets", namespaced: true },
  Job: { api: "apis/batch/v1", plural: "jobs", namespaced: true },
  CronJob: { api: "apis/batch/v1", plural: "cronjobs", namespaced: true },
  Device: { api: "apis/kube32.io/v1", plural: "devices", namespaced: true },
  FirmwareRollout: { api: "apis/kube32.io/v1", plural: "firmwarerollouts", namespaced: false },
};

export const EVENTS = { api: "api/v1", plural: "events", namespaced: true };
export const ENDPOINT_SLICES = { api: "apis/discovery.k8s.io/v1", plural: "endpointslices", namespaced: true };
export const CLAIMS = { api: "api/v1", plural: "persistentvolumeclaims", namespaced: true };
export const CLOCKS = simulatorResource("clocks");

/** @param {string} plural */
export function simulatorResource(plural) {
  return { api: "apis/sim.kube32.io/v1alpha1", plural, namespaced: false };
}

/**
 * Return the group of an `apiVersion`, or of a resource's `api`. That of the core group is "".
 * @param {string} apiVersion
 */
export function groupOf(apiVersion) {
  return apiVersion.replace(/^apis?\//, "").split("/").at(-2) ?? "";
}

/**
 * @param {string} kind
 * @returns {kind is Kind}
 */
function isKind(kind) {
  return Object.hasOwn(KINDS, kind);
}

/**
 * Return null for an object without a detail view, such as a custom resource that is also called Job.
 * @param {Kube.Reference} reference
 * @returns {Ref | null}
 */
export function toRef({ apiVersion, kind, namespace, name }) {
  if (!isKind(kind) || (apiVersion && groupOf(apiVersion) !== groupOf(KINDS[kind].api))) return null;
  return { kind, namespace: KINDS[kind].namespaced ? namespace : "", name };
}

/**
 * Format a reference as `node/NAME` or `pod/NAMESPACE/NAME`.
 * @param {Ref} ref
 */
export function formatRef({ kind, namespace, name }) {
  const prefix = kind.toLowerCase();
  return KINDS[kind].namespaced ? `${prefix}/${namespace}/${name}` : `${prefix}/${name}`;
}

/**
 * Parse the result of `formatRef`. Return null if the text is not a reference.
 * @param {string} text
 * @returns {Ref | null}
 */
export function parseRef(text) {
  const [prefix, ...parts] = text.split("/");
  const kind = Object.keys(KINDS).filter(isKind).find((name) => name.toLowerCase() === prefix);
  // The text comes from the URL. Dots would lead the page's requests, and the user's token, to another path.
  if (!kind || parts.some((part) => ["", ".", ".."].includes(part))) return null;
  const namespace = KINDS[kind].namespaced ? parts.shift() : "";
  return parts.length ? { kind, namespace, name: parts.join("/") } : null;
}

/** @param {Ref} ref */
export function objectPath({ kind, namespace = "", name }) {
  const { api, plural, namespaced } = KINDS[kind];
  const scope = namespaced ? `namespaces/${encodeURIComponent(namespace)}/` : "";
  return `${api}/${scope}${plural}/${encodeURIComponent(name)}`;
}

/**
 * Return an object's name, preceded by its namespace unless that is `default`.
 * @param {{namespace?: string, name: string}} ref
 */
export function displayName({ namespace, name }) {
  return namespace && namespace !== "default" ? `${namespace}/${name}` : name;
}

export const compareNames = new Intl.Collator("en", { numeric: true }).compare;
