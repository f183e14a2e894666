// The transformations that group rows or reduce them to one value.

import {
  displayName,
  type Field,
  fieldOf,
  findField,
  findTime,
  type Frame,
  groupBy,
  pick,
  rowNumbers,
  type Value,
} from "../frames";
import { matchesField } from "../matchers";
import { reduce, requireReducer } from "../reducers";
import { list, type Matcher, own, requireMode, text, Unsupported } from "../schema";
import { omissions } from "./join";

/** A matrix can have a row and a column for each series. */
const MATRIX_CELLS_MAX = 1_000_000;

export function groupingToMatrix(
  frames: Frame[],
  { columnField = "Time", rowField = "Time", valueField = "Value", emptyValue = "" },
  warnings: string[],
): Frame[] {
  const frame = frames.length === 1 ? frames[0] : undefined;
  const [columns, rows, cells] = [columnField, rowField, valueField].map((name) => frame && findField(frame, name));
  if (!frame || !columns || !rows || !cells) return frames;
  const keys = [...new Set(rows.values)];
  if (keys.length * new Set(columns.values).size > MATRIX_CELLS_MAX) {
    throw new Unsupported(`A matrix of more than ${MATRIX_CELLS_MAX} cells`);
  }
  const empty = own<Value>({ zero: 0, true: "true", false: "false" }, emptyValue) ?? null;
  let omitted = 0;
  const fields = [...groupBy(rowNumbers(frame), (row) => text(columns.values[row]))].map(([name, members]) => {
    const byKey = new Map(members.map((row) => [rows.values[row], cells.values[row]]));
    omitted += members.length - byKey.size;
    return { name, type: cells.type, values: keys.map((key) => byKey.get(key) ?? empty) };
  });
  warnings.push(...omissions("groupingToMatrix", omitted, `"${rowField}" and "${columnField}"`));
  return [{ fields: [{ name: `${rowField}\\${columnField}`, type: rows.type, values: keys }, ...fields] }];
}

export function groupRows(
  frames: Frame[],
  options: { fields?: Record<string, { operation?: string; aggregations?: string[] }> },
): Frame[] {
  const chosen = Object.values(options.fields ?? {});
  if (!chosen.some(({ operation }) => operation === "groupby")) {
    if (!chosen.some((it) => it.operation === "aggregate" && list(it.aggregations).length > 0)) return frames;
    // Versions of Grafana disagree on whether this aggregates all rows.
    throw new Unsupported('The transformation "groupBy" without a field to group by');
  }
  return frames.flatMap((frame) => {
    const settings = (field: Field) => own(options.fields, displayName(field, frame));
    const having = (operation: string) => frame.fields.filter((field) => settings(field)?.operation === operation);
    const keys = having("groupby");
    if (keys.length === 0) return [];
    const groups = [
      ...groupBy(rowNumbers(frame), (row) => JSON.stringify(keys.map(({ values }) => values[row]))).values(),
    ];
    const aggregates = having("aggregate").flatMap((field) =>
      list(settings(field)?.aggregations).map((id) =>
        reducedField(
          `${displayName(field, frame)} (${id})`,
          field,
          id,
          groups.map((rows) => reduce(id, pick(field, rows).values)),
        ),
      ),
    );
    const firstRows = groups.map((rows) => rows[0]!);
    return { ...frame, fields: [...keys.map((key) => pick(key, firstRows)), ...aggregates] };
  });
}

/** The first or the largest of several times is a time, but their count is not. */
function reducedField(name: string, source: Field, reducerId: string, values: Value[]): Field {
  const isTime = source.type === "time" && !/count|values/i.test(reducerId);
  return { ...fieldOf(name, values), ...(isTime && { type: "time" }) };
}

interface ReduceOptions {
  mode?: string;
  reducers?: string[];
  fields?: Matcher;
  includeTimeField?: boolean;
  labelsToFields?: boolean;
}

export function reduceFrames(frames: Frame[], options: ReduceOptions): Frame[] {
  const { mode = "seriesToRows", reducers = ["max"], fields: matcher, includeTimeField, labelsToFields } = options;
  requireMode("reduce", mode, "seriesToRows", "reduceFields");
  const titles = reducers.map((id) => requireReducer(id).title);
  if (reducers.length === 0 || frames.length === 0) return frames;
  const hasTimes = includeTimeField && mode === "reduceFields";
  const chosen = (frame: Frame) =>
    frame.fields.filter((field) => (matcher ? matchesField(matcher, field, frame) : hasTimes || field.type !== "time"));
  if (mode === "reduceFields") {
    const reduced = (field: Field, frame: Frame) =>
      reducers.map((id, i): Field => ({
        ...field,
        ...reducedField(field.name, field, id, [reduce(id, field.values)]),
        alias: displayName(field, frame) + (reducers.length > 1 ? ` ${titles[i]}` : ""),
      }));
    return frames.map((frame) => ({ ...frame, fields: chosen(frame).flatMap((field) => reduced(field, frame)) }));
  }
  const names = frames.flatMap((frame) =>
    chosen(frame).map((it) => (labelsToFields ? it.name : displayName(it, frame))),
  );
  const sources = frames.flatMap(chosen);
  const results = reducers.map((id, i) =>
    fieldOf(
      titles[i]!,
      sources.map(({ values }) => reduce(id, values) ?? NaN),
    ),
  );
  return [{ fields: [fieldOf("Field", names), ...(labelsToFields ? labelColumns(sources) : []), ...results] }];
}

/** A field for each label, with a row for each series. */
function labelColumns(series: Field[]): Field[] {
  const names = new Set(series.flatMap(({ labels = {} }) => Object.keys(labels)));
  return [...names].map((name) =>
    fieldOf(
      name,
      series.map(({ labels }) => own(labels, name) ?? null),
    ),
  );
}

/** A table for each query, with a row for each series. A trend has its value, but no sparkline. */
export function timeSeriesTable(frames: Frame[], options: Record<string, { stat?: string }>): Frame[] {
  const isSeries = (frame: Frame) => findTime(frame) && frame.fields.every(({ type }) => type !== "string");
  const tables = [...groupBy(frames.filter(isSeries), ({ refId = "" }) => refId)].map(([refId, members]) => {
    const series = members.flatMap(({ fields }) => fields.filter(({ type }) => type === "number"));
    const trends = series.map(({ values }) => reduce(own(options, refId)?.stat ?? "lastNotNull", values));
    return { refId, fields: [...labelColumns(series), fieldOf(`Trend #${refId}`, trends)] };
  });
  return [...frames.filter((frame) => !isSeries(frame)), ...tables];
}
