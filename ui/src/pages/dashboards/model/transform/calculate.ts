// The transformation "calculateField", which adds a field that is calculated from others.

import { displayName, type Field, findField, findTime, type Frame, hasName, rowNumbers, type Value } from "../frames";
import { reduce, requireReducer } from "../reducers";
import { list, numeric, requireMode, text, Unsupported } from "../schema";
import { joinByField } from "./join";

const ID = "calculateField";

type Operand = string | { fixed?: string; matcher?: { id?: string; options?: string } };

interface Options {
  mode?: string;
  alias?: string;
  replaceFields?: boolean;
  timeSeries?: boolean;
  binary?: { left?: Operand; operator?: string; right?: Operand };
  unary?: { operator?: string; fieldName?: string };
  reduce?: { reducer?: string; include?: string[]; nullValueMode?: string };
  cumulative?: { reducer?: string; field?: string };
  index?: { asPercentile?: boolean };
}

/** Returns no field if an operand is missing from the frame. */
type Calculation = (frame: Frame) => Pick<Field, "name" | "values" | "config">[];

const MODES: Record<string, (options: Options) => Calculation> = {
  binary,
  unary,
  reduceRow,
  cumulativeFunctions,
  index,
};

export function calculateField(frames: Frame[], options: Options, warnings: string[]): Frame[] {
  const { mode = "reduceRow", alias, replaceFields, timeSeries = true } = options;
  requireMode(ID, mode, ...Object.keys(MODES));
  const calculate = MODES[mode]!(options);
  const right = options.binary?.right;
  const hasConstant = mode === "binary" && numeric(typeof right === "object" ? right.fixed : right) !== undefined;
  const isJoined = timeSeries && !hasConstant && frames.length > 1 && frames.every(findTime);
  // A join by time would keep one arbitrary row of each table.
  const repeatsTimes = ({ type, values }: Field) => type === "time" && new Set(values).size < values.length;
  if (isJoined && frames.some(({ fields }) => fields.some(repeatsTimes))) {
    throw new Unsupported(`The transformation "${ID}" on tables that are not joined`);
  }
  return (isJoined ? joinByField(frames, {}, warnings) : frames).flatMap((frame) => {
    const stepMs = frame.fields.find((it) => it.stepMs)?.stepMs;
    const added = calculate(frame).map((field, _, all): Field => ({
      ...field,
      name: (all.length === 1 && text(alias)) || field.name,
      type: "number",
      stepMs,
    }));
    if (replaceFields && added.length === 0) return [];
    const kept = frame.fields.filter(({ type }) => !replaceFields || (timeSeries && type === "time"));
    return { ...frame, fields: [...kept, ...added] };
  });
}

const numberFields = ({ fields }: Frame) => fields.filter(({ type }) => type === "number");

const BINARY_OPERATORS: Record<string, (a: number, b: number) => number> = {
  "+": (a, b) => a + b,
  "-": (a, b) => a - b,
  "*": (a, b) => a * b,
  "/": (a, b) => a / b,
};

function binary({ binary: { left, operator = "+", right } = {} }: Options): Calculation {
  requireMode(ID, operator, ...Object.keys(BINARY_OPERATORS));
  const isForAll = typeof left === "object" && left.matcher?.id === "byType";
  const nameOf = (operand: Operand | undefined) => {
    if (typeof operand !== "object") return text(operand);
    requireMode(ID, operand.matcher?.id ?? "byName", "byName");
    return text(operand.matcher?.options ?? operand.fixed);
  };
  const leftName = isForAll ? "" : nameOf(left);
  const rightName = nameOf(right);
  return (frame) => {
    const valuesOf = (name: string) =>
      findField(frame, name)?.values ?? (numeric(name) === undefined ? undefined : rowNumbers(frame).map(() => name));
    const rights = valuesOf(rightName);
    const lefts = isForAll
      ? numberFields(frame).map((field) => [displayName(field, frame), field.values] as const)
      : [[leftName, valuesOf(leftName)] as const];
    const apply = (a: Value, b: Value = null) =>
      a === null || b === null ? null : BINARY_OPERATORS[operator]!(Number(a), Number(b));
    return lefts.flatMap(([name, values]) =>
      values && rights
        ? { name: `${name} ${operator} ${rightName}`, values: values.map((it, row) => apply(it, rights[row])) }
        : [],
    );
  };
}

const UNARY_OPERATORS: Record<string, (value: number, total: number) => number> = {
  abs: Math.abs,
  exp: Math.exp,
  ln: Math.log,
  round: Math.round,
  floor: Math.floor,
  ceil: Math.ceil,
  percent: (value, total) => value / total,
};

function unary({ unary: { operator = "abs", fieldName } = {} }: Options): Calculation {
  requireMode(ID, operator, ...Object.keys(UNARY_OPERATORS));
  return (frame) => {
    const values = findField(frame, fieldName)?.values;
    if (!values) return [];
    const total = Number(reduce("sum", values.filter(Number.isFinite)));
    const results = values.map((it) => (it === null ? null : UNARY_OPERATORS[operator]!(Number(it), total)));
    return [{ name: `${operator}(${fieldName})`, values: results }];
  };
}

function reduceRow({ reduce: { reducer: id = "sum", include, nullValueMode } = {} }: Options): Calculation {
  const { title } = requireReducer(id);
  // Unlike a legend, this counts empty cells.
  const reducer = requireReducer(id === "count" && nullValueMode !== "connected" ? "countAll" : id);
  const empty = nullValueMode === "null as zero" ? 0 : null;
  return (frame) => {
    const isIncluded = (field: Field) => list(include).some((name) => hasName(field, frame, name));
    const columns = list(include).length > 0 ? frame.fields.filter(isIncluded) : numberFields(frame);
    const values = rowNumbers(frame).map((row) => reducer.reduce(columns.map((it) => it.values[row] ?? empty)));
    return [{ name: title, values }];
  };
}

function cumulativeFunctions({ cumulative: { reducer = "sum", field } = {} }: Options): Calculation {
  requireMode(ID, reducer, "sum", "mean");
  return (frame) => {
    let total = 0;
    const source = field ? findField(frame, field) : numberFields(frame)[0];
    const values = source?.values.map((it, row) => (total += Number(it)) / (reducer === "mean" ? row + 1 : 1));
    return values ? [{ name: `cumulative ${reducer}${field ? `(${field})` : ""}`, values }] : [];
  };
}

function index({ index: { asPercentile } = {} }: Options): Calculation {
  return (frame) => {
    const values = rowNumbers(frame).map((row, _, { length }) => (asPercentile ? row / length : row));
    return [{ name: "Row", values, config: asPercentile ? { unit: "percentunit" } : undefined }];
  };
}
