// Sends the requests of a dashboard, at most six at a time.

import { type Answer, request, withParameters } from "../../api/request";
import type { Ask, Parameters } from "./model/variables";

const RUNNING_MAX = 6;

let running = 0;
const waiting: (() => void)[] = [];

export function hasPendingRequests(): boolean {
  return running > 0;
}

/** The node's query activity and usage reports name the dashboard and the panel that a request comes from. */
export interface Origin {
  uid?: string;
  panelId?: number;
}

function headersOf({ uid, panelId }: Origin): Headers {
  const headers = new Headers();
  // A header cannot hold every character.
  if (uid) headers.set("X-Dashboard-Uid", uid.replace(/[^!-~]/g, "?"));
  if (panelId !== undefined) headers.set("X-Panel-Id", String(panelId));
  return headers;
}

/** Requests a path below `api/v1/`. A request that is aborted while it waits is never sent. */
export async function enqueue<T>(
  path: string,
  parameters: Parameters,
  signal: AbortSignal,
  origin: Origin,
): Promise<Answer<T>> {
  if (running < RUNNING_MAX) running += 1;
  else await new Promise<void>((resolve) => waiting.push(resolve));
  try {
    signal.throwIfAborted();
    const url = withParameters(`api/v1/${path}`, parameters);
    const init = { headers: headersOf(origin), signal };
    // Proxies limit the length of URLs, but label values have no POST in Prometheus' API.
    if (path.startsWith("label/")) return await request(url, init);
    return await request(`api/v1/${path}`, { ...init, method: "POST", body: new URLSearchParams(url.split("?")[1]) });
  } finally {
    const next = waiting.shift();
    if (next) next();
    else running -= 1;
  }
}

/** Equal lookups share one request. Their warnings are added to `warnings`. */
export function cachedAsk(signal: AbortSignal, warnings: Set<string>, origin: Origin = {}): Ask {
  const cache = new Map<string, Promise<Answer<unknown>>>();
  return async <T>(path: string, parameters: Parameters) => {
    const key = withParameters(path, parameters);
    if (!cache.has(key)) cache.set(key, enqueue(path, parameters, signal, origin));
    const answer = await cache.get(key)!;
    for (const warning of answer.warnings) warnings.add(warning);
    return answer.value as T;
  };
}
