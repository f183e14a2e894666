// The only way to the node. Paths are relative, so the pages work below any prefix.

import { Failure, refusalText } from "./failure";
import { isLoggedOut, isTenantAsked, tenant } from "./session";

export interface Answer<T> {
  value: T;
  warnings: string[];
  infos: string[];
  trace?: TraceNode;
  seconds: number;
}

export interface TraceNode {
  message: string;
  duration_msec: number;
  rows?: number;
  samples?: number;
  children?: TraceNode[];
}

type Parameters = Record<string, string | number | string[] | undefined>;

/** A path with its query string. Parameters that are empty are left out. */
export function withParameters(path: string, parameters: Parameters): string {
  const search = new URLSearchParams();
  for (const [name, values] of Object.entries(parameters)) {
    for (const value of [values ?? ""].flat()) if (value !== "") search.append(name, String(value));
  }
  return search.size > 0 ? `${path}?${search}` : path;
}

/** `fetch` for the tenant. */
export async function send(path: string, init: RequestInit = {}): Promise<Response> {
  if (isLoggedOut.get()) throw new Failure("Unauthorized", 401);
  const headers = new Headers(init.headers);
  // A header cannot hold every character. The node says what is wrong with such a name.
  if (tenant.get()) headers.set("X-Scope-OrgID", tenant.get().replace(/[^ -~]/g, "?"));
  // A page that was opened as user:password@host may not fetch relative to that address.
  const response = await fetch(new URL(path, location.origin + location.pathname), { ...init, headers });
  if (response.status === 401) isLoggedOut.set(true);
  if (response.headers.get("x-varve-error") === "err-varve-invalid-tenant") isTenantAsked.set(true);
  return response;
}

/** Returns the answer without Prometheus' envelope, or throws a `Failure`. */
export async function request<T>(path: string, init: RequestInit = {}): Promise<Answer<T>> {
  const begunMs = performance.now();
  let response: Response, body: string;
  try {
    response = await send(path, init);
    body = await response.text();
  } catch (error) {
    throw error instanceof Failure ? error : new Failure("The request received no response.");
  }
  const { ok, status, headers } = response;
  if (!ok) throw new Failure(refusalText(body, status), status, headers.get("x-varve-error") ?? "");
  const seconds = (performance.now() - begunMs) / 1000;
  const json = parse(body, status);
  if (json?.status !== "success") return { value: json, warnings: [], infos: [], seconds };
  return { value: json.data, warnings: json.warnings ?? [], infos: json.infos ?? [], trace: json.trace, seconds };
}

function parse(body: string, status: number) {
  try {
    return body === "" ? undefined : JSON.parse(body);
  } catch {
    throw new Failure("The response is not JSON. It may come from a proxy.", status);
  }
}
