// The dialog with a panel's description, links, warnings and queries, and the link that opens the panel in Query.

import { Dialog } from "../../parts/dialog";
import { Notice } from "../../parts/notice";
import { formatDuration } from "../../text/duration";
import { EXPRESSIONS_MAX, NEW_PANEL, type PanelState, writePanels } from "../query/panel_state";
import { Markdown, SafeLink } from "./markdown";
import { groupBy } from "./model/frames";
import { interpolate } from "./model/interpolation";
import type { PlacedPanel } from "./model/layout";
import { linkUrl } from "./model/links";
import type { Plan } from "./model/queries";
import { list, type Panel, text } from "./model/schema";
import type { TimeRange } from "./model/time_range";
import { errorText } from "./panel_messages";
import type { PanelData } from "./panel_data";

/** Queries with the same step share a graph. */
export function queryPageUrl({ queries, range }: Plan, panel: Panel): string {
  const isStacked = panel.fieldConfig?.defaults?.custom?.stacking?.mode === "normal";
  const groups = groupBy(
    queries,
    (it) => `${it.isInstant || it.grid.stepMs} ${Math.floor(queries.indexOf(it) / EXPRESSIONS_MAX)}`,
  );
  const states = [...groups.values()].map(([first, ...others]): PanelState => {
    const { expr, isInstant, grid } = first!;
    return {
      ...NEW_PANEL,
      expr,
      otherExprs: others.map((it) => it.expr),
      tab: isInstant ? "table" : "graph",
      isRange: !isInstant,
      rangeMs: grid.endMs - grid.startMs || range.toMs - range.fromMs,
      endMs: range.to === "now" ? undefined : grid.endMs,
      resolution: grid.stepMs,
      displayMode: panel.type === "heatmap" ? "heatmap" : isStacked ? "stacked" : "lines",
    };
  });
  return `query${writePanels(states)}`;
}

interface DetailsProps {
  title: string;
  placed: PlacedPanel;
  data: PanelData;
  range: TimeRange;
  onClose: () => void;
}

export function PanelDetails({ title, placed: { panel, bindings }, data, range, onClose }: DetailsProps) {
  const { plan, error, absence, warnings, infos } = data;
  return (
    <Dialog title={title} isWide onClose={onClose}>
      {panel.description && <Markdown source={text(panel.description)} bindings={bindings} />}
      {list(panel.links).map((link) => (
        <p>
          <SafeLink url={linkUrl(link, { range, bindings })} text={interpolate(link.title || link.url, bindings)} />
        </p>
      ))}
      {error && (
        <Notice tone="bad" title="Error:">
          {errorText(error)}
        </Notice>
      )}
      {absence?.missing && <Notice tone="info" title={`No samples of ${absence.missing} exist in this time range.`} />}
      {warnings?.map((message) => (
        <Notice tone="warn" title="Warning:">
          {message}
        </Notice>
      ))}
      {infos?.map((message) => (
        <Notice tone="info" title="Info:">
          {message}
        </Notice>
      ))}
      {plan?.filter && (
        <Notice tone="info" title={`The dashboard limits these queries to ${plan.filter}.`}>
          The Query page shows them without that filter.
        </Notice>
      )}
      {plan?.queries.map(({ refId, expr, isInstant, grid }) => (
        <div class="stack close">
          <small class="muted">
            Query {refId} · {isInstant ? "instant" : `step ${formatDuration(grid.stepMs)}`}
          </small>
          <pre>{expr}</pre>
        </div>
      ))}
    </Dialog>
  );
}
