// The time series panel, with its tooltip and its legend as a list or a table.

import { useMemo } from "preact/hooks";
import { useBounded } from "../../../parts/bounded";
import type { Column } from "../../../parts/table";
import { counted } from "../../../text/number";
import { display } from "../model/fields";
import { legendValue, withGaps } from "../model/gaps";
import { align, carried, type Line, linesOf, plotLines } from "../model/lines";
import { findReducer } from "../model/reducers";
import { list, type PanelOptions, text, Unsupported } from "../model/schema";
import { setLists, toggled, useList } from "../scope";
import { Plot, SeriesName, SortedTable, type VisualizationProps } from "./parts";

const LINES_PORTION = 200;
const STACKED_LINES_MAX = 2000;
const TOOLTIP_LINES_MAX = 20;

export function TimeSeries({ frames, options, plan, panelKey }: VisualizationProps) {
  const all = useMemo(() => linesOf(frames), [frames]);
  const [portion, more] = useBounded(all, LINES_PORTION, "series");
  // A part of a stack would have the wrong total.
  const isStacked = all.some(({ field }) => /normal|percent/.test(field.config.custom?.stacking?.mode ?? ""));
  if (isStacked && all.length > STACKED_LINES_MAX)
    throw new Unsupported(`A stack of more than ${STACKED_LINES_MAX} series`);
  const shown = isStacked ? all : portion;
  // Gaps give even a short series a value at every step, so only the shown series get them.
  const lines = useMemo(() => shown.map((line) => withGaps(line, plan.range)), [shown]);
  const parameter = `series-${panelKey}`;
  const chosen = useList(parameter);
  const { drawn, timesMs, values, content } = useMemo(() => {
    const picked = lines.filter(({ field }) => chosen.includes(field.title));
    const drawn = picked.length > 0 ? picked : lines.filter(({ field }) => !field.config.custom?.hideFrom?.viz);
    const { timesMs, values } = align(drawn);
    return { drawn, timesMs, values: values.map(carried), content: { ...plotLines(drawn, values), markers: [] } };
  }, [lines, chosen]);
  const choose = ({ ctrlKey, metaKey, shiftKey }: MouseEvent, title: string) => {
    const alone = chosen.length === 1 && chosen[0] === title ? [] : [title];
    const names =
      ctrlKey || metaKey || shiftKey
        ? toggled(
            drawn.map(({ field }) => field.title),
            title,
          )
        : alone;
    setLists([[parameter, names]], "replace");
  };
  const { legend = {}, tooltip = {} } = options;
  const describe = (nearest: number, step: number) => (
    <TooltipRows lines={drawn} values={values.map((it) => it[step] ?? null)} nearest={nearest} {...tooltip} />
  );
  return (
    <>
      <div class={legend.placement === "right" ? "chart beside" : "chart"}>
        <Plot
          content={content}
          timesMs={timesMs}
          range={plan.range}
          label={`Graph of ${counted(drawn.length, "series", "series")}`}
          describe={tooltip.mode === "none" ? undefined : describe}
        />
        {legend.showLegend !== false && legend.displayMode !== "hidden" && (
          <Legend lines={lines} drawn={drawn} options={legend} panelKey={panelKey} onChoose={choose} />
        )}
      </div>
      {!isStacked && more}
    </>
  );
}

interface TooltipProps {
  lines: Line[];
  values: (number | null)[];
  nearest: number;
  mode?: string;
  sort?: string;
}

function TooltipRows({ lines, values, nearest, mode, sort }: TooltipProps) {
  const isListed = (i: number) =>
    mode === "multi" && values[i] !== null && !lines[i]!.field.config.custom?.hideFrom?.tooltip;
  const listed = [...lines.keys()].filter((i) => i === nearest || isListed(i));
  if (sort === "asc" || sort === "desc") listed.sort((a, b) => (sort === "asc" ? 1 : -1) * (values[a]! - values[b]!));
  const shown = listed.filter((i, rank) => rank < TOOLTIP_LINES_MAX || i === nearest);
  return (
    <>
      {shown.map((i) => (
        <p class={i === nearest ? "nearest" : ""}>
          <SeriesName title={lines[i]!.field.title} colour={lines[i]!.colour} />
          <span class="number">{display(lines[i]!.field, values[i]!).text}</span>
        </p>
      ))}
      {shown.length < listed.length && <span class="muted">and {listed.length - shown.length} more</span>}
    </>
  );
}

interface LegendProps {
  lines: Line[];
  drawn: Line[];
  options: NonNullable<PanelOptions["legend"]>;
  panelKey: string;
  onChoose: (event: MouseEvent, title: string) => void;
}

function calculationColumn(id: string, _: number, { length }: string[]): Column<Line> {
  const reducer = findReducer(id);
  if (!reducer) return { title: text(id), kind: "number", cell: () => "not supported" };
  const { title, unit } = reducer;
  const valueOf = (line: Line) => legendValue(line, reducer, length);
  return {
    title,
    kind: "number",
    cell: (line) => display(unit ? { ...line.field, config: { unit } } : line.field, valueOf(line)).text || "–",
    order: (line) => valueOf(line) ?? -Infinity,
  };
}

function Legend({ lines, drawn, options, panelKey, onChoose }: LegendProps) {
  const calculations = list(options.calcs).map(calculationColumn);
  const listed = lines.filter(({ field }) => !field.config.custom?.hideFrom?.legend);
  const entry = (line: Line, beside: Column<Line>[] = []) => (
    <button
      aria-pressed={drawn.includes(line)}
      title={line.field.title}
      onClick={(event) => onChoose(event, line.field.title)}
    >
      <SeriesName title={line.field.title} colour={line.colour} />
      {beside.map(({ title, cell }) => (
        <span class="muted">
          {title}: {cell(line)}
        </span>
      ))}
    </button>
  );
  const name: Column<Line> = { title: "Name", kind: "wide", cell: entry, order: ({ field }) => field.title };
  const sorting = { title: options.sortBy, isDescending: options.sortDesc };
  return (
    <div class="panel-legend" role="group" aria-label="Legend">
      {options.displayMode === "table" ? (
        <SortedTable
          noun="series"
          columns={[name, ...calculations]}
          rows={listed}
          panelKey={panelKey}
          saved={sorting}
        />
      ) : (
        listed.map((line) => entry(line, calculations))
      )}
    </div>
  );
}
