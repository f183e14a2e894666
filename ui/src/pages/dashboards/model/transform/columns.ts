// The transformations that select, order, rename and convert fields.

import { displayName, type Field, type Frame, hasName, type Value } from "../frames";
import { list, numeric, own, parsePattern, requireMode, text, Unsupported } from "../schema";

interface NameFilter {
  names?: string[];
  pattern?: string;
}

export function filterFieldsByName(
  frames: Frame[],
  options: { include?: NameFilter; exclude?: NameFilter; byVariable?: boolean },
): Frame[] {
  const { include, exclude, byVariable } = options;
  if (byVariable) requireMode("filterFieldsByName", "byVariable");
  const includesAll = !include?.pattern && list(include?.names).length === 0;
  return frames.map((frame) => {
    const matches = (field: Field, { names, pattern }: NameFilter = {}) =>
      list(names).some((name) => hasName(field, frame, name)) ||
      (pattern && parsePattern(pattern).test(displayName(field, frame)));
    const kept = frame.fields.filter((field) => !matches(field, exclude) && (includesAll || matches(field, include)));
    // `job 1` keeps its number when `job 2` is removed.
    return { ...frame, fields: kept.map((field) => ({ ...field, alias: displayName(field, frame) })) };
  });
}

interface OrganizeOptions {
  excludeByName?: Record<string, boolean>;
  includeByName?: Record<string, boolean>;
  indexByName?: Record<string, number>;
  renameByName?: Record<string, string>;
}

export function organize(
  frames: Frame[],
  { excludeByName, includeByName, indexByName, renameByName }: OrganizeOptions,
): Frame[] {
  const marked = (marks: Record<string, boolean> = {}) => ({ names: Object.keys(marks).filter((name) => marks[name]) });
  return filterFieldsByName(frames, { include: marked(includeByName), exclude: marked(excludeByName) }).map((frame) => {
    const position = (field: Field) => own(indexByName, displayName(field, frame)) ?? Number.MAX_SAFE_INTEGER;
    const renamed = (field: Field) => ({
      ...field,
      alias: text(own(renameByName, displayName(field, frame))) || field.alias,
    });
    return { ...frame, fields: frame.fields.toSorted((a, b) => position(a) - position(b)).map(renamed) };
  });
}

export function renameByRegex(frames: Frame[], { regex = "(.*)", renamePattern = "$1" }): Frame[] {
  return frames.map((frame) => ({
    ...frame,
    fields: frame.fields.map((it) => ({
      ...it,
      alias: displayName(it, frame).replace(parsePattern(regex), renamePattern),
    })),
  }));
}

const CONVERSIONS: Record<Field["type"], (value: string | number) => Value> = {
  number: (value) => (typeof value === "number" ? value : (numeric(value.replaceAll(",", "")) ?? null)),
  time: (value) => numeric(value) ?? numeric(Date.parse(String(value))) ?? null,
  string: String,
};

interface Conversion {
  targetField?: string;
  destinationType?: Field["type"];
  dateFormat?: string;
}

/** Unix times, and dates that start with the year, which `Date.parse` cannot mistake for another day. */
const READABLE_DATE_FORMATS = /^([xX]?$|YYYY-MM-DD)/;

export function convertFieldType(frames: Frame[], { conversions }: { conversions?: Conversion[] }): Frame[] {
  const convert = (field: Field, frame: Frame): Field => {
    const { destinationType: type, dateFormat = "" } =
      list(conversions).findLast((it) => hasName(field, frame, it.targetField)) ?? {};
    if (!type) return field;
    requireMode("convertFieldType", type, ...Object.keys(CONVERSIONS));
    // A time would become a number of milliseconds, where Grafana writes a date.
    if (field.type === "time" && type === "string") return { ...field, dateFormat };
    if (field.type === "string" && type === "time" && !READABLE_DATE_FORMATS.test(dateFormat)) {
      throw new Unsupported(`The date format "${dateFormat}"`);
    }
    const values = field.values.map((value) => (value === null ? null : CONVERSIONS[type](value)));
    const areSeconds = field.type !== "time" && type === "time" && dateFormat === "X";
    return { ...field, type, values: areSeconds ? values.map((it) => it && 1000 * Number(it)) : values };
  };
  return frames.map((frame) => ({ ...frame, fields: frame.fields.map((field) => convert(field, frame)) }));
}
