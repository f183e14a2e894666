// What a panel shows instead of values: the reason why it has no data, or why it cannot be drawn.

import type { ComponentChildren } from "preact";
import { useMemo } from "preact/hooks";
import { Failure } from "../../api/failure";
import { FailureNotice } from "../../parts/notice";
import { setParameters } from "../../shell/address";
import { formatDuration } from "../../text/duration";
import { useColours } from "../query/graph";
import { mapValue, styleFrames } from "./model/fields";
import { referencedNames } from "./model/interpolation";
import type { PlacedPanel } from "./model/layout";
import type { Plan } from "./model/queries";
import type { Absence } from "./model/requirements";
import { HIDDEN, list, text } from "./model/schema";
import { emptyVariables, queryOf } from "./model/variables";
import { Scrolling } from "./panels/parts";
import { Stat } from "./panels/readings";

interface MessageProps {
  label: string;
  class: string;
  /** Replaces the message in a small panel, where `tooltip` has to explain it. */
  sign: string;
  tooltip: string;
  children: ComponentChildren;
}

function Message({ sign, tooltip, children, ...box }: MessageProps) {
  return (
    <Scrolling label={box.label} class={`panel-status ${box.class}`} title={tooltip}>
      <div class="panel-message dash" aria-hidden="true">
        <strong>{sign}</strong>
      </div>
      <div class="panel-message">{children}</div>
    </Scrolling>
  );
}

export function errorText(error: Error): string {
  return error instanceof TypeError ? `A setting in the file has the wrong type: ${error.message}` : error.message;
}

export function Refusal({ error }: { error: Error }) {
  return (
    <Message label="Error" class="placeholder" sign="!" tooltip={errorText(error)}>
      {error instanceof Failure ? (
        <FailureNotice failure={error} />
      ) : (
        <>
          <strong>This panel cannot be shown.</strong>
          <small>{errorText(error)}</small>
        </>
      )}
    </Message>
  );
}

interface NoDataProps {
  placed: PlacedPanel;
  plan: Plan;
  absence: Absence;
}

function reasonsOf({ placed: { panel, bindings }, absence: { missing, longStepMs } }: NoDataProps): string[] {
  if (missing) return [`No samples of ${missing}`];
  const used = list(panel.targets).flatMap(({ expr }) => referencedNames(text(expr)));
  const variables = emptyVariables(bindings).filter(({ name }) => used.includes(name));
  return [
    ...variables.map((it) => `$${it.name} has no values${it.hide === HIDDEN ? ` from ${queryOf(it)}` : ""}`),
    ...(longStepMs ? [`A step of ${formatDuration(longStepMs)} can skip short series. Try a shorter range.`] : []),
  ];
}

export function NoData(props: NoDataProps) {
  const { panel } = props.placed;
  const { need, recentRange } = props.absence;
  const defaults = panel.fieldConfig?.defaults ?? {};
  // A file may show "0" for no data, which would be wrong while the exporter is missing.
  const substitute = !need && !recentRange && text(mapValue(defaults, null)?.text ?? defaults.noValue);
  const state = recentRange ? "No data at this step" : "No data";
  const reasons = reasonsOf(props);
  const tooltip = [state, ...reasons].join("\n");
  if (substitute && (panel.type === "stat" || panel.type === "gauge"))
    return <Substitute {...props} tooltip={tooltip} />;
  return (
    <Message label="No data" class="no-data" sign="–" tooltip={tooltip}>
      <strong>{substitute || state}</strong>
      {reasons.map((reason) => (
        <small>{reason}</small>
      ))}
      {recentRange && (
        <>
          <button class="quiet" onClick={() => setParameters(recentRange)}>
            Shorten the range to 5m
          </button>
          <small>There are samples after the last step.</small>
        </>
      )}
    </Message>
  );
}

/** The text that the file gives a stat without data has the size and the colour of a value. */
function Substitute({ placed: { panel, key }, plan, tooltip }: NoDataProps & { tooltip: string }) {
  const palette = useColours();
  const frames = useMemo(() => {
    const defaults = { ...panel.fieldConfig?.defaults, displayName: undefined };
    const empty = { fields: [{ name: tooltip, type: "number" as const, values: [null] }] };
    return styleFrames([empty], { fieldConfig: { defaults } }, plan.bindings, { palette, zone: plan.range.zone });
  }, [plan, palette]);
  const options = { colorMode: panel.options?.colorMode, textMode: "value" };
  return <Stat frames={frames} panel={panel} options={options} plan={plan} panelKey={key} />;
}
