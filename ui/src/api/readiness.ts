// Follows `/-/ready`, which needs no login and also answers while the node starts.

import { Store } from "../store";
import { askAgain } from "./session";

export interface Readiness {
  phase: "ready" | "starting" | "stopping" | "silent";
  /** The node's own words. */
  text: string;
  /** Whether the text of a ready node reports a problem. */
  hasWarning?: boolean;
}

const READY_EVERY_MS = 5000;
const UNREADY_EVERY_MS = 1000;
const TIMEOUT_MS = 15_000;

/** The pages do not wait for the first answer: a node is ready nearly always. */
export const readiness = new Store<Readiness>({ phase: "ready", text: "" });

export function watchReadiness(): void {
  void probe().then((now) => {
    const before = readiness.get();
    if (now.phase !== before.phase || now.text !== before.text) readiness.set(now);
    if (now.phase === "ready" && before.phase !== "ready") askAgain();
    setTimeout(watchReadiness, now.phase === "ready" ? READY_EVERY_MS : UNREADY_EVERY_MS);
  });
}

async function probe(): Promise<Readiness> {
  try {
    const url = new URL("-/ready", location.origin + location.pathname);
    const response = await fetch(url, { cache: "no-store", signal: AbortSignal.timeout(TIMEOUT_MS) });
    const text = (await response.text()).trim();
    const stopping = response.headers.get("x-prometheus-stopping");
    if (stopping) return { phase: stopping === "true" ? "stopping" : "starting", text };
    const hasWarning = response.headers.has("x-varve-warning");
    // A proxy answers 502 for a node that is gone, and may hide the probes of one that is there.
    return { phase: response.status >= 500 ? "silent" : "ready", text: response.ok ? text : "", hasWarning };
  } catch {
    return { phase: "silent", text: "" };
  }
}
