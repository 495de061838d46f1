// Display the cluster's time and profile, which the Clock object reports, and advance a virtual or ticking clock.

import { $, setText } from "./dom.js";
import { showError } from "./widgets.js";

const PATH = "apis/sim.kube32.io/v1alpha1/clocks/cluster";
const PROFILE_LABEL = "sim.kube32.io/profile";
const FIRMWARE_LABEL = "sim.kube32.io/firmware";
const POLL_INTERVAL_MS = 1000; // other clients can also advance a virtual clock

/** Calls onDraw(now) whenever it shows the time, and onFirmware(name) whenever it has read the Clock. */
export class Clock {
  constructor(api, onDraw, onFirmware) {
    this.onFirmware = onFirmware;
    this.onDraw = onDraw;
    this.api = api;
    this.mode = "";
    this.speed = 1; // simulated seconds per real second
    this.clusterTime = 0; // cluster time at the last sync, in Unix milliseconds
    this.syncedAt = 0; // performance.now() at the last sync
    this.polledAt = 0;
    for (const button of document.querySelectorAll("[data-advance]")) {
      button.addEventListener("click", () => this.advance(button.dataset.advance));
    }
    $("advance-form").addEventListener("submit", (event) => {
      event.preventDefault();
      this.advance($("advance-by").value.trim());
    });
  }

  /** Return the cluster time in Unix milliseconds, or 0 before the first sync. */
  now() {
    if (!this.clusterTime) return 0;
    return this.clusterTime + this.speed * (performance.now() - this.syncedAt);
  }

  get canAdvance() {
    return this.mode === "Virtual" || this.mode === "Ticking";
  }

  async refresh() {
    if (this.polling) return;
    this.polling = true;
    try {
      const { metadata, status } = await this.api.request("GET", PATH);
      this.applyStatus(status);
      const { [PROFILE_LABEL]: profile = "–", [FIRMWARE_LABEL]: firmware } = metadata.labels ?? {};
      setText($("server-profile"), firmware ? `${profile} ${firmware}` : profile);
      this.onFirmware(firmware);
    } catch {
      // The watches already report connection errors.
    } finally {
      this.polling = false;
      this.polledAt = performance.now();
    }
  }

  /** Refresh a virtual clock after a watch event, which may mean that it was advanced. */
  refreshIfVirtual() {
    if (this.canAdvance && performance.now() - this.polledAt > 100) this.refresh();
  }

  tick() {
    if (this.canAdvance && performance.now() - this.polledAt > POLL_INTERVAL_MS) this.refresh();
    this.draw();
  }

  applyStatus(status) {
    this.mode = status.mode;
    this.speed = status.mode === "Virtual" ? 0 : Number(status.speed ?? 1);
    this.clusterTime = Date.parse(status.now);
    this.syncedAt = performance.now();
    this.draw();
  }

  /** Use the time of another response, or none, for a user who may not read the Clock and so does not know its speed. */
  fallBackTo(time) {
    if (this.mode) return;
    this.speed = 0;
    this.clusterTime = time ? Date.parse(time) : 0;
    this.onDraw(this.now());
  }

  draw() {
    if (!this.mode) return;
    const time = new Date(this.now()).toISOString();
    setText($("now"), `${time.slice(0, 10)} ${time.slice(11, 19)} UTC`);
    $("now").dateTime = time;
    const speed = this.mode === "Ticking" && this.speed !== 1 ? ` at ${this.speed}x speed` : "";
    setText($("mode"), `${this.mode.toLowerCase()} clock${speed}`);
    $("advance").hidden = !this.canAdvance;
    this.onDraw(this.now());
  }

  async advance(duration) {
    setText($("advanced"), `Advancing by ${duration}…`);
    try {
      const body = { apiVersion: "sim.kube32.io/v1alpha1", kind: "ClockAdvance", spec: { duration } };
      this.applyStatus((await this.api.send("POST", `${PATH}/advance`, body)).status);
      setText($("advanced"), `Advanced by ${duration}`);
    } catch (error) {
      setText($("advanced"), "");
      showError(error.message);
    }
  }
}
