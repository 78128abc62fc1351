"use strict";
// Numbers and times in words.

const SLOTS = 16384;
const number = new Intl.NumberFormat("en");

/** 12,345 or 12.3k: never wider than six characters. */
function short(value) {
  if (value < 1000) return value < 10 && value % 1 ? value.toFixed(1) : String(Math.round(value));
  for (const [unit, size] of [["G", 1e9], ["M", 1e6], ["k", 1e3]]) {
    if (value >= size) return (value / size).toFixed(value < 100 * size ? 1 : 0) + unit;
  }
}

function bytes(value) {
  for (const [unit, size] of [["GiB", 2 ** 30], ["MiB", 2 ** 20], ["KiB", 2 ** 10]]) {
    if (value >= size) return `${(value / size).toFixed(value < 10 * size ? 1 : 0)} ${unit}`;
  }
  return `${Math.round(value)} B`;
}

/** From microseconds. */
function duration(micros) {
  if (micros < 1000) return `${Math.round(micros)} µs`;
  if (micros < 1e6) return `${(micros / 1000).toFixed(micros < 1e5 ? 1 : 0)} ms`;
  return `${(micros / 1e6).toFixed(2)} s`;
}

/** From milliseconds. */
const seconds = (millis) => `${(millis / 1000).toFixed(2)} s`;

/** Formats milliseconds, which are a lower bound if `isLonger` is true. */
const elapsed = (millis, isLonger) => (isLonger ? "at least " : "") + seconds(millis);

const plural = (count, one, many) => `${number.format(count)} ${count === 1 ? one : many}`;

/** Slots as ranges: 0–5460, 5462. */
function ranges(slots, most = Infinity) {
  const shown = slots.slice(0, most).map(([first, last]) => (first === last ? `${first}` : `${first}–${last}`));
  const more = slots.length - shown.length;
  return shown.join(", ") + (more > 0 ? ` and ${more} more` : "");
}

/** Names as many as a line has room for. */
function list(names, most = 5) {
  const more = names.length - most;
  if (more <= 1) return names.join(", ");
  return `${names.slice(0, most).join(", ")} and ${more} more`;
}
