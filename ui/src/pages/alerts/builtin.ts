// The built-in alerts that fire. A node knows them even while it cannot list the rules.

import { useAnswer } from "../../api/use_answer";
import type { RuleAlert } from "./answers";

export function useBuiltinAlerts(everyMs: number): RuleAlert[] {
  const { answer } = useAnswer<{ alerts: RuleAlert[] }>("api/v1/alerts?builtin=true", { everyMs });
  // During an upgrade, a ruler that ignores the parameter may respond.
  return answer?.value.alerts.filter((alert) => alert.builtin) ?? [];
}
