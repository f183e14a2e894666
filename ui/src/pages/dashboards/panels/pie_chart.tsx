// The pie chart panel. The labels that Grafana writes on the slices are in the legend, where they always fit.

import { useMemo } from "preact/hooks";
import type { Column } from "../../../parts/table";
import { counted } from "../../../text/number";
import { useColours } from "../../query/graph";
import { list } from "../model/schema";
import { type Slice, slicesOf } from "../model/slices";
import { SeriesName, SortedTable, type VisualizationProps } from "./parts";

/** A thinner slice would be hidden by its outline. */
const SHARE_MIN = 0.0005;

const NAME: Column<Slice> = {
  title: "Name",
  kind: "wide",
  cell: (slice) => (
    <span class="legend-entry" title={slice.title}>
      <SeriesName {...slice} />
    </span>
  ),
  order: ({ title }) => title,
};

const COLUMNS: Record<string, Column<Slice>> = {
  value: { title: "Value", kind: "number", cell: ({ text }) => text, order: ({ share }) => share },
  percent: { title: "Percent", kind: "number", cell: ({ percent }) => percent, order: ({ share }) => share },
};

/** Two arcs, because one cannot close a full circle. */
function outline({ start, share }: Slice): string {
  const point = (turn: number) => [50 * Math.sin(2 * Math.PI * turn), -50 * Math.cos(2 * Math.PI * turn)];
  const arcs = [start + share / 2, start + share].map((turn) => `A50 50 0 0 1 ${point(turn)}`);
  return `M${point(start)}${arcs.join("")}${share < 1 ? "L0 0" : ""}Z`;
}

export function PieChart({ frames, panel, options, panelKey }: VisualizationProps) {
  const palette = useColours();
  const slices = useMemo(() => slicesOf(frames, panel, palette), [frames]);
  if (slices.length === 0) return <p class="panel-message no-data">No field matches.</p>;
  const { legend = {}, displayLabels, pieType } = options;
  const wanted = [...list(legend.values), ...list(displayLabels)];
  const columns = Object.entries(COLUMNS).flatMap(([id, column]) => (wanted.includes(id) ? column : []));
  const hasLegend = (legend.showLegend !== false && legend.displayMode !== "hidden") || list(displayLabels).length > 0;
  const listed = slices.filter(({ field }) => !field.config.custom?.hideFrom?.legend);
  return (
    <div class={legend.placement === "right" ? "chart pie beside" : "chart pie"}>
      <svg viewBox="-51 -51 102 102" role="img" aria-label={`Pie chart of ${counted(slices.length, "value")}`}>
        <circle r={50} class="track" />
        {slices
          .filter(({ share }) => share >= SHARE_MIN)
          .map((slice) => (
            <path d={outline(slice)} fill={slice.colour}>
              <title>{`${slice.title}: ${slice.text} (${slice.percent})`}</title>
            </path>
          ))}
        {pieType === "donut" && <circle r={30} />}
      </svg>
      {hasLegend && (
        <div class="panel-legend" role="group" aria-label="Legend">
          <SortedTable noun="slices" columns={[NAME, ...columns]} rows={listed} panelKey={panelKey} saved={{}} />
        </div>
      )}
    </div>
  );
}
