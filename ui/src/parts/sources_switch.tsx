// Lets the pages of alerts, rules and targets include the query sources.

import { useAnswer } from "../api/use_answer";
import { useParameter } from "../shell/address";
import { ParameterSwitch } from "./fields";
import { Badge } from "./layout";

export function useAllSources(): boolean {
  return useParameter("sources") === "all";
}

/** Follows a path that has a query. A failed store becomes a warning, so that the others are still shown. */
export function useSourcesQuery(): string {
  return useAllSources() ? "&sources=all&partial_response=true" : "";
}

/** Hidden unless the tenant has sources, or the switch is on. */
export function SourcesSwitch() {
  const count = useAnswer<{ sources: unknown[] }>("api/v1/status/sources").answer?.value.sources.length;
  if (!useAllSources() && !count) return null;
  return (
    <ParameterSwitch
      name="sources"
      label="Sources"
      options={[
        ["", "This cluster"],
        ["all", "All sources"],
      ]}
    />
  );
}

export function SourceBadge({ source }: { source?: string }) {
  return source ? <Badge tone="info">source {source}</Badge> : null;
}
