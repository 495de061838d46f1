// The volume claims of pods, for the Status tab.

/** @import { TabContext } from "./details.js" */
/** @import { PodRecord } from "./objects.js" */
/** @import { Fact } from "./status-tab.js" */
import { isDenied } from "./api.js";
import { h } from "./dom.js";
import { CLAIMS, compareNames } from "./kinds.js";
import { objectLink } from "./location.js";
import { may } from "./permissions.js";

const MAX_CLAIMS = 10; // Each takes a request.
const SELECTED_NODE = "volume.kubernetes.io/selected-node";

/**
 * Name the claims of an object's pods, each with its phase, its size and its node.
 * @param {PodRecord[] | null} pods
 * @param {TabContext} context
 * @returns {Promise<Fact>}
 */
export async function describeClaims(pods, context) {
  const names = [...new Set(pods?.flatMap((pod) => pod.claims))].toSorted(compareNames);
  const items = await Promise.all(names.slice(0, MAX_CLAIMS).map(async (name) => h("li", {}, name, ...(await describeState(name, context)))));
  if (names.length > MAX_CLAIMS) items.push(h("li", {}, `and ${names.length - MAX_CLAIMS} more`));
  return [names.length > 1 ? "Claims" : "Claim", names.length && h("ul", { class: "claims" }, ...items)];
}

/**
 * Return what follows a claim's name, which is nothing if the user may not read it.
 * @param {string} name
 * @param {TabContext} context
 */
async function describeState(name, { api, ref: { namespace = "" }, signal }) {
  if (!may("get", CLAIMS, { namespace, name })) return [];
  try {
    /** @type {Kube.Claim | null} */
    const claim = await api.find(`${api.collectionPath(CLAIMS, namespace)}/${encodeURIComponent(name)}`, { signal });
    if (!claim) return [": not found"];
    const node = claim.metadata.annotations?.[SELECTED_NODE];
    const state = `: ${[claim.status?.phase ?? "Pending", claim.spec?.resources?.requests?.storage].filter(Boolean).join(", ")}`;
    return node ? [`${state}, on `, objectLink({ kind: "Node", name: node }, {}, node)] : [state];
  } catch (error) {
    if (isDenied(error)) return [];
    throw error;
  }
}
