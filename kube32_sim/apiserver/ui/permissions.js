// What the user may do, so that the page offers nothing that the server would refuse.
// Whatever is not known counts as permitted, because a refusal explains itself and a missing link does not.

/** @import { Api } from "./api.js" */
/** @import { Ref, Resource } from "./kinds.js" */
import { isRefusal } from "./api.js";
import { CLOCKS, ENDPOINT_SLICES, EVENTS, KINDS, groupOf, simulatorResource } from "./kinds.js";
import { Poller } from "./poller.js";

/** @typedef {"status" | "events" | "logs" | "yaml" | "why"} Tab */

const CLUSTER = "*"; // No namespace has this name, so its rules are those that hold everywhere.
const POLL_INTERVAL_MS = 120_000; // The Clock reports changes to roles and bindings, which trigger an earlier poll.
const INTERVAL_WITHOUT_CLOCK_MS = 10_000;

/** @type {Map<string, Kube.Rule[] | null>} The rules of each namespace that the page has asked about. Null is unknown. */
const rulesByScope = new Map([[CLUSTER, null]]);
/** @type {Poller | undefined} */
let poller;

/**
 * Return the poller that loads the user's rules.
 * @param {Api} api
 * @param {() => void} onChange Called when `may` has new answers.
 */
export function followPermissions(api, onChange) {
  if (api.namespace) rulesByScope.set(api.namespace, null);
  let isRestricted = false;
  const created = new Poller("permissions", async (signal) => {
    // The rules of system:masters need not be written down anywhere.
    const everything = { resourceAttributes: { verb: "*", group: "*", resource: "*" } };
    isRestricted ||= (await review(api, "SelfSubjectAccessReview", everything, signal))?.allowed === false;
    // This loop also reaches the namespaces about which `onChange` asks.
    for (const [namespace, before] of rulesByScope) {
      const status = isRestricted ? await review(api, "SelfSubjectRulesReview", { namespace }, signal) : null;
      const rules = status && !status.incomplete ? (status.resourceRules ?? []) : null;
      rulesByScope.set(namespace, rules);
      if (JSON.stringify(rules) !== JSON.stringify(before)) onChange();
    }
    created.intervalMs = may("get", CLOCKS, { name: "cluster" }) ? POLL_INTERVAL_MS : INTERVAL_WITHOUT_CLOCK_MS;
  }, POLL_INTERVAL_MS);
  poller = created;
  return created;
}

export function reloadPermissions() {
  poller?.invalidate();
}

/**
 * Return the status of a review, or null if the user may not even ask, like an anonymous one.
 * @param {Api} api
 * @param {string} kind
 * @param {object} spec
 * @param {AbortSignal} signal
 */
async function review(api, kind, spec, signal) {
  const apiVersion = "authorization.k8s.io/v1";
  const body = JSON.stringify({ apiVersion, kind, spec });
  try {
    /** @type {{status: {allowed?: boolean, incomplete?: boolean, resourceRules?: Kube.Rule[]}}} */
    const { status } = await api.request("POST", `apis/${apiVersion}/${kind.toLowerCase()}s`, { body, signal });
    return status;
  } catch (error) {
    if (isRefusal(error)) return null;
    throw error;
  }
}

/**
 * Return whether the user may make a request. Follows `RuleAllows` in `plugin/pkg/auth/authorizer/rbac` of Kubernetes.
 * @param {string} verb
 * @param {Resource} resource
 * @param {{namespace?: string, name?: string, subresource?: string}} target
 */
export function may(verb, { api, plural, namespaced }, { namespace, name = "", subresource } = {}) {
  const spellings = subresource ? [`${plural}/${subresource}`, `*/${subresource}`] : [plural];
  /** @param {Kube.Rule} rule */
  const allows = ({ verbs, apiGroups = [], resources = [], resourceNames = [] }) =>
    covers(verbs, [verb]) && covers(apiGroups, [groupOf(api)]) && covers(resources, spellings)
    && (!resourceNames.length || resourceNames.includes(name));
  const scopes = namespaced && namespace ? [CLUSTER, namespace] : [CLUSTER];
  return scopes.some((scope) => findRules(scope)?.some(allows) ?? true);
}

/**
 * @param {string[]} granted
 * @param {string[]} spellings
 */
function covers(granted, spellings) {
  return granted.some((entry) => entry === "*" || spellings.includes(entry));
}

/**
 * Return the rules of a namespace, and have them loaded if nobody has asked for them yet.
 * @param {string} scope
 */
function findRules(scope) {
  if (!rulesByScope.has(scope)) {
    rulesByScope.set(scope, null);
    reloadPermissions();
  }
  return rulesByScope.get(scope);
}

/**
 * Return whether an object's detail view has a tab that this user may read.
 * @param {Ref} ref
 * @param {string} tab
 */
export function mayOpen(ref, tab) {
  const { kind, namespace } = ref;
  if (!may("get", KINDS[kind], ref)) return false;
  if (tab === "events") return may("list", EVENTS, { namespace });
  if (tab === "why") return may("create", simulatorResource("explanations"));
  if (tab !== "logs") return true;
  if (kind === "Pod") return may("get", KINDS.Pod, { ...ref, subresource: "log" });
  if (kind === "Service" && !may("list", ENDPOINT_SLICES, { namespace })) return false; // Only those name its pods.
  return kind !== "FirmwareRollout" && may("list", KINDS.Pod, { namespace }) && may("get", KINDS.Pod, { namespace, subresource: "log" });
}

/**
 * Say what a panel lacks.
 * @param {Resource[]} resources
 * @param {string} namespace The one that the page is limited to, or "".
 */
export function describeDenial(resources, namespace) {
  const names = new Intl.ListFormat("en", { type: "disjunction" }).format(resources.map(({ plural }) => plural));
  const place = namespace ? ` in ${namespace}` : " in all namespaces";
  return `You may not list ${names}${resources.some(({ namespaced }) => namespaced) ? place : ""}.`;
}
