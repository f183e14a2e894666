// What a user has chosen for all pages: the theme, the time zone and the tenant.

import { tenant } from "../api/session";
import { keptStore, Store, useStore } from "../store";
import type { Zone } from "../text/time";
import { setParameters } from "./address";

/** `light`, `dark`, or empty for that of the system. */
export const theme = keptStore("theme");

/** `local`, or empty for UTC. */
export const zone = keptStore("zone");

/** For the canvas of a graph, which no style sheet reaches. */
export const isDark = new Store(false);

export function useZone(): Zone {
  return useStore(zone) === "local" ? "local" : "utc";
}

export function applyPreferences(): void {
  const system = matchMedia("(prefers-color-scheme: dark)");
  const applyTheme = () => {
    document.documentElement.dataset.theme = theme.get();
    isDark.set(theme.get() ? theme.get() === "dark" : system.matches);
  };
  applyTheme();
  theme.listen(applyTheme);
  system.addEventListener("change", applyTheme);

  // A shared link names its tenant. From then on the field decides.
  const linked = new URLSearchParams(location.search).get("tenant");
  if (linked) {
    tenant.set(linked);
    setParameters({ tenant: "" }, "replace");
  }
}
