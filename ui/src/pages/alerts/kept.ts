// Why an alert still fires although its rule no longer returns it.

import type { Rule, RuleAlert } from "./answers";

/** `undefined` unless the alert is kept. Once the rule's `keep_firing_for` has passed, only an outage keeps it. */
export function keptBy(
  { keepFiringFor = 0, lastEvaluation }: Pick<Rule, "keepFiringFor" | "lastEvaluation">,
  { keepFiringSince }: Pick<RuleAlert, "keepFiringSince">,
): "outage" | "keep_firing_for" | undefined {
  if (keepFiringSince === undefined) return undefined;
  const keptMs = Math.max(0, Date.parse(lastEvaluation) - Date.parse(keepFiringSince));
  return keptMs >= keepFiringFor * 1000 ? "outage" : "keep_firing_for";
}
