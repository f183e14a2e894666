// The transformations that move names and labels between series, columns and rows.

import { formatSeries } from "../../../../text/labels";
import {
  displayName,
  type Field,
  fieldOf,
  findField,
  findTime,
  type Frame,
  groupBy,
  pickRows,
  rowNumbers,
} from "../frames";
import { list, own, requireMode, text, Unsupported } from "../schema";
import { joinByField, merge } from "./join";
import { sortBy } from "./rows";

/** Each row becomes a column. */
const TRANSPOSED_ROWS_MAX = 1000;

export function labelsToFields(
  frames: Frame[],
  options: { mode?: string; keepLabels?: string[]; valueLabel?: string },
): Frame[] {
  const { mode = "columns", keepLabels = [], valueLabel = "" } = options;
  requireMode("labelsToFields", mode, "columns", "rows");
  const kept = ({ labels = {} }: Field) =>
    Object.entries(labels).filter(([name]) => keepLabels.length === 0 || keepLabels.includes(name));
  if (mode === "rows") {
    const pairs = frames.flatMap(({ fields }) => fields.map(kept)).filter(({ length }) => length > 0);
    return pairs.map((labels) => ({
      fields: [
        fieldOf(
          "label",
          labels.map(([name]) => name),
        ),
        fieldOf(
          "value",
          labels.map(([, value]) => value),
        ),
      ],
    }));
  }
  const expand = (field: Field): Field[] => {
    if (!field.labels) return [field];
    const columns = kept(field)
      .filter(([name]) => name !== valueLabel)
      .map(([name, value]) =>
        fieldOf(
          name,
          field.values.map(() => value),
        ),
      );
    const name = own(field.labels, valueLabel) ?? field.name;
    return [{ ...field, name, alias: undefined, labels: undefined }, ...columns];
  };
  return frames.map((frame) => ({ ...frame, fields: frame.fields.flatMap(expand) }));
}

/** One table of all samples, the newest first. */
export function seriesToRows(frames: Frame[]): Frame[] {
  if (frames.length === 0 || !frames.every((frame) => frame.fields.length === 2 && findTime(frame))) return frames;
  const series = frames.map((frame) => {
    const field = frame.fields.find((it) => it !== findTime(frame))!;
    return { times: findTime(frame)!.values, name: displayName(field, frame), values: field.values };
  });
  const fields: Field[] = [
    { name: "Time", type: "time", values: series.flatMap(({ times }) => times) },
    fieldOf(
      "Metric",
      series.flatMap(({ name, values }) => values.map(() => name)),
    ),
    fieldOf(
      "Value",
      series.flatMap(({ values }) => values),
    ),
  ];
  return sortBy([{ fields }], { sort: [{ field: "Time", desc: true }] });
}

export function prepareTimeSeries(frames: Frame[], { format = "wide" }, warnings: string[]): Frame[] {
  requireMode("prepareTimeSeries", format, "wide", "multi", "many", "long");
  const series = frames.flatMap(splitIntoSeries);
  if (format === "wide") return joinByField(series, {}, warnings);
  if (format !== "long") return series;
  const long = merge(labelsToFields(series, {})).map(({ fields }) => ({
    fields: fields.toSorted((a, b) => Number(a.type === "string") - Number(b.type === "string")),
  }));
  return sortBy(long, { sort: [{ field: "Time" }] });
}

/** A frame for each combination of the values in `keys`, which become the labels of its number fields. */
function partition(frame: Frame, keys: Field[], kept: Field[]): Frame[] {
  if (keys.length === 0) return [frame];
  const groups = groupBy(rowNumbers(frame), (row) => JSON.stringify(keys.map(({ values }) => values[row])));
  return [...groups.values()].map((rows) => {
    const labels = Object.fromEntries(keys.map(({ name, values }) => [name, text(values[rows[0]!])]));
    const ending = keys.length === 1 ? Object.values(labels)[0] : formatSeries(labels);
    const labelled = (field: Field): Field => {
      const name = displayName(field, frame);
      return field.type === "number"
        ? { ...field, labels, alias: name === "Value" ? ending : `${name} ${ending}` }
        : field;
    };
    return pickRows({ ...frame, fields: kept.map(labelled) }, rows);
  });
}

export function partitionByValues(frames: Frame[], options: { fields?: string[]; keepFields?: boolean }): Frame[] {
  return frames.flatMap((frame) => {
    const keys = list(options.fields).flatMap((name) => findField(frame, name) ?? []);
    return partition(
      frame,
      keys,
      frame.fields.filter((field) => options.keepFields || !keys.includes(field)),
    );
  });
}

/** A frame for each number field and each combination of the texts in a row. */
function splitIntoSeries(frame: Frame): Frame[] {
  const time = findTime(frame);
  if (!time) return [];
  const texts = frame.fields.filter(({ type }) => type === "string");
  return frame.fields
    .filter(({ type }) => type === "number")
    .flatMap((field) => partition({ ...frame, fields: [time, field] }, texts, [time, field]));
}

/** The first field gives the new columns their names, unless it has numbers. */
export function transpose(frames: Frame[], options: { firstFieldName?: string; restFieldsName?: string }): Frame[] {
  return frames.map((frame) => {
    const rows = rowNumbers(frame);
    if (rows.length > TRANSPOSED_ROWS_MAX) throw new Unsupported(`Transposing more than ${TRANSPOSED_ROWS_MAX} rows`);
    const header = frame.fields[0]?.type === "number" ? undefined : frame.fields[0];
    const sources = frame.fields.filter((field) => field !== header);
    const name = options.restFieldsName || "Value";
    const columns = rows.map((row): Field => {
      const label = header ? text(header.values[row]) : String(row + 1);
      const alias = name === "Value" ? label : `${name} ${label}`;
      return {
        ...fieldOf(
          name,
          sources.map(({ values }) => values[row] ?? null),
        ),
        alias,
      };
    });
    const names = fieldOf(
      options.firstFieldName || "Field",
      sources.map((field) => displayName(field, frame)),
    );
    return { refId: `transpose-${frame.refId}`, fields: [names, ...columns] };
  });
}
