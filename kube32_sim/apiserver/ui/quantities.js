// Format amounts and times.
// This module has no side effects, so tests can run it in Node.js.

/** Resources shown on a card, in order. `ordinary` is the title on nodes that are not boards. Boards omit CPU. */
export const RESOURCES = [
  { name: "memory", title: "Heap", ordinary: "Memory", bytes: true },
  { name: "esp32.io/psram", title: "PSRAM", ordinary: "PSRAM", bytes: true },
  { name: "esp32.io/gpio", title: "Pins", ordinary: "Pins", bytes: false },
  { name: "cpu", title: null, ordinary: "CPU", bytes: false },
];

/**
 * Format a byte count with a binary suffix, such as `240Ki` or `1.5Mi`.
 * @param {number} bytes
 */
export function formatBytes(bytes) {
  const sign = bytes < 0 ? "-" : "";
  let value = Math.abs(bytes);
  for (const unit of ["", "Ki", "Mi", "Gi"]) {
    if (value < 1024 || unit === "Gi") return `${sign}${Number(value.toFixed(value < 10 ? 1 : 0))}${unit}`;
    value /= 1024;
  }
  return "";
}

/**
 * @param {number} value
 * @param {{name: string, bytes: boolean}} resource
 */
export function formatAmount(value, { name, bytes }) {
  if (name === "cpu") return value % 1000 ? `${value}m` : String(value / 1000);
  return bytes ? formatBytes(value) : String(value);
}

/**
 * Return the amount of each entry in RESOURCES, given those of an object's summary. CPU is in millicores.
 * @param {Sim.Amounts} byName
 */
export function amounts(byName) {
  return RESOURCES.map(({ name }) => byName[name] ?? 0);
}

/**
 * Format an RFC 3339 time in UTC without its fraction.
 * @param {string} [time]
 */
export function formatTime(time) {
  return time ? `${time.slice(0, 10)} ${time.slice(11, 19)}` : "";
}

/**
 * Format an age such as `5s`, `3m`, `2h` or `4d`.
 * @param {number} seconds
 */
export function formatAge(seconds) {
  const age = Math.max(0, Math.floor(seconds));
  if (age < 120) return `${age}s`;
  if (age < 3 * 3600) return `${Math.floor(age / 60)}m`;
  if (age < 2 * 86400) return `${Math.floor(age / 3600)}h`;
  return `${Math.floor(age / 86400)}d`;
}

/**
 * Format whole seconds precisely enough for a countdown, such as `45s`, `4m 30s` or `2h 5m`.
 * @param {number} seconds
 */
export function formatDuration(seconds) {
  const minutes = Math.floor(seconds / 60);
  if (minutes < 1) return `${seconds}s`;
  return minutes < 60 ? `${minutes}m ${seconds % 60}s` : `${Math.floor(minutes / 60)}h ${minutes % 60}m`;
}
