// List and watch a resource, with relisting and reconnection.

import { ApiError } from "./api.js";

const INITIAL_BACKOFF_MS = 500;
const MAX_BACKOFF_MS = 10_000;
const IDLE_TIMEOUT_MS = 150_000; // bookmarks arrive every minute, so a longer silence means a dead connection
const MIN_WATCH_MS = 1000; // back off if a watch closes sooner than this
const PAGE_SIZE = 500;

/**
 * Calls the handlers list(items), event(type, object) and state(state, detail). The state is "connecting", "live",
 * "lost" (detail is the next retry time) or "denied" (detail is the ApiError).
 */
export class Watch {
  constructor(api, path, handlers) {
    this.api = api;
    this.path = path;
    this.handlers = handlers;
    this.version = "";
    this.controller = null;
    this.failures = 0;
  }

  start() {
    this.stop();
    this.controller = new AbortController();
    this.run(this.controller.signal);
  }

  /** Close the watch. A later `start` resumes from the last resourceVersion. */
  stop() {
    this.controller?.abort();
    this.controller = null;
  }

  async run(signal) {
    while (!signal.aborted) {
      try {
        if (!this.version) await this.list(signal);
        const startedAt = performance.now();
        await this.stream(signal);
        if (!signal.aborted && performance.now() - startedAt < MIN_WATCH_MS) await this.backOff(signal);
      } catch (error) {
        if (signal.aborted) return;
        this.version = ""; // a restarted server may have unrelated revisions
        if (error instanceof ApiError && error.code === 410) continue;
        if (error instanceof ApiError && [401, 403, 404].includes(error.code)) {
          this.handlers.state("denied", error);
          return;
        }
        await this.backOff(signal);
      }
    }
  }

  /** List once, without watching. */
  async refresh(signal) {
    try {
      await this.list(signal);
      if (!signal.aborted) this.handlers.state("live");
    } catch (error) {
      if (signal.aborted) return;
      if (error instanceof ApiError) this.handlers.state("denied", error);
      else this.handlers.state("lost", Date.now());
    }
  }

  async list(signal) {
    if (!this.version) this.handlers.state("connecting");
    const items = [];
    let version = "";
    let continueToken = "";
    do {
      const query = { limit: PAGE_SIZE, ...(continueToken && { continue: continueToken }) };
      const page = await this.api.request("GET", this.path, { query, signal });
      items.push(...page.items);
      version = page.metadata.resourceVersion;
      continueToken = page.metadata.continue;
    } while (continueToken);
    if (signal.aborted) return;
    this.handlers.list(items);
    this.version = version;
  }

  async stream(signal) {
    const ended = new AbortController();
    const query = { watch: "true", allowWatchBookmarks: "true", resourceVersion: this.version };
    let idleTimer = setTimeout(() => ended.abort(), IDLE_TIMEOUT_MS);
    try {
      const both = AbortSignal.any([signal, ended.signal]);
      const response = await this.api.open("GET", this.path, { query, signal: both });
      this.failures = 0;
      this.handlers.state("live");
      for await (const line of lines(response.body)) {
        clearTimeout(idleTimer);
        idleTimer = setTimeout(() => ended.abort(), IDLE_TIMEOUT_MS);
        if (signal.aborted) return;
        this.handleEvent(JSON.parse(line));
      }
    } finally {
      clearTimeout(idleTimer);
      ended.abort();
    }
  }

  handleEvent({ type, object }) {
    if (type === "ERROR") throw new ApiError(object.code, object.message, object.reason);
    if (type !== "BOOKMARK") this.handlers.event(type, object);
    this.version = object.metadata.resourceVersion;
  }

  /** Wait with exponential backoff and jitter. */
  async backOff(signal) {
    const maxDelay = Math.min(MAX_BACKOFF_MS, INITIAL_BACKOFF_MS * 2 ** this.failures);
    this.failures += 1;
    const milliseconds = maxDelay * (0.75 + Math.random() / 4);
    this.handlers.state("lost", Date.now() + milliseconds);
    await new Promise((resolve) => {
      setTimeout(resolve, milliseconds);
      signal.addEventListener("abort", resolve, { once: true });
    });
  }
}

/** Yield the nonempty lines of a byte stream, regardless of chunk boundaries. */
async function* lines(stream) {
  const reader = stream.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { value, done } = await reader.read();
    if (done) return;
    const parts = (rest + value).split("\n");
    rest = parts.pop();
    for (const part of parts) if (part) yield part;
  }
}
