// How the relabeling rules of a job turn the discovered labels of a target into its own, rule by rule.

import { withParameters } from "../../api/request";
import { useAnswer } from "../../api/use_answer";
import { Dialog } from "../../parts/dialog";
import { Badge, Empty } from "../../parts/layout";
import { Loaded } from "../../parts/notice";
import { LabelChips } from "../../parts/values";
import type { Labels } from "../../text/labels";
import { labelChanges } from "./label_changes";

export interface DiscoveredTarget {
  scrapePool: string;
  discoveredLabels: Labels;
  /** A dropped target has none. */
  labels?: Labels;
}

interface RelabelStep {
  rule: { action: string } & Record<string, unknown>;
  output: Labels;
  keep: boolean;
}

export function RelabelDialog({ target, onClose }: { target: DiscoveredTarget; onClose: () => void }) {
  const { scrapePool, discoveredLabels, labels } = target;
  const path = withParameters("api/v1/targets/relabel_steps", { scrapePool, labels: JSON.stringify(discoveredLabels) });
  const asked = useAnswer<{ steps: RelabelStep[] }>(path);
  const list = ({ steps }: { steps: RelabelStep[] }) => {
    if (steps.length === 0) return <Empty>This job has no relabel_configs.</Empty>;
    // The rules after the one that drops a target never see it.
    const applied = steps.slice(0, steps.findIndex(({ keep }) => !keep) + 1 || steps.length);
    return applied.map((step, i) => (
      <Step number={i + 1} step={step} input={steps[i - 1]?.output ?? discoveredLabels} />
    ));
  };
  return (
    <Dialog title={`Relabeling in ${scrapePool}`} isWide onClose={onClose}>
      <h3>Discovered labels</h3>
      <LabelChips labels={discoveredLabels} />
      <Loaded asked={asked}>{list}</Loaded>
      {labels && (
        <>
          <h3>Target labels</h3>
          <LabelChips labels={labels} />
        </>
      )}
    </Dialog>
  );
}

function Step({ number, step, input }: { number: number; step: RelabelStep; input: Labels }) {
  const { action, ...settings } = step.rule;
  const changes = step.keep ? labelChanges(input, step.output) : [];
  return (
    <div class={`entry ${step.keep ? (changes.length > 0 ? "info" : "plain") : "bad"}`}>
      <h3>
        Rule {number}: {action}
      </h3>
      <div class="columns">
        <pre>
          {Object.entries(settings)
            .map(([name, value]) => `${name}: ${JSON.stringify(value)}`)
            .join("\n")}
        </pre>
        <div class="stack close">
          {changes.map(({ sign, pair }) => (
            <code class={`change ${sign === "+" ? "good" : "bad"}`}>
              {sign} {pair}
            </code>
          ))}
          {step.keep ? (
            changes.length === 0 && <span class="muted">Nothing changes.</span>
          ) : (
            <span>
              <Badge tone="bad">drops the target</Badge>
            </span>
          )}
        </div>
      </div>
    </div>
  );
}
