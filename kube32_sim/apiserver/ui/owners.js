// Follow ownerReferences by UID. A name says nothing: it may be cut off, be a coincidence, or belong to a successor.

/** @import { Api } from "./api.js" */
/** @import { Ref } from "./kinds.js" */
import { isDenied } from "./api.js";
import { objectPath, toRef } from "./kinds.js";

const MAX_OWNERS = 10;

/**
 * @param {{ownerReferences?: Kube.OwnerReference[]}} metadata
 * @param {string[]} uids
 */
export function isOwnedByAny({ ownerReferences = [] }, uids) {
  return ownerReferences.some(({ uid }) => uids.includes(uid));
}

/**
 * Return an object's owners, and then theirs, each once. `ref` is null for an owner that the page cannot show.
 * @param {Api} api
 * @param {Kube.Metadata} metadata
 * @param {AbortSignal} signal
 */
export async function listOwners(api, { namespace, ownerReferences = [] }, signal) {
  /** @type {Map<string, {kind: string, name: string, ref: Ref | null, isDeleted: boolean}>} */
  const owners = new Map();
  const queue = [...ownerReferences];
  for (const reference of queue) {
    const { kind, name, uid } = reference;
    // In kube32 0.2.0, a pod names its Deployment, and so does its ReplicaSet.
    if (owners.has(uid) || owners.size === MAX_OWNERS) continue;
    const ref = toRef({ ...reference, namespace });
    const found = ref ? await findIfPermitted(api, ref, signal) : undefined;
    const isDeleted = found !== undefined && found?.metadata.uid !== uid;
    owners.set(uid, { kind, name, ref: found && !isDeleted ? ref : null, isDeleted });
    if (!isDeleted) queue.push(...(found?.metadata.ownerReferences ?? []));
  }
  return [...owners.values()];
}

/**
 * Return the Service that a Device owns, or null. Someone else's Service may have taken its name.
 * @param {Api} api
 * @param {Kube.Metadata} metadata
 * @param {AbortSignal} signal
 */
export async function findDeviceService(api, { namespace, name, uid }, signal) {
  /** @type {Ref} */
  const ref = { kind: "Service", namespace, name };
  const service = await findIfPermitted(api, ref, signal);
  return service && isOwnedByAny(service.metadata, [uid]) ? ref : null;
}

/**
 * Return an object, null if it does not exist, or undefined if the user may not read it.
 * @param {Api} api
 * @param {Ref} ref
 * @param {AbortSignal} signal
 * @returns {Promise<Kube.Item | null | undefined>}
 */
async function findIfPermitted(api, ref, signal) {
  try {
    return await api.find(objectPath(ref), { signal });
  } catch (error) {
    if (isDenied(error)) return undefined;
    throw error;
  }
}
