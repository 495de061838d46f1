// Display the cluster's time and profile, which the Clock object reports, and advance a virtual or ticking clock.

/** @import { Api } from "./api.js" */
import { showError } from "./alerts.js";
import { explainError, isDenied } from "./api.js";
import { $, restoreFocus, setText } from "./dom.js";
import { CLOCKS } from "./kinds.js";
import { may, reloadPermissions } from "./permissions.js";
import { Poller } from "./poller.js";
import { formatDuration, formatTime } from "./quantities.js";

/** @typedef {{duration: string, startTime: number, controller: AbortController}} Advance */

const PATH = `${CLOCKS.api}/clocks/cluster`;
const PROFILE_LABEL = "sim.kube32.io/profile";
const FIRMWARE_LABEL = "sim.kube32.io/firmware";
const UNREADABLE_INTERVAL_MS = 5000;
const PROGRESS_DELAY_MS = 700; // Most advances are over sooner.
const INTERRUPTED_KEY = "kube32-sim-interrupted-advance";

/** Shows only times that the server has reported, so it stands still when the server does. */
export class Clock {
  /**
   * @param {Api} api
   * @param {(now: number) => void} onTime Called whenever it has a time.
   * @param {() => void} onChanges Called when the polled objects may have changed.
   */
  constructor(api, onTime, onChanges) {
    this.api = api;
    this.onTime = onTime;
    this.onChanges = onChanges;
    this.time = 0;
    this.isReadable = false;
    /** @type {number | undefined} The server's count of changes to the polled objects. */
    this.changes = undefined;
    /** @type {Advance | null} */
    this.running = null;
    /** @type {Poller} */
    this.poller = new Poller("clock", (signal) => this.load(signal), 0);
    for (const button of document.querySelectorAll("[data-advance]")) {
      button.addEventListener("click", () => this.advance(button.getAttribute("data-advance") ?? ""));
    }
    $("advance-form").addEventListener("submit", (event) => {
      event.preventDefault();
      // The page itself writes durations such as "+10 s" and "1h 30m".
      this.advance($("advance-by").value.replace(/^\s*\+|(?<!\d)\s+|\s+(?![\s\d])/g, ""));
    });
    $("cancel-advance").addEventListener("click", () => this.running?.controller.abort());
    // The server stops an advance whose request is dropped, so say that after a reload.
    addEventListener("beforeunload", () => this.running && sessionStorage.setItem(INTERRUPTED_KEY, this.running.duration));
    const interrupted = sessionStorage.getItem(INTERRUPTED_KEY);
    sessionStorage.removeItem(INTERRUPTED_KEY);
    if (interrupted) showError(`The advance by ${interrupted} stopped early, because the page was reloaded.`);
  }

  /** Return the cluster time in Unix milliseconds, or 0 if it is unknown. */
  now() {
    return this.time;
  }

  /** @param {AbortSignal} signal */
  async load(signal) {
    /** @type {Sim.Clock | null} */
    let clock = null;
    const isStillDenied = !this.isReadable && !may("get", CLOCKS, { name: "cluster" });
    try {
      if (!isStillDenied) clock = await this.api.find(PATH, { query: { simSummary: true }, signal });
    } catch (error) {
      if (!isDenied(error)) throw error;
    }
    this.isReadable = Boolean(clock);
    const hasNewCount = clock?.summary.changes !== this.changes;
    if (hasNewCount) reloadPermissions();
    // A user who may not read the count has to assume that it has changed.
    if (hasNewCount || !clock) this.onChanges();
    this.changes = clock?.summary.changes;
    const { [PROFILE_LABEL]: profile = "–", [FIRMWARE_LABEL]: firmware } = clock?.metadata.labels ?? {};
    setText($("server-profile"), firmware ? `${profile} ${firmware}` : profile);
    this.poller.intervalMs = clock ? 0 : UNREADABLE_INTERVAL_MS;
    this.draw(clock?.status ?? {});
  }

  /**
   * Use the time of another response, or none, for a user who may not read the Clock.
   * @param {string} [time]
   */
  fallBackTo(time) {
    if (!this.isReadable) this.setTime(time);
  }

  /** @param {string} [time] */
  setTime(time) {
    this.time = time ? Date.parse(time) : 0;
    this.onTime(this.time);
  }

  /** @param {Sim.ClockStatus} status */
  draw({ mode, now = "", speed = "1", message = "" }) {
    setText($("now"), now && `${formatTime(now)} UTC`);
    $("now").dateTime = now;
    setText($("mode"), mode ? `${mode.toLowerCase()} clock${speed === "1" ? "" : ` at ${speed}x speed`}` : "");
    const canAdvance = mode === "Virtual" || mode === "Ticking";
    $("advance").hidden = !canAdvance || !may("create", CLOCKS, { name: "cluster", subresource: "advance" });
    if (now) this.setTime(now);
    this.drawProgress(message);
  }

  /** `message` names what the server is waiting for. */
  drawProgress(message = "") {
    if (!this.running) return;
    const { duration, startTime } = this.running;
    const done = formatDuration(Math.max(0, Math.floor((this.time - startTime) / 1000)));
    setText($("progress-text"), `Advancing by ${duration}: ${done} so far. ${message}`);
  }

  /** @param {string} duration */
  async advance(duration) {
    const focused = document.activeElement;
    const controller = new AbortController();
    this.setRunning({ duration, startTime: this.time, controller });
    this.drawProgress();
    const timer = setTimeout(() => ($("progress").hidden = false), PROGRESS_DELAY_MS);
    try {
      const body = { apiVersion: "sim.kube32.io/v1alpha1", kind: "ClockAdvance", spec: { duration } };
      /** @type {{status: Sim.ClockStatus}} */
      const { status } = await this.api.change("POST", `${PATH}/advance`, body, { signal: controller.signal });
      this.poller.stop(); // Its answer may be older.
      this.draw(status);
      setText($("advanced"), `Advanced by ${duration}`);
    } catch (error) {
      if (controller.signal.aborted) setText($("advanced"), `Cancelled the advance by ${duration}`);
      else showError(`Could not advance the clock: ${explainError(error)}`);
    }
    clearTimeout(timer);
    // A button loses the focus when it is disabled or hidden.
    const needsFocus = document.activeElement === document.body || document.activeElement === $("cancel-advance");
    this.setRunning(null);
    if (needsFocus) restoreFocus(focused);
    this.onChanges();
  }

  /** @param {Advance | null} running */
  setRunning(running) {
    this.running = running;
    $("progress").hidden = true;
    if (running) setText($("advanced"), "");
    for (const button of $("advance").querySelectorAll("button")) button.disabled = Boolean(running);
  }
}
