// Polling, for data that is not worth one of the six connections that browsers allow per server.

/** Calls `load(signal)` repeatedly, one call at a time. `load` must handle its own errors. */
export class Poller {
  constructor(load, intervalMs) {
    this.load = load;
    this.intervalMs = intervalMs;
    this.controller = null;
    this.startedAt = 0;
    this.stale = true;
  }

  /** Load now, and abort a load that is in progress. */
  async refresh() {
    this.controller?.abort();
    const controller = new AbortController();
    this.controller = controller;
    this.startedAt = performance.now();
    this.stale = false;
    try {
      await this.load(controller.signal);
    } finally {
      if (this.controller === controller) this.controller = null;
    }
  }

  /** Load at the next tick, because the data has probably changed. */
  invalidate() {
    this.stale = true;
  }

  /** Load if that is due. Called once a second. */
  tick() {
    if (!this.controller && (this.stale || performance.now() >= this.startedAt + this.intervalMs)) this.refresh();
  }
}
