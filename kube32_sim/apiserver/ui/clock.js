// Display the cluster's time and profile, which the Clock object reports, and advance a virtual or ticking clock.

import { isDenied } from "./api.js";
import { $, setText } from "./dom.js";
import { Poller } from "./poller.js";
import { formatTime } from "./quantities.js";
import { showError } from "./widgets.js";

const PATH = "apis/sim.kube32.io/v1alpha1/clocks/cluster";
const PROFILE_LABEL = "sim.kube32.io/profile";
const FIRMWARE_LABEL = "sim.kube32.io/firmware";
const UNREADABLE_INTERVAL_MS = 5000;

/**
 * Shows only times that the server has reported, so it stands still when the server does.
 * Calls onTime(now) whenever it has a time, and onAdvanced() after the user's advance.
 */
export class Clock {
  constructor(api, onTime, onAdvanced) {
    Object.assign(this, { api, onTime, onAdvanced });
    this.time = 0;
    this.isReadable = false;
    this.poller = new Poller("clock", (signal) => this.load(signal), 0);
    for (const button of document.querySelectorAll("[data-advance]")) {
      button.addEventListener("click", () => this.advance(button.dataset.advance));
    }
    $("advance-form").addEventListener("submit", (event) => {
      event.preventDefault();
      this.advance($("advance-by").value.trim());
    });
  }

  /** Return the cluster time in Unix milliseconds, or 0 if it is unknown. */
  now() {
    return this.time;
  }

  async load(signal) {
    let clock = null;
    try {
      clock = await this.api.find(PATH, { signal });
    } catch (error) {
      if (!isDenied(error)) throw error;
    }
    this.isReadable = Boolean(clock);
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

  draw({ mode, now = "", speed = "1" }) {
    setText($("now"), now && `${formatTime(now)} UTC`);
    $("now").dateTime = now;
    setText($("mode"), mode ? `${mode.toLowerCase()} clock${speed === "1" ? "" : ` at ${speed}x speed`}` : "");
    $("advance").hidden = !["Virtual", "Ticking"].includes(mode);
    if (now) this.setTime(now);
  }

  async advance(duration) {
    const focused = document.activeElement;
    drawProgress(`Advancing by ${duration}…`, true);
    try {
      const body = { apiVersion: "sim.kube32.io/v1alpha1", kind: "ClockAdvance", spec: { duration } };
      const { status } = await this.api.change("POST", `${PATH}/advance`, body);
      this.poller.stop(); // Its answer may be older.
      this.draw(status);
      drawProgress(`Advanced by ${duration}`, false);
      this.onAdvanced();
    } catch (error) {
      drawProgress("", false);
      showError("Could not advance the clock", error);
    }
    // A button loses the focus when it is disabled.
    if (document.activeElement === document.body) focused.focus({ preventScroll: true });
  }
}

/** Only screen readers need to be told that an advance has ended. */
function drawProgress(text, isRunning) {
  setText($("advanced"), text);
  $("advanced").classList.toggle("hidden", !isRunning);
  for (const button of $("advance").querySelectorAll("button")) button.disabled = isRunning;
}
