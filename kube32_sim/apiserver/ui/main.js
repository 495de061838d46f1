// Entry point. Watches update the state, and changes are rendered in the next animation frame.

/** @import { Change } from "./state.js" */
import { Access } from "./access.js";
import { showWarnings } from "./alerts.js";
import { Api } from "./api.js";
import { Clock } from "./clock.js";
import { Details } from "./details.js";
import { $, ignoreStrayDoubleClicks } from "./dom.js";
import { Freshness } from "./freshness.js";
import { createDeviceList, createFirmwareList } from "./hardware.js";
import { Heartbeats, drawTimers } from "./heartbeats.js";
import { Hints } from "./hints.js";
import { EVENTS, KINDS } from "./kinds.js";
import { Layout } from "./layout.js";
import { PageLocation, markSelected, redrawLinks, startAfresh } from "./location.js";
import { setUpNamespaces } from "./namespaces.js";
import { Nodes } from "./nodes.js";
import { Panels } from "./panels.js";
import { followPermissions } from "./permissions.js";
import { followInput, isInUse } from "./places.js";
import { Poller } from "./poller.js";
import { Preview } from "./preview.js";
import { State } from "./state.js";
import { setUpTheme } from "./theme.js";
import { createServiceList, createWorkloadList } from "./verdicts.js";
import { Watch } from "./watch.js";

setUpTheme();
ignoreStrayDoubleClicks();
followInput();
const page = new PageLocation(onNavigate);
const api = new Api(page.settings.namespace, startAfresh, showWarnings);
const permissions = followPermissions(api, onPermissions);
const clock = new Clock(api, onTime, pollSoon);
const dirty = { all: false, settings: false, waiting: false, events: false, nodes: new Set() };
const state = new State(onChange, api.namespace);
const nodes = new Nodes(state, api, page, clock, () => onRedraw("settings"));
const details = new Details(state, api, page, clock);
const heartbeats = new Heartbeats(state, api, clock);
const devices = createDeviceList(state, api);
const lists = [devices, createFirmwareList(state, api), createWorkloadList(state, api), createServiceList(api, devices)];
const panels = new Panels(state, clock);
const layout = new Layout(nodes, clock, onNavigate);
const hints = new Hints(api);
const preview = new Preview(api);

const nodeWatch = new Watch(api, KINDS.Node, state.listNodes.bind(state), state.nodeEvent.bind(state));
const podWatch = new Watch(api, KINDS.Pod, state.listPods.bind(state), state.podEvent.bind(state));
const eventWatch = new Watch(api, EVENTS, state.listEvents.bind(state), state.eventEvent.bind(state));
const watches = [nodeWatch, podWatch, eventWatch];
const access = new Access(api, watches, lists);
const server = new Poller("server", () => api.probe(), 0);
const freshness = new Freshness(server, access);
freshness.add($("cluster"), [nodeWatch, podWatch, heartbeats.poller, clock.poller, permissions, setUpNamespaces(api, page)]);
freshness.add($("waiting-panel"), [podWatch, hints.poller]);
freshness.add($("details"), [details.poller, nodeWatch, podWatch]);
freshness.add($("activity"), [eventWatch]);
for (const list of lists) freshness.add(list.section, [...list.pollers, nodeWatch, podWatch]);
const polled = [...freshness.pollers].filter((poller) => poller !== server && !(poller instanceof Watch));
const followingChanges = polled.filter((poller) => ![hints.poller, clock.poller, permissions].includes(poller));

// Rendering

let frame = 0;

/**
 * @param {Change} kind
 * @param {string} [name]
 */
function onChange(kind, name) {
  if (kind === "node" || kind === "forecast") dirty.nodes.add(name);
  else dirty[kind] = true;
  frame ||= requestAnimationFrame(draw);
  if (kind !== "forecast") pollSoon(); // Each renewal by a script would otherwise reload everything.
}

/** @param {number} now */
function onTime(now) {
  drawTimers(now);
  panels.drawAges();
  nodes.map.drawCaption();
}

/** @param {"all" | "settings" | "events"} part */
function onRedraw(part) {
  dirty[part] = true;
  frame ||= requestAnimationFrame(draw);
}

function onPermissions() {
  redrawLinks();
  details.navigate();
  preview.drawAccess();
  pollSoon();
  onRedraw("all");
}

function onNavigate() {
  if (api.namespace !== page.settings.namespace) startAfresh();
  nodes.drawControls();
  details.navigate();
  onRedraw("settings");
}

function draw() {
  frame = 0;
  if (dirty.all) {
    nodes.sort();
    nodes.drawControls();
  }
  if (dirty.all || dirty.settings || dirty.nodes.size || (dirty.waiting && nodes.showsPods)) {
    layout.drawProblems(); // first, because the map fills the space below it
    nodes.draw((name) => dirty.all || dirty.nodes.has(name));
    markSelected($("nodes"), page.settings.selected);
    nodes.map.drawCaption();
  }
  if (dirty.all || dirty.waiting) {
    panels.drawPending();
    hints.update([...state.waiting.values()]);
  }
  // New Events push the others down, so they wait while the pointer is busy among them.
  const eventsWait = isInUse() && $("events").matches(":hover");
  if ((dirty.all || dirty.events) && !eventsWait) panels.drawEvents();
  dirty.events = (dirty.all || dirty.events) && eventsWait;
  if (dirty.all || dirty.settings || dirty.waiting || dirty.nodes.size) panels.drawTotals();
  dirty.all = dirty.settings = dirty.waiting = false;
  dirty.nodes.clear();
  freshness.draw();
  access.draw();
}

// Loading

for (const poller of freshness.pollers) poller.addEventListener("change", () => onStatus(poller));
for (const watch of watches) watch.addEventListener("interrupted", () => reset(polled)); // The server may be a new one.

/** @param {Poller} poller */
function onStatus(poller) {
  // Connections that were open during an outage may be dead.
  if (poller === server && server.status === "stale") reset([...watches, ...polled]);
  // Bad news is shown at once, but "Live" only together with the data.
  if (poller.status !== "live") freshness.draw();
  frame ||= requestAnimationFrame(draw);
}

function pollSoon() {
  for (const poller of followingChanges) poller.invalidate();
}

/** @param {Iterable<Poller>} pollers */
function reset(pollers) {
  api.groups = null; // The server may come back with another profile.
  for (const poller of pollers) poller.reset();
}

function tick() {
  if (freshness.paused) return;
  if (dirty.events) onRedraw("events");
  for (const poller of server.status === "stale" ? [server] : freshness.pollers) poller.tick();
}

// Browsers allow six connections per server for all their windows. So the window that was shown last watches, and any
// others poll. Unlike Web Locks, a channel also works on a page that comes from another machine over plain HTTP.
const otherWindows = new BroadcastChannel("kube32-sim-watches");
otherWindows.addEventListener("message", ({ data: isOtherWatching }) => {
  if (document.hidden) return;
  if (!isOtherWatching) otherWindows.postMessage(true);
  setWatching(!isOtherWatching);
});

/** @param {boolean} mayWatch */
function setWatching(mayWatch) {
  for (const watch of watches) {
    watch.mayWatch = mayWatch;
    watch.refresh();
  }
}

/** A hidden page makes no requests, and trusts none of its data when it is shown again. */
function followVisibility() {
  freshness.paused = document.hidden;
  reset(freshness.pollers);
  freshness.draw();
  if (document.hidden) {
    if (nodeWatch.mayWatch) otherWindows.postMessage(false);
    return;
  }
  otherWindows.postMessage(true);
  setWatching(true);
  for (const poller of [server, ...polled]) poller.refresh();
}

document.addEventListener("visibilitychange", followVisibility);
// A page that the browser has kept for its Back button may be that of a user who has signed out since.
addEventListener("pageshow", ({ persisted }) => persisted && startAfresh());
setInterval(tick, 1000);
onNavigate();
followVisibility();
