// Display the cluster's time and profile, which the Clock object reports, and advance a virtual or ticking clock.

import { isDenied } from "./api.js";
import { $, setText } from "./dom.js";
import { Poller } from "./poller.js";
import { formatDuration, formatTime } from "./quantities.js";
import { showError } from "./widgets.js";

const PATH = "apis/sim.kube32.io/v1alpha1/clocks/cluster";
const PROFILE_LABEL = "sim.kube32.io/profile";
const FIRMWARE_LABEL = "sim.kube32.io/firmware";
const UNREADABLE_INTERVAL_MS = 5000;
const PROGRESS_DELAY_MS = 700; // Most advances are over sooner.
const INTERRUPTED_KEY = "kube32-sim-interrupted-advance";

/**
 * Shows only times that the server has reported, so it stands still when the server does.
 * Calls onTime(now) whenever it has a time, and onChanges() when the polled objects may have changed.
 */
export class Clock {
  constructor(api, onTime, onChanges) {
    Object.assign(this, { api, onTime, onChanges });
    this.time = 0;
    this.isReadable = false;
    this.changes = undefined; // the server's count of changes to the polled objects
    this.running = null; // the user's advance, as {duration, startTime, controller}
    this.poller = new Poller("clock", (signal) => this.load(signal), 0);
    for (const button of document.querySelectorAll("[data-advance]")) {
      button.addEventListener("click", () => this.advance(button.dataset.advance));
    }
    $("advance-form").addEventListener("submit", (event) => {
      event.preventDefault();
      // The page itself writes durations such as "+10 s" and "1h 30m".
      this.advance($("advance-by").value.replace(/^\s*\+|(?<!\d)\s+|\s+(?![\s\d])/g, ""));
    });
    $("cancel-advance").addEventListener("click", () => this.running.controller.abort());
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

  async load(signal) {
    let clock = null;
    try {
      clock = await this.api.find(PATH, { query: { simSummary: true }, signal });
    } catch (error) {
      if (!isDenied(error)) throw error;
    }
    this.isReadable = Boolean(clock);
    // A user who may not read the count has to assume that it has changed.
    if (!clock || clock.summary.changes !== this.changes) this.onChanges();
    this.changes = clock?.summary.changes;
    const { [PROFILE_LABEL]: profile = "–", [FIRMWARE_LABEL]: firmware } = clock?.metadata.labels ?? {};
    setText($("server-profile"), firmware ? `${profile} ${firmware}` : profile);
    this.poller.intervalMs = clock ? 0 : UNREADABLE_INTERVAL_MS;
    this.draw(clock?.status ?? {});
  }

  /** Use the time of another response, or none, for a user who may not read the Clock. */
  fallBackTo(time) {
    if (!this.isReadable) this.setTime(time);
  }

  setTime(time) {
    this.time = time ? Date.parse(time) : 0;
    this.onTime(this.time);
  }

  draw({ mode, now = "", speed = "1", message = "" }) {
    setText($("now"), now && `${formatTime(now)} UTC`);
    $("now").dateTime = now;
    setText($("mode"), mode ? `${mode.toLowerCase()} clock${speed === "1" ? "" : ` at ${speed}x speed`}` : "");
    $("advance").hidden = !["Virtual", "Ticking"].includes(mode);
    if (now) this.setTime(now);
    if (this.running) this.drawProgress(message);
  }

  /** `message` names what the server is waiting for. */
  drawProgress(message = "") {
    const { duration, startTime } = this.running;
    const done = formatDuration(Math.max(0, Math.floor((this.time - startTime) / 1000)));
    setText($("progress-text"), `Advancing by ${duration}: ${done} so far. ${message}`);
  }

  async advance(duration) {
    const focused = document.activeElement;
    const controller = new AbortController();
    this.setRunning({ duration, startTime: this.time, controller });
    this.drawProgress();
    const timer = setTimeout(() => ($("progress").hidden = false), PROGRESS_DELAY_MS);
    try {
      const body = { apiVersion: "sim.kube32.io/v1alpha1", kind: "ClockAdvance", spec: { duration } };
      const { status } = await this.api.change("POST", `${PATH}/advance`, body, { signal: controller.signal });
      this.poller.stop(); // Its answer may be older.
      this.draw(status);
      setText($("advanced"), `Advanced by ${duration}`);
    } catch (error) {
      if (controller.signal.aborted) setText($("advanced"), `Cancelled the advance by ${duration}`);
      else showError(`Could not advance the clock: ${error.explain()}`);
    }
    clearTimeout(timer);
    // A button loses the focus when it is disabled or hidden.
    const needsFocus = [document.body, $("cancel-advance")].includes(document.activeElement);
    this.setRunning(null);
    if (needsFocus) focused.focus({ preventScroll: true });
    this.onChanges();
  }

  setRunning(running) {
    this.running = running;
    $("progress").hidden = true;
    if (running) setText($("advanced"), "");
    for (const button of $("advance").querySelectorAll("button")) button.disabled = Boolean(running);
  }
}
