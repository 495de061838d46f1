// Browsers allow six connections per server across all windows, and each window needs two for nodes and pods.
// Therefore only one window watches events, and the others poll.

const LOCK = "kube32-sim-events";
const LOCK_WAIT_MS = 300; // enough time to acquire an uncontended lock
const POLL_INTERVAL_MS = 3000;

/** Runs a `Watch` while this window holds the lock, and polls otherwise. */
export class ExclusiveWatch {
  constructor(watch) {
    this.watch = watch;
    this.controller = null;
  }

  set version(version) {
    this.watch.version = version;
  }

  start() {
    this.stop();
    if (!navigator.locks) {
      this.watch.start(); // Web Locks are unavailable outside secure contexts
      return;
    }
    const { signal } = (this.controller = new AbortController());
    let timer = setTimeout(() => {
      timer = setInterval(() => this.watch.refresh(signal), POLL_INTERVAL_MS);
      this.watch.refresh(signal);
    }, LOCK_WAIT_MS);
    const stopPolling = () => {
      clearTimeout(timer);
      clearInterval(timer);
    };
    signal.addEventListener("abort", stopPolling);
    const granted = () => {
      stopPolling();
      if (signal.aborted) return undefined;
      this.watch.start();
      return new Promise((resolve) => signal.addEventListener("abort", resolve));
    };
    navigator.locks.request(LOCK, { signal }, granted).catch(() => {}); // aborted before the lock was acquired
  }

  stop() {
    this.controller?.abort();
    this.controller = null;
    this.watch.stop();
  }
}
