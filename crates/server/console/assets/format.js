// Formats numbers, sizes and times, always with their units.

const whole = new Intl.NumberFormat("en");
const short = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

/** @param {number | string} value A 64-bit integer arrives as a string. */
export function integer(value) {
  return whole.format(typeof value === "string" ? BigInt(value) : value);
}

/** @param {number} value */
export function number(value) {
  return value >= 10_000 ? compact.format(value) : value >= 100 ? whole.format(Math.round(value)) : short.format(Number(value.toFixed(2)));
}

/**
 * @param {number} count
 * @param {string} noun
 */
export function plural(count, noun) {
  return `${integer(count)} ${noun}${count === 1 ? "" : "s"}`;
}

/** @param {number} value Formatted in decimal units, as by etcdctl. */
export function bytes(value) {
  const units = ["B", "kB", "MB", "GB", "TB", "PB"];
  let unit = 0;
  for (; Math.abs(value) >= 999.5 && unit < units.length - 1; unit++) value /= 1000;
  return `${short.format(unit ? value : Math.round(value))} ${units[unit]}`;
}

/** @param {number} ms */
export function latency(ms) {
  return ms >= 999.5 ? `${short.format(ms / 1000)} s` : `${short.format(Number(ms.toFixed(3)))} ms`;
}

/** @param {number} ms */
export function duration(ms) {
  const seconds = Math.max(0, Math.round(ms / 1000));
  if (seconds < 100) return `${seconds} s`;
  if (seconds < 6000) return `${Math.round(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.round(seconds / 3600)} h` : `${integer(Math.round(seconds / 86_400))} days`;
}

/** @param {number} ms */
export function ago(ms) {
  return ms < 1000 ? "just now" : `${duration(ms)} ago`;
}

/** @param {number} unixMs Formatted as the local time of day. */
export function clock(unixMs) {
  return new Date(unixMs).toTimeString().slice(0, 8);
}

/** @param {number} unixMs Formatted as the local date and time. */
export function moment(unixMs) {
  return `${new Date(unixMs).toLocaleDateString("en", { month: "short", day: "numeric" })}, ${clock(unixMs)}`;
}

/** @param {string} text */
export function capitalized(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
