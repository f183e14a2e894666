// The address bar holds the state of a page, so every view can be shared, reloaded and gone back to.

import { Store, useStore } from "../store";
import { pageOfFragment } from "../text/links";

export interface Address {
  /** The last segment of the path. */
  page: string;
  search: string;
}

export const address = new Store<Address>({ page: "query", search: "" });

function readAddress(): void {
  const linked = pageOfFragment(location.hash);
  if (linked) history.replaceState(null, "", linked);
  const page = location.pathname.split("/").pop() || "query";
  address.set({ page: page === "graph" ? "query" : page, search: location.search });
}

/** Goes to a relative URL. Typing replaces the entry of the history, and a choice adds one. */
export function go(url: string, how: "push" | "replace" = "push"): void {
  if (new URL(url, location.href).href === location.href) return;
  history[how === "push" ? "pushState" : "replaceState"](null, "", url);
  readAddress();
}

/** Changes some parameters of this page. An empty value takes one away. */
export function setParameters(changes: Record<string, string>, how: "push" | "replace" = "push"): void {
  const parameters = new URLSearchParams(location.search);
  for (const [name, value] of Object.entries(changes)) {
    if (value === "") parameters.delete(name);
    else parameters.set(name, value);
  }
  go(parameters.size > 0 ? `?${parameters}` : location.pathname, how);
}

export function useParameter(name: string): string {
  return new URLSearchParams(useStore(address).search).get(name) ?? "";
}

/** Has links between pages change the page without loading it again. */
export function followLinks(): void {
  readAddress();
  addEventListener("popstate", readAddress);
  addEventListener("click", (event) => {
    const href = (event.target as Element).closest("a")?.getAttribute("href") ?? "";
    const isPlain = !(event.ctrlKey || event.metaKey || event.shiftKey || event.altKey || event.defaultPrevented);
    if (!isPlain || !/^[a-z]+(\?|$)/.test(href)) return;
    event.preventDefault();
    go(href);
  });
}
