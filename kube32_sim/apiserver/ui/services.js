// The list of Services and their endpoints.

import { isRefusal } from "./api.js";
import { KINDS } from "./kinds.js";
import { PolledList } from "./polled-list.js";

const SLICES = { api: "apis/discovery.k8s.io/v1", plural: "endpointslices", namespaced: true };
const SERVICE_LABEL = "kubernetes.io/service-name";

/** The Services of Devices are left to `deviceList`, unless the user may not list Devices. */
export function createServiceList(state, api, deviceList) {
  return new PolledList(api, {
    id: "services",
    emptyText: "No Services.",
    resources: [KINDS.get("Service"), SLICES],
    buildRows([services, slices]) {
      const byService = Map.groupBy(slices.items, ({ metadata }) => `${metadata.namespace}/${metadata.labels?.[SERVICE_LABEL]}`);
      return services.items.filter((service) => deviceList.denied || !belongsToDevice(service)).map((service) => {
        const { namespace, name } = service.metadata;
        const endpoints = slices.complete ? endpointRecords(byService.get(`${namespace}/${name}`) ?? [], state) : null;
        return { ref: { kind: "Service", namespace, name }, ...summarizeService(service, endpoints) };
      });
    },
  });
}

function belongsToDevice({ metadata }) {
  return (metadata.ownerReferences ?? []).some(({ apiVersion, kind }) => apiVersion === "kube32.io/v1" && kind === "Device");
}

/** Return the records of one Service's endpoints, or null if they cannot be listed. */
export async function loadEndpoints(api, state, { namespace, name }, signal) {
  const options = { query: { labelSelector: `${SERVICE_LABEL}=${name}` }, signal };
  try {
    return endpointRecords((await api.request("GET", api.collectionPath(SLICES, namespace), options)).items, state);
  } catch (error) {
    if (isRefusal(error)) return null;
    throw error;
  }
}

/** Return {address, pod, node, ready, unreachable} for each endpoint. A pod that is in several slices counts once. */
function endpointRecords(slices, state) {
  const records = new Map();
  for (const { addresses: [address], conditions, nodeName: node, targetRef } of slices.flatMap((slice) => slice.endpoints ?? [])) {
    const pod = targetRef?.kind === "Pod" ? targetRef : null;
    const unreachable = Boolean(state.nodes.get(node)?.unreachable);
    // The pods of a board share its address.
    records.set(pod?.name ?? address, { address, pod, node, ready: conditions?.ready ?? true, unreachable });
  }
  return [...records.values()];
}

/** Return the fields of a Service's row in a `PolledList`. `endpoints` is null if they are unknown. */
export function summarizeService(service, endpoints) {
  const { spec = {} } = service;
  if (spec.type === "ExternalName") return { tone: "done", amount: "", text: `Alias of ${spec.externalName}` };
  if (!endpoints) return { tone: "done", amount: "", text: "Endpoints unknown" };
  if (!endpoints.length && belongsToDevice(service)) {
    return { tone: "done", amount: "", tab: "why", text: "Its Device has no driver pod, and may be idle." };
  }
  const ready = endpoints.filter((endpoint) => endpoint.ready);
  const total = endpoints.length;
  // kube32 leaves the pods of an unreachable node ready, although they cannot answer.
  const done = ready.filter((endpoint) => !endpoint.unreachable).length;
  const counts = { done, total, amount: `${ready.length} ready, ${total - ready.length} not ready` };
  const outage = describeUnreachable(endpoints);
  if (done) return { ...counts, tone: done < total ? "waiting" : "good", text: outage };
  const text = [ready.length ? "" : "No ready endpoints.", outage].join(" ").trim();
  return { ...counts, tone: "bad", tab: "why", text };
}

function describeUnreachable(endpoints) {
  const lost = endpoints.filter((endpoint) => endpoint.unreachable);
  if (!lost.length) return "";
  const nodes = new Set(lost.map((endpoint) => endpoint.node));
  const place = nodes.size === 1 ? `unreachable node ${lost[0].node}` : `${nodes.size} unreachable nodes`;
  if (endpoints.length === 1) return `Its only endpoint is on ${place}.`;
  return `${lost.length} of ${endpoints.length} endpoints ${lost.length === 1 ? "is" : "are"} on ${place}.`;
}
