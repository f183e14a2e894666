// A result of histograms as a heatmap: a row for each bucket, colored by its observations.

import { useMemo } from "preact/hooks";
import { Notice } from "../../parts/notice";
import { counted, formatValue } from "../../text/number";
import { Canvas, type Drawing } from "./canvas";
import { useColours } from "./graph";
import { heatmapOf, rowPosition } from "./heatmap";
import type { Series } from "./result";

export function HeatmapGraph({ series, ...drawing }: Drawing & { series: Series[] }) {
  const { grid, exemplars } = drawing;
  const colour = useColours()[0]!;
  const rows = useMemo(() => heatmapOf(series, grid), [series]);
  const content = useMemo(
    () => ({
      lines: rows.map(({ values }) => ({ colour, values })),
      rowBounds: [rows[0]?.lower ?? 0, ...rows.map(({ upper }) => upper)],
      markers: (exemplars ?? []).map(({ seconds, value }) => ({ seconds, value: rowPosition(rows, value) })),
    }),
    [rows, colour, exemplars],
  );
  if (rows.length === 0) {
    return (
      <Notice tone="info" title="A heatmap needs histograms.">
        Query a native histogram, or series with an <code>le</code> label, such as{" "}
        <code>sum by (le) (rate(…_bucket[5m]))</code>.
      </Notice>
    );
  }
  const describe = (row: number, step: number) => {
    const { lower, upper, values } = rows[row]!;
    return (
      <>
        <strong>{formatValue(values[step] ?? 0)}</strong>
        <code>
          ({formatValue(lower)}, {formatValue(upper)}]
        </code>
      </>
    );
  };
  const label = `Heatmap of ${counted(rows.length, "bucket")}`;
  return <Canvas content={content} label={label} describe={describe} {...drawing} />;
}
