// The frame of a panel: title, actions and warnings, around its visualization or the reason why there is none.

import type { ComponentChildren, FunctionComponent } from "preact";
import { useEffect, useErrorBoundary, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { Loading } from "../../parts/notice";
import { setParameters, useParameter } from "../../shell/address";
import { useColours } from "../query/graph";
import type { DrawnType } from "./model/convert/panel";
import { styleFrames } from "./model/fields";
import { withoutHtml } from "./model/html";
import { interpolate } from "./model/interpolation";
import type { PlacedPanel } from "./model/layout";
import { text } from "./model/schema";
import { type PanelData, usePanelData } from "./panel_data";
import { PanelDetails, queryPageUrl } from "./panel_details";
import { NoData, Refusal } from "./panel_messages";
import { BarChart } from "./panels/bar_chart";
import { Heatmap } from "./panels/heatmap";
import type { VisualizationProps } from "./panels/parts";
import { PieChart } from "./panels/pie_chart";
import { BarGauge, Gauge, Stat } from "./panels/readings";
import { States } from "./panels/states";
import { TablePanel } from "./panels/table";
import { TextPanel } from "./panels/text";
import { TimeSeries } from "./panels/time_series";
import type { Scope } from "./scope";

/** Tells the dashboard about a missing exporter or job. Returns a function that withdraws the report. */
export type ReportNeed = (need: string) => () => void;

const VISUALIZATIONS: Record<DrawnType, FunctionComponent<VisualizationProps>> = {
  timeseries: TimeSeries,
  stat: Stat,
  gauge: Gauge,
  bargauge: BarGauge,
  table: TablePanel,
  heatmap: Heatmap,
  piechart: PieChart,
  barchart: BarChart,
  "state-timeline": States,
  "status-history": States,
};

export function PanelView({ placed, scope, onNeed }: { placed: PlacedPanel; scope: Scope; onNeed: ReportNeed }) {
  const { panel, bindings, x, y, w, h } = placed;
  const element = useRef<HTMLDivElement>(null);
  const { data, isBusy, isOutdated } = usePanelData(placed, scope, element);
  const { plan, absence, warnings = [] } = data;
  const [hasDetails, setDetails] = useState(false);
  useEffect(() => (absence?.need ? onNeed(absence.need) : undefined), [absence?.need]);
  const title = interpolate(panel.title, plan?.bindings ?? bindings).trim();
  const isSmall = w <= 6 && (panel.type === "stat" || panel.type === "gauge");
  return (
    <div
      ref={element}
      class={`dashboard-panel${isSmall ? " small" : h === 1 ? " flat" : ""}${isOutdated ? " outdated" : ""}`}
      role="group"
      aria-label={title || "Panel"}
      aria-busy={isBusy}
      style={{ "--x": x + 1, "--y": y + 1, "--w": w, "--h": h }}
    >
      <div class="panel-title">
        {title && (
          <h3 class="clipped" title={title}>
            {title}
          </h3>
        )}
        {plan?.rangeLabel && (
          <small class="clipped" title={plan.rangeLabel}>
            {plan.rangeLabel}
          </small>
        )}
        <Actions placed={placed} data={data} onDetails={() => setDetails(true)} />
      </div>
      <div class="panel-body">
        <Guarded data={data}>
          <Content placed={placed} data={data} isBusy={isBusy} />
        </Guarded>
      </div>
      {warnings.length > 0 && (
        <button class="panel-note warn" onClick={() => setDetails(true)}>
          <span class="clipped">{warnings.join(" · ")}</span>
        </button>
      )}
      {hasDetails && (
        <PanelDetails
          title={title || "Panel"}
          placed={placed}
          data={data}
          range={scope.range}
          onClose={() => setDetails(false)}
        />
      )}
    </div>
  );
}

function Actions({ placed, data, onDetails }: { placed: PlacedPanel; data: PanelData; onDetails: () => void }) {
  const { panel, bindings, key } = placed;
  const { plan, infos = [] } = data;
  const isEnlarged = useParameter("viewPanel") === key;
  return (
    <div class="panel-actions">
      {plan && plan.queries.length > 0 && (
        <a class="button" aria-label="Open in Query" title="Open in Query" href={queryPageUrl(plan, panel)}>
          <Icon path="M2 2v12h12M4.5 10l3-4 2.5 2 4-5" />
        </a>
      )}
      <button
        aria-label="Enlarge"
        title="Enlarge"
        aria-pressed={isEnlarged}
        onClick={() => setParameters({ viewPanel: isEnlarged ? "" : key })}
      >
        <Icon path="M2.5 6V2.5H6m4 0h3.5V6m0 4v3.5H10m-4 0H2.5V10" />
      </button>
      <button
        aria-label="Details"
        class={infos.length > 0 ? "noted" : ""}
        title={infos.join("\n") || interpolate(withoutHtml(text(panel.description)), bindings).trim() || "Details"}
        onClick={onDetails}
      >
        <Icon path="M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2m0 5.5V11m0-6v.1" />
      </button>
    </div>
  );
}

function Icon({ path }: { path: string }) {
  return (
    <svg viewBox="0 0 16 16" aria-hidden="true">
      <path d={path} />
    </svg>
  );
}

/** A mistake in one panel's settings must not affect the other panels. */
function Guarded({ data, children }: { data: PanelData; children: ComponentChildren }) {
  const [thrown, reset] = useErrorBoundary();
  useLayoutEffect(() => (thrown ? reset() : undefined), [data.plan]);
  const error: Error | undefined = data.error ?? thrown;
  return error ? <Refusal error={error} /> : <>{children}</>;
}

function Content({ placed, data, isBusy }: { placed: PlacedPanel; data: PanelData; isBusy: boolean }) {
  const { panel, bindings, key } = placed;
  const { plan, frames, absence } = data;
  const palette = useColours();
  const styled = useMemo(
    () => plan && frames && styleFrames(frames, panel, plan.bindings, { palette, zone: plan.range.zone }),
    [frames, palette],
  );
  if (panel.type === "text") return <TextPanel options={panel.options ?? {}} bindings={bindings} />;
  if (!plan || !styled) return isBusy ? <Loading /> : null;
  if (absence || styled.length === 0) return <NoData placed={placed} plan={plan} absence={absence ?? {}} />;
  const Visualization = VISUALIZATIONS[panel.type as DrawnType];
  return <Visualization frames={styled} panel={panel} options={panel.options ?? {}} plan={plan} panelKey={key} />;
}
