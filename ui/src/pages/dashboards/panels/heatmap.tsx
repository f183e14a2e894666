// The heatmap panel: a row for each bucket of a histogram, or for each series.

import { useMemo } from "preact/hooks";
import type { PlotContent } from "../../../lazy/plot";
import { counted } from "../../../text/number";
import { useColours } from "../../query/graph";
import { parseValue } from "../../query/result";
import { align, carried, linesOf } from "../model/lines";
import { reduce } from "../model/reducers";
import { formatTicks, formatUnit } from "../model/units";
import { Plot, type VisualizationProps } from "./parts";

export function Heatmap({ frames, options, plan: { range, queries } }: VisualizationProps) {
  const colour = useColours()[0]!;
  const boundText = (bound: number) => formatTicks([bound], options.yAxis?.unit, range.zone)[0]!;
  const cellText = (value: number) => formatUnit(value, { unit: "short", ...options.cellValues }, range.zone);
  const { rows, names, timesMs, content, highest } = useMemo(() => {
    const rows = linesOf(frames);
    const areBuckets = rows.every(({ field }) => !Number.isNaN(parseValue(field.title)));
    if (areBuckets) rows.sort((a, b) => parseValue(a.field.title) - parseValue(b.field.title));
    const names = rows.map(({ field: { title } }) => (areBuckets ? boundText(parseValue(title)) : title));
    const { timesMs, values } = align(rows);
    const lines = values.map((it) => ({ colour, values: carried(it) }));
    // The label of a row is at its upper edge, as the bound of a bucket is.
    const content: PlotContent = {
      lines,
      markers: [],
      rowBounds: [...rows.keys(), rows.length],
      cellSeconds: (rows[0]?.field.stepMs ?? queries[0]!.grid.stepMs) / 1000,
      axes: [{ format: (ticks) => ticks.map((tick) => names[tick - 1] ?? "") }],
    };
    return {
      rows,
      names,
      timesMs,
      content,
      highest: Number(
        reduce(
          "max",
          lines.flatMap((it) => it.values),
        ),
      ),
    };
  }, [frames]);
  const describe = (row: number, step: number) => {
    const lower = rows[row]!.field.lowerBound;
    const value = content.lines[row]!.values[step];
    return (
      <p class="nearest">
        <span>
          {lower === undefined ? "" : lower === -Infinity ? "Up to " : `${boundText(lower)} to `}
          {names[row]}
        </span>
        <span class="number">{value == null ? "No data" : cellText(value)}</span>
      </p>
    );
  };
  return (
    <div class="chart">
      <Plot
        content={content}
        timesMs={timesMs}
        range={range}
        label={`Heatmap of ${counted(rows.length, "bucket")}`}
        describe={describe}
      />
      <small class="row colour-scale">
        0 <span style={{ background: `linear-gradient(90deg, ${colour}14, ${colour}8a 25%, ${colour})` }} />{" "}
        {cellText(highest)}
      </small>
    </div>
  );
}
