// List a resource, and then follow it with a watch.

/** @import { Api } from "./api.js" */
/** @import { Resource } from "./kinds.js" */
import { createApiError, hasCode, isDenied } from "./api.js";
import { may } from "./permissions.js";
import { Poller } from "./poller.js";

const PAGE_SIZE = 500;
const POLL_INTERVAL_MS = 2000;
const UNWATCHABLE_INTERVAL_MS = 5000; // Such a user polls all the time, and not only while another window is open.
const POLL_PAUSE_FACTOR = 5; // a large list waits this many times as long as it took
// The server ends each watch after a short time, so that a connection that has gone silent is noticed.
const WATCH_MS = 10_000;
const SILENT_MS = 15_000;

/**
 * It only lists, again and again, unless `mayWatch` is set and the user is permitted to watch. If a watch breaks off, it
 * dispatches "interrupted" and lists again. It does not resume, because a restarted server on a virtual clock would
 * accept the old cluster's revision.
 * @template {Kube.Item} Item
 */
export class Watch extends Poller {
  /**
   * @param {Api} api
   * @param {Resource} resource
   * @param {(items: Item[] | null) => void} onList It gets null if the user may not list them.
   * @param {(type: string, object: Item) => void} onEvent
   */
  constructor(api, resource, onList, onEvent) {
    super(resource.plural, (signal) => this.follow(signal), POLL_INTERVAL_MS);
    this.api = api;
    this.resource = resource;
    this.onList = onList;
    this.onEvent = onEvent;
    this.mayWatch = false;
    /** @type {AbortSignal | null} */
    this.watchSignal = null;
    /** @type {string | null} Identifies the last list that `onList` got, unless a watch has changed the objects since. */
    this.fingerprint = null;
  }

  /** @override */
  tick() {
    const isWatching = this.controller?.signal === this.watchSignal;
    if (!isWatching) super.tick();
  }

  /** @param {AbortSignal} signal */
  async follow(signal) {
    const scope = { namespace: this.api.namespace };
    const isStillDenied = hasCode(this.error, 403) && !may("list", this.resource, scope);
    if (isStillDenied) throw this.error;
    let version = await this.list(signal);
    const isWatchable = may("watch", this.resource, scope);
    const pause = POLL_PAUSE_FACTOR * (performance.now() - this.startedAt);
    this.intervalMs = Math.max(isWatchable ? POLL_INTERVAL_MS : UNWATCHABLE_INTERVAL_MS, pause);
    if (!this.mayWatch || !isWatchable) return;
    this.watchSignal = signal;
    try {
      while (version) version = await this.watch(version, signal);
    } catch (error) {
      if (hasCode(error, 403)) return; // The next list tells whether that is still permitted.
      throw error;
    }
    this.reset();
  }

  /**
   * @param {AbortSignal} signal
   * @param {number} limit
   * @returns {Promise<string | null>}
   */
  async list(signal, limit = PAGE_SIZE) {
    const items = [];
    /** @type {NonNullable<Kube.List<Item>["metadata"]>} */
    let metadata = {};
    try {
      do {
        const query = { limit, simSummary: true, ...(metadata.continue && { continue: metadata.continue }) };
        /** @type {Kube.List<Item>} */
        const page = await this.api.request("GET", this.api.collectionPath(this.resource), { query, signal });
        items.push(...page.items);
        metadata = page.metadata ?? {};
      } while (metadata.continue);
    } catch (error) {
      // During a skip, the history may expire between two pages. Like client-go's pager, ask for all objects at once.
      if (hasCode(error, 410) && metadata.continue) return this.list(signal, 0);
      if (isDenied(error)) this.deliver(null);
      throw error;
    }
    this.deliver(items);
    return metadata.resourceVersion ?? null;
  }

  /**
   * Pass a list on only if it is news, because each change makes the page load all its other lists.
   * @param {Item[] | null} items
   */
  deliver(items) {
    const fingerprint = items?.map(({ metadata }) => `${metadata.name}@${metadata.resourceVersion}`).join() ?? "denied";
    if (fingerprint !== this.fingerprint) this.onList(items);
    this.fingerprint = fingerprint;
  }

  /**
   * Run one watch. Return the resourceVersion from which to continue, or null if the objects must be listed again.
   * @param {string} version
   * @param {AbortSignal} stopSignal
   */
  async watch(version, stopSignal) {
    const startedAt = performance.now();
    const query = { watch: true, allowWatchBookmarks: true, resourceVersion: version, timeoutSeconds: WATCH_MS / 1000, simSummary: true };
    const signal = AbortSignal.any([stopSignal, AbortSignal.timeout(SILENT_MS)]);
    const response = await this.api.open("GET", this.api.collectionPath(this.resource), { query, signal });
    this.report("live");
    try {
      for await (const line of this.api.readLines(response, signal)) {
        /** @type {Kube.WatchEvent<Item>} */
        const { type, object } = JSON.parse(line);
        if (type === "ERROR") throw createApiError(object.code ?? 500, object);
        this.fingerprint = null;
        if (type !== "BOOKMARK") this.onEvent(type, object);
        version = object.metadata.resourceVersion;
      }
      if (performance.now() - startedAt >= WATCH_MS) return version;
    } catch (error) {
      const hasBrokenOff = hasCode(error, 0, 410) && !signal.aborted;
      if (!hasBrokenOff) throw error;
    }
    this.dispatchEvent(new Event("interrupted"));
    return null;
  }
}
