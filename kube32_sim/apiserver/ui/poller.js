// Keep some data up to date, and know whether it is.

import { ApiError, isDenied } from "./api.js";

const LATE_MS = 5000;
const GIVE_UP_MS = 60_000;
const RETRY_MS = { loading: 0, live: null, stale: 1500, denied: 5000 };

/**
 * Calls `load(signal)` repeatedly, one call at a time, and dispatches "change" when its `status` or `error` changes.
 *
 * The status is "loading" until a load has ended, and then "live", "denied", or "stale" if the load failed or is late.
 */
export class Poller extends EventTarget {
  /**
   * @param {string} name
   * @param {(signal: AbortSignal) => Promise<void>} load
   * @param {number} intervalMs
   */
  constructor(name, load, intervalMs) {
    super();
    this.name = name;
    this.load = load;
    this.intervalMs = intervalMs;
    /** @type {"loading" | "live" | "denied" | "stale"} */
    this.status = "loading";
    /** @type {Error | null} */
    this.error = null;
    /** @type {AbortController | null} */
    this.controller = null;
    this.startedAt = 0;
    this.due = true;
  }

  /** Load now, and abort a load that is in progress. */
  async refresh() {
    this.stop();
    const { signal } = (this.controller = new AbortController());
    this.startedAt = performance.now();
    this.due = false;
    try {
      await this.load(signal);
      if (!signal.aborted) this.report("live");
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof ApiError)) reportError(error);
      this.report(isDenied(error) ? "denied" : "stale", error instanceof Error ? error : null);
    } finally {
      if (!signal.aborted) this.controller = null;
    }
  }

  stop() {
    this.controller?.abort();
    this.controller = null;
  }

  /** Stop trusting the data, which may be from another cluster or user, and load it at the next tick. */
  reset() {
    this.stop();
    this.report("loading");
  }

  /** Load at the next tick, because the data has probably changed. */
  invalidate() {
    this.due = true;
  }

  /** Load if that is due, and notice a load that is late. Called once a second. */
  tick() {
    const elapsed = performance.now() - this.startedAt;
    if (!this.controller) {
      const delay = RETRY_MS[this.status] ?? (this.due ? 0 : this.intervalMs);
      if (elapsed >= delay) this.refresh();
    } else if (elapsed > GIVE_UP_MS) {
      this.refresh();
    } else if (elapsed > LATE_MS) {
      this.report("stale", new Error("The server is slow to answer."));
    }
  }

  /**
   * @param {Poller["status"]} status
   * @param {Error | null} error
   */
  report(status, error = null) {
    if (status === this.status && error?.message === this.error?.message) return;
    this.status = status;
    this.error = error;
    this.dispatchEvent(new Event("change"));
  }
}
