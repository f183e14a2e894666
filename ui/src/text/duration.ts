// Durations as Prometheus writes them: `1h30m`.

const UNITS_MS = { y: 365 * 86_400_000, w: 7 * 86_400_000, d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000, ms: 1 };
const DURATION = /^(?:(\d+)y)?(?:(\d+)w)?(?:(\d+)d)?(?:(\d+)h)?(?:(\d+)m)?(?:(\d+)s)?(?:(\d+)ms)?$/;

/** More than this reaches beyond the dates that a browser can write. */
const DURATION_MS_MAX = 1000 * UNITS_MS.y;

/** Milliseconds, or nothing unless the text is a positive duration. A bare number counts seconds. */
export function parseDuration(text: string): number | undefined {
  const trimmed = text.trim();
  const counts = DURATION.exec(trimmed)?.slice(1) ?? [];
  const ms = /^\d+(\.\d+)?$/.test(trimmed)
    ? Math.round(Number(trimmed) * 1000)
    : Object.values(UNITS_MS).reduce((sum, unitMs, i) => sum + unitMs * Number(counts[i] ?? 0), 0);
  return ms > 0 && ms <= DURATION_MS_MAX ? ms : undefined;
}

/** Years and weeks are used only where they leave no rest: `90d` reads better than `12w6d`. */
export function formatDuration(ms: number): string {
  let rest = Math.round(ms);
  let text = "";
  for (const [unit, unitMs] of Object.entries(UNITS_MS)) {
    if (rest < unitMs || (unitMs > UNITS_MS.d && rest % unitMs !== 0)) continue;
    text += `${Math.floor(rest / unitMs)}${unit}`;
    rest %= unitMs;
  }
  return text || "0s";
}

/** A measured time, as exact as a person wants it: `1.25ms`, `12.3s`, `3h 20m`. */
export function formatElapsed(seconds: number): string {
  if (seconds < 0.9995) return `${Number((seconds * 1000).toPrecision(3))}ms`;
  if (seconds < 59.95) return `${Number(seconds.toPrecision(3))}s`;
  const whole = Math.round(seconds);
  const [large, small, largeUnit, smallUnit] =
    whole < 3600 ? [60, 1, "m", "s"] : whole < 86_400 ? [3600, 60, "h", "m"] : [86_400, 3600, "d", "h"];
  const rest = Math.floor((whole % large) / small);
  return `${Math.floor(whole / large)}${largeUnit}${rest ? ` ${rest}${smallUnit}` : ""}`;
}
