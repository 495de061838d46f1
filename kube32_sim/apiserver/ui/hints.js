// The server's hints about pending pods, such as a request that exceeds every board, or else their first problem.

/** @import { Api } from "./api.js" */
/** @import { PodRecord } from "./objects.js" */
import { isRefusal } from "./api.js";
import { $, sync } from "./dom.js";
import { displayName } from "./kinds.js";
import { Poller } from "./poller.js";
import { callout, explain } from "./why-tab.js";

const MAX_EXPLAINED = 3; // an Explanation evaluates every node

export class Hints {
  /** @param {Api} api */
  constructor(api) {
    this.api = api;
    /** @type {PodRecord[]} */
    this.pods = [];
    this.signature = "";
    this.poller = new Poller("hints", (signal) => this.load(signal), Infinity);
  }

  /**
   * Choose the pending pods to ask about: those with the largest memory requests, and one for each request and message.
   * @param {PodRecord[]} pending
   */
  update(pending) {
    const byRequest = Map.groupBy(pending.filter((pod) => pod.unschedulable), (pod) => `${pod.request} ${pod.message}`);
    this.pods = [...byRequest.values()].map(([pod]) => pod).toSorted((a, b) => b.request[0] - a.request[0]).slice(0, MAX_EXPLAINED);
    const signature = JSON.stringify(this.pods.map((pod) => [pod.key, pod.message]));
    if (signature !== this.signature) this.poller.invalidate();
    this.signature = signature;
  }

  /** @param {AbortSignal} signal */
  async load(signal) {
    const texts = [];
    for (const pod of this.pods) {
      try {
        const { hints = [], problems = [] } = await explain(this.api, pod, signal);
        const additions = [...hints, ...problems].filter((text) => text !== pod.message); // The pod's row has its message.
        texts.push(...additions.slice(0, 1).map((text) => `${displayName(pod)}: ${text}`));
      } catch (error) {
        // If the pod is gone, or the user may not create Explanations, there is nothing to add.
        if (!isRefusal(error)) throw error;
      }
    }
    sync($("hints"), new Set(texts), callout);
  }
}
