// The state timeline and the status history: a row for each series, in the colours of its values.

import { useMemo } from "preact/hooks";
import type { PlotContent } from "../../../lazy/plot";
import { useBounded } from "../../../parts/bounded";
import { counted } from "../../../text/number";
import { useColours } from "../../query/graph";
import { display, mapValue, usesPalette } from "../model/fields";
import { withGaps } from "../model/gaps";
import { align, carried, type Line, linesOf } from "../model/lines";
import { Plot, Scrolling, SeriesName, type VisualizationProps } from "./parts";

const ROWS_PORTION = 100;
const NAME_LETTERS_MAX = 24;

/** With more states than this, the values are measurements, and only the tooltip shows them. */
const LEGEND_STATES_MAX = 12;

/** The first series is the top row, but a plot counts its rows from the bottom. */
function drawing(rows: Line[], stepMs: number, palette: string[]) {
  const { timesMs, values } = align(rows);
  const colours = new Map<string, string>();
  const lines = rows.map(({ field, colour }, row) => {
    const states = carried(values[row]!);
    const cellColours = states.map((value) => {
      if (value === null) return colour;
      const shown = display(field, value);
      const isAutomatic = usesPalette(field) && !mapValue(field.config, value)?.color;
      const chosen = isAutomatic ? (colours.get(shown.text) ?? palette[colours.size % palette.length]!) : shown.colour;
      colours.set(shown.text, chosen);
      return chosen;
    });
    return { colour, values: states, cellColours };
  });
  const nameAt = (tick: number) => {
    const title = rows.at(-1 - Math.floor(tick))?.field.title ?? "";
    return title.length > NAME_LETTERS_MAX ? `${title.slice(0, NAME_LETTERS_MAX - 1)}…` : title;
  };
  const content: PlotContent = {
    lines: lines.toReversed(),
    markers: [],
    rowBounds: [...rows.keys(), rows.length],
    cellSeconds: stepMs / 1000,
    axes: [{ format: (ticks) => ticks.map(nameAt), isBetweenSteps: true }],
  };
  return { timesMs, content, colours };
}

export function States({ frames, options: { legend }, plan: { range, queries } }: VisualizationProps) {
  const palette = useColours();
  const all = useMemo(() => linesOf(frames), [frames]);
  const [portion, more] = useBounded(all, ROWS_PORTION, "series");
  const rows = useMemo(() => portion.map((line) => withGaps(line, range)), [portion]);
  const stepMs = Math.max(...queries.map(({ grid }) => grid.stepMs));
  const { timesMs, content, colours } = useMemo(() => drawing(rows, stepMs, palette), [rows]);
  if (rows.length === 0) return <p class="panel-message no-data">No field has numbers.</p>;
  const describe = (line: number, step: number) => {
    const { field } = rows.at(-1 - line)!;
    return (
      <p class="nearest">
        <span class="clipped">{field.title}</span>
        <span class="number">{display(field, content.lines[line]!.values[step] ?? null).text || "No data"}</span>
      </p>
    );
  };
  const label = `States of ${counted(rows.length, "series", "series")}`;
  return (
    <>
      <div class="chart">
        <Plot content={content} timesMs={timesMs} range={range} label={label} describe={describe} />
        {legend?.showLegend !== false && colours.size <= LEGEND_STATES_MAX && (
          <Scrolling class="panel-legend" label="Legend">
            {[...colours].map(([title, colour]) => (
              <span class="legend-entry">
                <SeriesName title={title} colour={colour} />
              </span>
            ))}
          </Scrolling>
        )}
      </div>
      {more}
    </>
  );
}
