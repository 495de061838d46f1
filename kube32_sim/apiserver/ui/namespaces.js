// The control that limits the page to a namespace.

/** @import { Api } from "./api.js" */
/** @import { PageLocation } from "./location.js" */
import { isRefusal } from "./api.js";
import { $, h, setText, sync } from "./dom.js";
import { Poller } from "./poller.js";

const PATH = "api/v1/namespaces";
const MAX_SUGGESTIONS = 500;
const MISSING_INTERVAL_MS = 2000;

/**
 * Return the poller that checks whether the chosen namespace exists.
 * @param {Api} api
 * @param {PageLocation} page
 */
export function setUpNamespaces(api, page) {
  $("namespace").value = api.namespace;
  $("namespace-form").addEventListener("submit", (event) => {
    event.preventDefault();
    page.update({ namespace: $("namespace").value.trim() });
  });
  $("namespace").addEventListener("focus", async () => {
    // A user who may not list namespaces can still type one.
    /** @type {Promise<Kube.List<Kube.Item>>} */
    const request = api.request("GET", PATH, { query: { limit: MAX_SUGGESTIONS } });
    const { items } = await request.catch(() => ({ items: [] }));
    sync($("namespaces"), new Set(items.map(({ metadata }) => metadata.name)), (value) => h("option", { value }));
  });
  const poller = new Poller("namespace", async (signal) => {
    let isMissing = false;
    try {
      isMissing = Boolean(api.namespace) && !(await api.find(`${PATH}/${api.namespace}`, { signal }));
    } catch (error) {
      if (!isRefusal(error)) throw error;
    }
    poller.intervalMs = isMissing ? MISSING_INTERVAL_MS : Infinity; // Any change in the namespace triggers a poll.
    setText($("no-namespace"), isMissing ? `There is no namespace ${api.namespace}. Clear the field to see all namespaces.` : "");
  }, Infinity);
  return poller;
}
