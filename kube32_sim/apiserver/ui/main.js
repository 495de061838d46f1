// Entry point. Watches update the state, and changes are rendered in the next animation frame.

import { Api } from "./api.js";
import { Clock } from "./clock.js";
import { Details } from "./details.js";
import { $, setText, set } from "./dom.js";
import { createDeviceList, createFirmwareList } from "./hardware.js";
import { Heartbeats, drawTimers } from "./heartbeats.js";
import { Hints } from "./hints.js";
import { Layout } from "./layout.js";
import { PageLocation, markSelected } from "./location.js";
import { Nodes } from "./nodes.js";
import { Panels } from "./panels.js";
import { Preview } from "./preview.js";
import { createServiceList } from "./services.js";
import { State } from "./state.js";
import { setUpTheme } from "./theme.js";
import { ExclusiveWatch } from "./exclusive-watch.js";
import { Watch } from "./watch.js";
import { createWorkloadList } from "./workloads.js";

const PAUSE_DELAY_MS = 2000; // hidden pages close their watches, because browsers limit connections per server

setUpTheme();
const api = new Api();
const clock = new Clock(api, drawTimers, (firmware) => state.setFirmware(firmware));
const dirty = { all: false, settings: false, waiting: false, events: false, nodes: new Set() };
const state = new State(onChange);
const page = new PageLocation(onNavigate);
const nodes = new Nodes(state, api, page, clock);
const detailView = new Details(state, api, page, clock);
const devices = createDeviceList(state, api);
const polled = [
  new Heartbeats(state, api, clock),
  devices,
  createFirmwareList(api),
  createWorkloadList(state, api),
  createServiceList(state, api, devices),
];
const panels = new Panels(state, clock);
const layout = new Layout(state, clock, onNavigate);
const hints = new Hints(api);
new Preview(api);

// Rendering

let frame = 0;

function onChange(kind, name) {
  if (kind === "node" || kind === "forecast") dirty.nodes.add(name);
  else dirty[kind] = true;
  frame ||= requestAnimationFrame(draw);
  if (kind === "forecast") return; // Each renewal by a script would otherwise reload everything.
  clock.refreshIfVirtual();
  for (const { poller } of polled) poller.invalidate();
  // A detail view that was opened from the URL may have loaded before the nodes and pods were listed.
  if (kind === "all") detailView.poller.invalidate();
}

function onNavigate() {
  nodes.drawControls();
  detailView.navigate();
  dirty.settings = true;
  frame ||= requestAnimationFrame(draw);
}

function draw() {
  frame = 0;
  if (dirty.all) nodes.sort();
  if (dirty.all || dirty.settings || dirty.nodes.size || (dirty.waiting && nodes.showsPods)) {
    nodes.draw((name) => dirty.all || dirty.nodes.has(name));
    layout.drawProblems();
    markSelected($("nodes"), page.settings.selected);
  }
  if (dirty.all || dirty.waiting) {
    panels.drawPending();
    hints.update([...state.waiting.values()]);
  }
  if (dirty.all || dirty.events) panels.drawEvents();
  if (dirty.all || dirty.settings || dirty.waiting || dirty.nodes.size) panels.drawTotals();
  dirty.all = dirty.settings = dirty.waiting = dirty.events = false;
  dirty.nodes.clear();
}

// Watches

const watchStates = { nodes: "connecting", pods: "connecting", events: "connecting" };
const details = {};
const watches = [
  watch("nodes", (items) => state.listNodes(items), (type, object) => state.nodeEvent(type, object)),
  watch("pods", (items) => state.listPods(items), (type, object) => state.podEvent(type, object)),
  new ExclusiveWatch(watch("events", (items) => state.listEvents(items), (type, object) => state.eventEvent(type, object))),
];

function watch(plural, list, event) {
  return new Watch(api, `api/v1/${plural}`, {
    list,
    event,
    state(status, detail) {
      const before = watchStates[plural];
      watchStates[plural] = status;
      details[plural] = detail;
      if (status === "live" && before !== "live" && plural === "nodes") clock.refresh();
      if (status === "lost") api.groups = null; // The server may come back with another profile.
      drawConnection();
    },
  });
}

function drawConnection() {
  const all = Object.keys(watchStates);
  const denied = all.filter((resource) => watchStates[resource] === "denied");
  const lost = all.filter((resource) => watchStates[resource] === "lost");
  let [status, text] = ["connecting", "Connecting…"];
  if (paused) [status, text] = ["paused", "Paused"];
  else if (lost.length) [status, text] = ["lost", `Disconnected, retrying${formatRetryDelay(lost)}`];
  else if (denied.length) [status, text] = ["denied", `Access denied: ${denied.join(", ")}`];
  else if (all.every((resource) => watchStates[resource] === "live")) [status, text] = ["live", "Live"];
  set(document.body, "data-connection", status);
  setText($("connection"), text);
  const messages = [...new Set(denied.map((resource) => details[resource].message))].join("\n");
  $("access").hidden = !denied.length && !api.token;
  setText($("access-status"), denied.length ? messages : "Signed in with a token until this tab is closed.");
  $("token-form").hidden = !denied.length;
  $("forget").hidden = !api.token;
}

/** Format the retry delay. It is not a live countdown, which screen readers would keep announcing. */
function formatRetryDelay(lost) {
  const seconds = Math.round((Math.max(...lost.map((resource) => details[resource])) - Date.now()) / 1000);
  return seconds > 1 ? ` in ${seconds} s` : "";
}

function startWatches() {
  for (const watcher of watches) watcher.start();
  for (const { poller } of polled) poller.refresh();
}

let paused = false;
let pauseTimer = 0;
document.addEventListener("visibilitychange", () => {
  clearTimeout(pauseTimer);
  if (document.hidden) {
    pauseTimer = setTimeout(() => {
      paused = true;
      for (const watcher of watches) watcher.stop();
      drawConnection();
    }, PAUSE_DELAY_MS);
  } else if (paused) {
    paused = false;
    startWatches();
  }
});
addEventListener("online", startWatches);
addEventListener("pagehide", () => watches.forEach((watcher) => watcher.stop())); // cached pages would hold connections
addEventListener("pageshow", (event) => event.persisted && startWatches());

// Authentication

$("token-form").addEventListener("submit", (event) => {
  event.preventDefault();
  api.setToken($("token").value.trim());
  $("token").value = "";
  relist();
});
$("forget").addEventListener("click", () => {
  api.setToken("");
  state.reset();
  relist();
});

/** List all objects again, because a different user may see different objects. */
function relist() {
  for (const watcher of watches) watcher.version = "";
  detailView.poller.refresh();
  startWatches();
}

setInterval(() => {
  if (document.hidden) return;
  clock.tick();
  panels.tick();
  nodes.map.drawCaption();
  for (const { poller } of [...polled, hints, detailView]) poller.tick();
}, 1000);
onNavigate();
startWatches();
