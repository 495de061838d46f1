// The age of a node's Lease, and countdowns to what happens if it is not renewed.
// The page polls NodeForecasts, because a watch on Leases would keep the simulator from skipping routine heartbeats.

/** @import { Api } from "./api.js" */
/** @import { Clock } from "./clock.js" */
/** @import { NodeRecord } from "./objects.js" */
/** @import { State } from "./state.js" */
import { isDenied } from "./api.js";
import { $, h, setText, set, sync } from "./dom.js";
import { pluralize } from "./health.js";
import { Poller } from "./poller.js";
import { formatDuration } from "./quantities.js";

const PATH = "apis/sim.kube32.io/v1alpha1/nodeforecasts";
const IDLE_INTERVAL_MS = 5000; // a change to a node triggers an earlier poll
const INTERVAL_PER_FORECAST_MS = 10; // limits the server's load when hundreds of nodes have forecasts
const MAX_DEADLINES = 4;
const DEADLINE_TITLES = { NotReady: "NotReady", Taint: "NoExecute taint", Online: "Back online" };

export class Heartbeats {
  /**
   * @param {State} state
   * @param {Api} api
   * @param {Clock} clock
   */
  constructor(state, api, clock) {
    this.state = state;
    this.api = api;
    this.clock = clock;
    /** @type {Poller} */
    this.poller = new Poller("countdowns", (signal) => this.load(signal), IDLE_INTERVAL_MS);
  }

  /** @param {AbortSignal} signal */
  async load(signal) {
    /** @type {Kube.List<Sim.NodeForecast> | null} */
    let list = null;
    try {
      list = await this.api.find(PATH, { signal });
      $("no-forecasts").hidden = true;
    } catch (error) {
      if (!isDenied(error)) throw error;
      $("no-forecasts").hidden = false;
    }
    const items = list?.items ?? [];
    // No watch reports a renewal, unless it makes a failed node ready again.
    const mayRenew = items.some(({ status }) => status.external || status.deadlines?.[0]?.type === "NotReady");
    const needsTime = items.length > 0 && !this.clock.isReadable;
    this.poller.intervalMs = mayRenew || needsTime ? items.length * INTERVAL_PER_FORECAST_MS : IDLE_INTERVAL_MS;
    this.clock.fallBackTo(items[0]?.metadata.creationTimestamp);
    this.state.listForecasts(items);
  }
}

/**
 * Fill a list with a node's last renewal and its deadlines. It stays empty for a healthy simulated node.
 * @param {Element} list
 * @param {NodeRecord} node
 * @param {number} now
 */
export function drawHeartbeat(list, { forecast }, now) {
  const rows = forecast ? [renewalRow(forecast), ...(forecast.deadlines ?? []).slice(0, MAX_DEADLINES).map(deadlineRow)] : [];
  sync(list, rows, () => h("li", {}, h("span"), " ", h("time")), (item, { title, time, tense }) => {
    const [label, timer] = item.children;
    setText(label, title);
    set(timer, "datetime", time);
    set(timer, "data-tense", tense);
    setText(timer, formatRelativeTime(time, tense, now));
  });
}

/**
 * Describe a node's last renewal, as in "Lease renewed 3s ago".
 * @param {Sim.Forecast} forecast
 * @param {number} now
 */
export function describeRenewal(forecast, now) {
  const { title, time, tense } = renewalRow(forecast);
  return `${title} ${formatRelativeTime(time, tense, now)}`;
}

/**
 * Update all ages and countdowns on the page. `now` is the cluster's time in Unix milliseconds.
 * @param {number} now
 */
export function drawTimers(now) {
  for (const timer of document.querySelectorAll(".heartbeat time")) {
    setText(timer, formatRelativeTime(timer.getAttribute("datetime"), timer.getAttribute("data-tense"), now));
  }
}

/** @param {Sim.Forecast} forecast */
function renewalRow({ renewTime = "" }) {
  return { title: renewTime ? "Lease renewed" : "Lease never renewed", time: renewTime, tense: "past" };
}

/** @param {Sim.Deadline} deadline */
function deadlineRow({ type, time, pods = 0 }) {
  return { title: type === "Eviction" ? `Eviction of ${pluralize(pods, "pod")}` : DEADLINE_TITLES[type], time, tense: "future" };
}

/**
 * @param {string | null} time
 * @param {string | null} tense
 * @param {number} now
 */
function formatRelativeTime(time, tense, now) {
  if (!time || !now) return "";
  const seconds = Math.round((Date.parse(time) - now) / 1000);
  if (tense === "past") return `${formatDuration(Math.max(0, -seconds))} ago`;
  return seconds > 0 ? `in ${formatDuration(seconds)}` : "is due";
}
