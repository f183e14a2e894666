// Measures the scrape interval for `$__rate_interval` as dashboards do, so that a copied query gives the same result.

import { request, withParameters } from "../../api/request";
import { type Asked, useAnswer } from "../../api/use_answer";
import { measureScrapeIntervalMs } from "../dashboards/model/scrape_interval";
import type { Ask, Parameters } from "../dashboards/model/variables";
import { expressionsOf, type PanelState } from "./panel_state";

const MEASURE_TIMEOUT_MS = 10_000;

/** Sends no request unless an expression uses the variable. */
export function useScrapeInterval(state: PanelState): Asked<number> {
  const isNeeded = state.tab !== "sql" && /\$\{?__rate_interval/.test(expressionsOf(state).join(" "));
  const load = async () => {
    const init = { signal: AbortSignal.timeout(MEASURE_TIMEOUT_MS) };
    const ask: Ask = async <T>(path: string, parameters: Parameters) =>
      (await request<T>(withParameters(`api/v1/${path}`, parameters), init)).value;
    return { value: await measureScrapeIntervalMs(ask), warnings: [], infos: [], seconds: 0 };
  };
  return useAnswer(isNeeded ? "scrape interval" : undefined, { load });
}
