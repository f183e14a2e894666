// Instants as text, in UTC or in the browser's time zone.

import { formatElapsed } from "./duration";

export type Zone = "utc" | "local";

/** `2026-01-31 12:00:00` */
export function formatTime(ms: number, zone: Zone): string {
  const shifted = new Date(zone === "utc" ? ms : ms - new Date(ms).getTimezoneOffset() * 60_000);
  return Number.isNaN(shifted.getTime()) ? "" : shifted.toISOString().replace("T", " ").slice(0, -5);
}

/** Reads what `formatTime` writes, a part of it from the day on, RFC 3339, or Unix seconds. */
export function parseTime(text: string, zone: Zone): number | undefined {
  const trimmed = text.trim();
  if (/^\d{9,11}(\.\d+)?$/.test(trimmed)) return Math.round(Number(trimmed) * 1000);
  const parts = /^(\d{4}-\d\d-\d\d)(?:[ T](\d\d:\d\d(?::\d\d(?:\.\d+)?)?)(Z|[+-]\d\d:\d\d)?)?$/.exec(trimmed);
  if (!parts) return undefined;
  const [, day, time = "00:00", offset = zone === "utc" ? "Z" : ""] = parts;
  const ms = Date.parse(`${day}T${time}${offset}`);
  return Number.isNaN(ms) ? undefined : ms;
}

/** `3m 20s ago`, `in 2h`; Go's zero time is `never`. */
export function formatRelative(ms: number, nowMs: number): string {
  if (!(ms > 0)) return "never";
  const seconds = Math.round(Math.abs(nowMs - ms) / 1000);
  if (seconds === 0) return "now";
  return ms < nowMs ? `${formatElapsed(seconds)} ago` : `in ${formatElapsed(seconds)}`;
}
