// The banner of every page: what is wrong, and what to do about it.
//
// A login with the permission `cluster` gets the problems of all processes. Others get those that are built-in alerts
// of their tenant. To silence such an alert hides its problem here.

import type { Failure } from "../api/failure";
import { useAnswer } from "../api/use_answer";
import type { RuleAlert } from "../pages/alerts/answers";
import { useBuiltinAlerts } from "../pages/alerts/builtin";
import { type Overview, type Problem, problems } from "../pages/cluster/overview";
import { Bounded } from "../parts/bounded";
import { counted } from "../text/number";

const EVERY_MS = 10_000;

/** For the problems without a built-in alert, the rule whose runbook applies. */
const RUNBOOKS: Record<string, string> = {
  config_invalid: "VarveConfigNotLoaded",
  notifications_undelivered: "VarveNotificationsFail",
  retention_shortened: "VarveRetentionShortened",
};

/** `VarveQuorumLost` reports `quorum_lost`. */
function kindOf({ labels }: RuleAlert): string {
  return (labels.alertname ?? "").replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`).replace("_varve_", "");
}

function ofCluster(overview?: Overview, failure?: Failure): Problem[] {
  if (!failure) return overview ? problems(overview) : [];
  return failure.status >= 500 ? [{ text: `The cluster's state is unknown: ${failure.message}` }] : [];
}

export function ProblemBanner({ page }: { page: string }) {
  const { answer, failure } = useAnswer<Overview>("api/v1/status/cluster", { everyMs: EVERY_MS });
  const alerts = new Map(useBuiltinAlerts(EVERY_MS).map((alert) => [kindOf(alert), alert]));
  const reported = ofCluster(answer?.value, failure);
  const alerted = [...alerts]
    .filter(([kind]) => !reported.some((problem) => problem.kind === kind))
    .map(([kind, { annotations }]): Problem => ({ kind, text: `${annotations.summary} ${annotations.description}` }));
  // The cluster page has its own, longer list.
  const shown = [...(page === "cluster" ? [] : reported), ...alerted].filter(
    ({ kind = "" }) => !alerts.get(kind)?.silencedBy,
  );
  if (shown.length === 0) return null;
  const isCritical = shown.some(({ kind = "" }) => alerts.get(kind)?.labels.severity === "critical");
  return (
    <section aria-label="Problems" aria-live="polite">
      <details class={`notice problems ${isCritical ? "bad" : "warn"}`} open>
        <summary>{counted(shown.length, "problem needs", "problems need")} attention</summary>
        <Bounded items={shown} portion={5} noun="problems">
          {({ kind = "", text }) => (
            <Entry kind={kind} text={text} runbook={alerts.get(kind)?.labels.alertname ?? RUNBOOKS[kind]} />
          )}
        </Bounded>
      </details>
    </section>
  );
}

function Entry({ kind, text, runbook }: Problem & { runbook?: string }) {
  return (
    <p>
      <span class="text">{text}</span>
      {kind === "discovery_failing" && <a href="targets?state=down">Show jobs</a>}
      {runbook && (
        <a href={`docs/operations/runbooks.md#${runbook.toLowerCase()}`} target="_blank">
          Runbook
        </a>
      )}
    </p>
  );
}
