// The table panel. As in Grafana, it shows one frame at a time.

import { Select } from "../../../parts/fields";
import type { Column } from "../../../parts/table";
import { setParameters, useParameter } from "../../../shell/address";
import { SafeLink } from "../markdown";
import { display, type StyledField, type StyledFrame, withField } from "../model/fields";
import { rowNumbers } from "../model/frames";
import { withValues } from "../model/interpolation";
import { linkUrl } from "../model/links";
import type { Plan } from "../model/queries";
import { list, text } from "../model/schema";
import { backgroundStyle, SortedTable, textStyle, type VisualizationProps } from "./parts";

export function TablePanel({ frames, options, plan, panelKey }: VisualizationProps) {
  const parameter = `frame-${panelKey}`;
  const frame = frames[Number(useParameter(parameter))] ?? frames[0]!;
  const visible = frame.fields.filter(({ config: { custom } }) => !custom?.hidden && !custom?.hideFrom?.viz);
  const columns = visible.map((field): Column<number> => ({
    title: field.title || "(empty)",
    kind: field.type === "number" ? "number" : "tight",
    cell: (row) => <Cell field={field} frame={frame} row={row} plan={plan} />,
    order: (row) => {
      const value = field.values[row];
      return field.type === "string" ? text(value) : value == null || Number.isNaN(value) ? -Infinity : value;
    },
  }));
  const { displayName, position, desc: isDescending } = list(options.sortBy)[0] ?? {};
  const title = displayName ?? frame.fields[position ?? -1]?.title;
  return (
    <div class="panel-table">
      <SortedTable
        noun="rows"
        columns={columns}
        rows={rowNumbers(frame)}
        panelKey={panelKey}
        saved={{ title, isDescending }}
      />
      {options.footer?.show && <small class="muted">The footer of this table is not supported.</small>}
      {frames.length > 1 && (
        <Select
          label="Result"
          value={String(frames.indexOf(frame))}
          options={frames.map(({ fields }, i) => [String(i), text(fields.at(-1)?.title)] as const)}
          onChange={(value) => setParameters({ [parameter]: value }, "replace")}
        />
      )}
    </div>
  );
}

interface CellProps {
  field: StyledField;
  frame: StyledFrame;
  row: number;
  plan: Plan;
}

function Cell(props: CellProps) {
  const { field, row } = props;
  const shown = display(field, field.values[row] ?? null);
  if (shown.text === "") return null;
  const content = <SafeLink url={cellUrl(props, shown.text)} text={shown.text} />;
  const type = field.config.custom?.cellOptions?.type ?? field.config.custom?.displayMode ?? "";
  if (type === "color-text") return <span style={textStyle(shown.colour)}>{content}</span>;
  if (type.startsWith("color-background"))
    return (
      <span class="filled" style={backgroundStyle(shown.colour)}>
        {content}
      </span>
    );
  if (!/gauge|basic/.test(type)) return content;
  return (
    <>
      {content}{" "}
      <span class="bar">
        <span style={{ width: `${100 * shown.share}%`, background: shown.colour }} />
      </span>
    </>
  );
}

/** The first data link of the field. It can refer to the other cells of the row. */
function cellUrl({ field, frame, row, plan }: CellProps, shown: string): string | undefined {
  const link = list(field.config.links)[0];
  if (!link) return undefined;
  const cells = frame.fields.flatMap(({ name, title, values }, position) =>
    [position, name, title].map((it) => [`__data.fields.${it}`, text(values[row])] as const),
  );
  const value = Object.entries({ "__value.raw": text(field.values[row]), "__value.text": shown });
  return linkUrl(link, {
    ...plan,
    bindings: withValues(withField(plan.bindings, field, field.title), [...cells, ...value]),
  });
}
