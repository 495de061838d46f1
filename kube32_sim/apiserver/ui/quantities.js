// Parse and format Kubernetes quantities, and compute pod requests as the scheduler does.
// This module has no side effects, so tests can run it in Node.js.

const DECIMAL_EXPONENTS = { n: -9, u: -6, m: -3, k: 3, M: 6, G: 9, T: 12, P: 15, E: 18 };
const BINARY_EXPONENTS = { Ki: 10, Mi: 20, Gi: 30, Ti: 40, Pi: 50, Ei: 60 };
const MAX_EXPONENT = 60; // caps the cost of parsing huge exponents
const QUANTITY = /^([+-]?(?:\d+\.?\d*|\.\d+))(?:([eE][+-]?\d+)|(n|u|m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei))?$/;

/** Resources shown on a card, in order. `ordinary` is the title on nodes that are not boards. Boards omit CPU. */
export const RESOURCES = [
  { name: "memory", title: "Heap", ordinary: "Memory", bytes: true },
  { name: "esp32.io/psram", title: "PSRAM", ordinary: "PSRAM", bytes: true },
  { name: "esp32.io/gpio", title: "Pins", ordinary: "Pins", bytes: false },
  { name: "cpu", title: null, ordinary: "CPU", bytes: false },
];
const ALIASES = { "esp.io/psram": "esp32.io/psram", "esp.io/gpio": "esp32.io/gpio" };
const DEFAULT_MEMORY = 16 * 1024; // for pods that declare no memory
export const RELEASE_DEFAULT_MEMORY = 64 * 1024; // the same under `--firmware 0.1`

/** Parse a quantity, rounding away from zero. The resource `cpu` is in millicores. Invalid quantities count as 0. */
export function parseQuantity(text, resource) {
  const match = QUANTITY.exec(String(text));
  if (!match) return 0;
  const [, number, exponent = "e0", suffix = ""] = match;
  const [whole, part = ""] = number.replace(/^[+-]/, "").split(".");
  const digits = BigInt(whole + part) << BigInt(BINARY_EXPONENTS[suffix] ?? 0);
  const power = Number(exponent.slice(1)) + (DECIMAL_EXPONENTS[suffix] ?? 0) - part.length + (resource === "cpu" ? 3 : 0);
  const scale = 10n ** BigInt(Math.min(Math.abs(power), MAX_EXPONENT));
  const value = Number(power < 0 ? (digits + scale - 1n) / scale : digits * scale);
  return number.startsWith("-") && value ? -value : value;
}

/** Format a byte count with a binary suffix, such as `240Ki` or `1.5Mi`. */
export function formatBytes(bytes) {
  const sign = bytes < 0 ? "-" : "";
  let value = Math.abs(bytes);
  for (const unit of ["", "Ki", "Mi", "Gi"]) {
    if (value < 1024 || unit === "Gi") return `${sign}${Number(value.toFixed(value < 10 ? 1 : 0))}${unit}`;
    value /= 1024;
  }
  return "";
}

export function formatAmount(value, { name, bytes }) {
  if (name === "cpu") return value % 1000 ? `${value}m` : String(value / 1000);
  return bytes ? formatBytes(value) : String(value);
}

/** Return the amount of each entry in RESOURCES, or null if it is in neither map. */
export function amounts(map, fallback) {
  const resolved = { ...resolveAliases(fallback), ...resolveAliases(map) };
  return RESOURCES.map(({ name }) => (name in resolved ? parseQuantity(resolved[name], name) : null));
}

/** Return a pod's requests as kube32 counts them. Keep in sync with `compute_pod_request` in `scheduler/kube32/model.py`. */
export function boardRequests(spec, defaultMemory = DEFAULT_MEMORY) {
  const containers = (spec?.containers ?? []).map(({ resources = {} }) =>
    amounts(Object.keys(resources.requests ?? {}).length ? resources.requests : resources.limits));
  const [memory, ...others] = RESOURCES.map((_, index) => containers.reduce((sum, entry) => sum + entry[index], 0));
  return [(memory || defaultMemory) + parseQuantity(spec?.overhead?.memory), ...others];
}

/** Return a pod's effective requests. Keep in sync with `compute_effective_pod_requests` in `apis/core/pod/requests.py`. */
export function podRequests(spec) {
  const [requests, limits, overhead] = [spec?.resources?.requests, spec?.resources?.limits, spec?.overhead].map(resolveAliases);
  const containers = (spec?.containers ?? []).map(declared);
  return RESOURCES.map(({ name }) => {
    let running = 0;
    let peak = null;
    const start = (resources, keepsRunning) => {
      if (!(name in resources)) return;
      const total = running + parseQuantity(resources[name], name);
      peak = Math.max(peak ?? 0, total);
      if (keepsRunning) running = total;
    };
    for (const init of spec?.initContainers ?? []) start(declared(init), init.restartPolicy === "Always");
    for (const resources of containers) start(resources, true);
    const fallback = name === "memory" ? DEFAULT_MEMORY : 0;
    const request = name in requests ? parseQuantity(requests[name], name) : (peak ?? parseQuantity(limits[name] ?? fallback, name));
    return request + (name in overhead ? parseQuantity(overhead[name], name) : 0);
  });
}

/** A container's requests, or its limits where it has no request. */
function declared(container) {
  return resolveAliases({ ...container.resources?.limits, ...container.resources?.requests });
}

/** Add canonical names for aliased resources. The alias takes precedence. */
function resolveAliases(map) {
  const resolved = { ...map };
  for (const [alias, name] of Object.entries(ALIASES)) {
    if (alias in resolved) resolved[name] = resolved[alias];
  }
  return resolved;
}

/** Format an age such as `5s`, `3m`, `2h` or `4d`. */
export function formatAge(seconds) {
  const age = Math.max(0, Math.floor(seconds));
  if (age < 120) return `${age}s`;
  if (age < 3 * 3600) return `${Math.floor(age / 60)}m`;
  if (age < 2 * 86400) return `${Math.floor(age / 3600)}h`;
  return `${Math.floor(age / 86400)}d`;
}

/** Format whole seconds precisely enough for a countdown, such as `45s`, `4m 30s` or `2h 5m`. */
export function formatDuration(seconds) {
  const minutes = Math.floor(seconds / 60);
  if (minutes < 1) return `${seconds}s`;
  return minutes < 60 ? `${minutes}m ${seconds % 60}s` : `${Math.floor(minutes / 60)}h ${minutes % 60}m`;
}
