// Who asks the node, and what the answers have shown about that.

import { keptStore, Store } from "../store";

/** What X-Scope-OrgID names; empty for no header. */
export const tenant = keptStore("tenant");

export const isTenantAsked = new Store(false);

/** After a 401 nothing is asked any more: each request would open the browser's login prompt again. */
export const isLoggedOut = new Store(false);

/** Counts the reasons to ask everything again: the node is back, or the user has changed something. */
export const revision = new Store(0);

export function askAgain(): void {
  revision.set(revision.get() + 1);
}
