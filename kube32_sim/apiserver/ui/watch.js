// List a resource, and then follow it with a watch.

import { ApiError, createApiError, isDenied } from "./api.js";
import { Poller } from "./poller.js";

const PAGE_SIZE = 500;
const POLL_INTERVAL_MS = 2000;
const POLL_PAUSE_FACTOR = 5; // a large list waits this many times as long as it took
// The server ends each watch after a short time, so that a connection that has gone silent is noticed.
const WATCH_MS = 10_000;
const SILENT_MS = 15_000;

/**
 * Calls the handlers list(items) and event(type, object), where `items` is null if the user may not list them.
 *
 * It only lists, again and again, unless `mayWatch` is set. If a watch breaks off, it dispatches "interrupted" and lists
 * again. It does not resume, because a restarted server on a virtual clock would accept the old cluster's revision.
 */
export class Watch extends Poller {
  constructor(api, resource, handlers) {
    super(resource.plural, (signal) => this.follow(signal), POLL_INTERVAL_MS);
    Object.assign(this, { api, resource, handlers });
    this.mayWatch = false;
    this.watchSignal = null;
  }

  tick() {
    const isWatching = this.controller?.signal === this.watchSignal;
    if (!isWatching) super.tick();
  }

  async follow(signal) {
    let version = await this.list(signal);
    this.intervalMs = Math.max(POLL_INTERVAL_MS, POLL_PAUSE_FACTOR * (performance.now() - this.startedAt));
    if (!this.mayWatch) return;
    this.watchSignal = signal;
    while (version) version = await this.watch(version, signal);
    this.reset();
  }

  async list(signal, limit = PAGE_SIZE) {
    const items = [];
    let metadata = {};
    try {
      do {
        const query = { limit, simSummary: true, ...(metadata.continue && { continue: metadata.continue }) };
        const page = await this.api.request("GET", this.api.collectionPath(this.resource), { query, signal });
        items.push(...page.items);
        ({ metadata } = page);
      } while (metadata.continue);
    } catch (error) {
      // During a skip, the history may expire between two pages. Like client-go's pager, ask for all objects at once.
      if (error.code === 410 && metadata.continue) return this.list(signal, 0);
      if (isDenied(error)) this.handlers.list(null);
      throw error;
    }
    this.handlers.list(items);
    return metadata.resourceVersion;
  }

  /** Run one watch. Return the resourceVersion from which to continue, or null if the objects must be listed again. */
  async watch(version, stopSignal) {
    const startedAt = performance.now();
    const query = { watch: true, allowWatchBookmarks: true, resourceVersion: version, timeoutSeconds: WATCH_MS / 1000, simSummary: true };
    const signal = AbortSignal.any([stopSignal, AbortSignal.timeout(SILENT_MS)]);
    const response = await this.api.open("GET", this.api.collectionPath(this.resource), { query, signal });
    this.report("live");
    try {
      for await (const line of this.api.readLines(response, signal)) {
        const { type, object } = JSON.parse(line);
        if (type === "ERROR") throw createApiError(object.code, object);
        if (type !== "BOOKMARK") this.handlers.event(type, object);
        version = object.metadata.resourceVersion;
      }
      if (performance.now() - startedAt >= WATCH_MS) return version;
    } catch (error) {
      const hasBrokenOff = error instanceof ApiError && [0, 410].includes(error.code) && !signal.aborted;
      if (!hasBrokenOff) throw error;
    }
    this.dispatchEvent(new Event("interrupted"));
    return null;
  }
}
