// Derives the time range and the variables from the URL. They change together, so a panel queries once per change.

import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { address, go, setParameters, useParameter } from "../../shell/address";
import { useZone } from "../../shell/preferences";
import { useStore } from "../../store";
import { parseDuration } from "../../text/duration";
import type { Dashboard } from "./model/dashboard";
import type { PlanContext } from "./model/queries";
import { measureScrapeIntervalMs } from "./model/scrape_interval";
import { resolveRange } from "./model/time_range";
import { bindVariables, type VariableContext } from "./model/variables";
import { cachedAsk, hasPendingRequests } from "./requests";

/** Neither a file nor a link may repeat its queries at any rate. A timer overflows at 25 days. */
const REFRESH_MS_MIN = 5000;
const REFRESH_MS_MAX = 86_400_000;

const MEASURE_EVERY_MS = 60_000;
const MEASURE_TIMEOUT_MS = 10_000;

export interface Scope extends PlanContext, VariableContext {
  uid: string;
  /** From the lookups of the variables. */
  warnings: string[];
}

/** As `setParameters`, for parameters that can be repeated. */
export function setLists(changes: [name: string, values: string[]][], how?: "push" | "replace"): void {
  const parameters = new URLSearchParams(location.search);
  for (const [name, values] of changes) {
    parameters.delete(name);
    for (const value of values) parameters.append(name, value);
  }
  go(`?${parameters}`, how);
}

export function useList(name: string): string[] {
  const values = new URLSearchParams(useStore(address).search).getAll(name);
  return useMemo(() => values, [JSON.stringify(values)]);
}

export function toggled(values: string[], value: string): string[] {
  return values.includes(value) ? values.filter((other) => other !== value) : [...values, value];
}

export function zoomTo(fromMs: number, toMs: number): void {
  setParameters({ from: String(Math.max(0, Math.floor(fromMs))), to: String(Math.ceil(toMs)) });
}

/** The URL can state the scrape interval. A measurement outlasts the scope that has started it. */
function useScrapeInterval(): () => Promise<number> {
  const statedMs = parseDuration(useParameter("scrape"));
  const last = useRef<{ atMs: number; result: Promise<number> }>(null);
  return async () => {
    if (statedMs) return statedMs;
    if (!last.current || Date.now() - last.current.atMs > MEASURE_EVERY_MS) {
      const ask = cachedAsk(AbortSignal.timeout(MEASURE_TIMEOUT_MS), new Set());
      last.current = { atMs: Date.now(), result: measureScrapeIntervalMs(ask) };
    }
    return last.current.result;
  };
}

export function useScope(dashboard: Dashboard, uid: string) {
  const from = useParameter("from") || dashboard.from;
  const to = useParameter("to") || dashboard.to;
  const zone = useZone();
  const parameters = [...new URLSearchParams(useStore(address).search)];
  const choices = new URLSearchParams(parameters.filter(([name]) => name.startsWith("var-")));
  const [round, setRound] = useState(0);
  const refresh = () => setRound((last) => last + 1);
  const range = useMemo(
    () => resolveRange(from, to, Date.now(), zone) ?? resolveRange("now-6h", "now", Date.now(), zone)!,
    [dashboard, from, to, zone, round, String(choices)],
  );
  const [scope, setScope] = useState<Scope>();
  const scrapeInterval = useScrapeInterval();
  useLayoutEffect(() => {
    const ending = new AbortController();
    const warnings = new Set<string>();
    const context = { dashboard, range, ask: cachedAsk(ending.signal, warnings, { uid }) };
    void Promise.all([bindVariables(context, choices), scrapeInterval()]).then(([bindings, scrapeMs]) => {
      if (!ending.signal.aborted) setScope({ ...context, uid, bindings, scrapeMs, warnings: [...warnings] });
    });
    return () => ending.abort();
  }, [range]);

  const wantedMs = parseDuration(useParameter("refresh") || dashboard.refresh);
  const refreshMs = wantedMs && Math.min(REFRESH_MS_MAX, Math.max(REFRESH_MS_MIN, wantedMs));
  const isMoving = range.to.startsWith("now") || range.toMs > range.nowMs;
  useEffect(() => {
    if (!refreshMs || !isMoving) return;
    // A refresh would cancel slow queries before they finish, and interrupt a drag or a choice.
    const isBusy = () => hasPendingRequests() || document.querySelector(".plot:active, .menu-list");
    const timer = setInterval(() => document.hidden || isBusy() || refresh(), refreshMs);
    return () => clearInterval(timer);
  }, [refreshMs, isMoving]);

  const invalidRange = range.from === from && range.to === to ? undefined : `${from} to ${to}`;
  return { scope, range, invalidRange, refreshMs, refresh };
}
