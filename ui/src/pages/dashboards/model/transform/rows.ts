// The transformations that select and order rows.

import { compareValues, findField, type Frame, pickRows, rowNumbers, type Value } from "../frames";
import { list, numeric, own, text, Unsupported } from "../schema";

export function sortBy(frames: Frame[], { sort }: { sort?: { field?: string; desc?: boolean }[] }): Frame[] {
  const { field, desc } = list(sort)[0] ?? {};
  return frames.map((frame) => {
    const keys = findField(frame, field)?.values ?? [];
    const rows = rowNumbers(frame).sort((a, b) => (desc ? -1 : 1) * compareValues(keys[a], keys[b]));
    return pickRows(frame, rows);
  });
}

/** A negative limit keeps the last rows. */
export function limit(frames: Frame[], { limitField }: { limitField?: number | string }): Frame[] {
  const count = numeric(limitField) ?? 10;
  return frames.map((it) => pickRows(it, count < 0 ? rowNumbers(it).slice(count) : rowNumbers(it).slice(0, count)));
}

interface Operands {
  value?: string | number;
  from?: string | number;
  to?: string | number;
}

const contains = (cell: Value, { value }: Operands) => text(cell).toLowerCase().includes(text(value).toLowerCase());

/** As in Grafana, an empty cell counts as 0 in an inequality, and `1` equals `"1"`. */
const CONDITIONS: Record<string, (cell: Value, operands: Operands) => boolean> = {
  isNull: (cell) => cell === null,
  isNotNull: (cell) => cell !== null,
  equal: (cell, { value }) => cell == value,
  notEqual: (cell, { value }) => cell != value,
  greater: (cell, { value }) => Number(cell) > Number(value),
  greaterOrEqual: (cell, { value }) => Number(cell) >= Number(value),
  lower: (cell, { value }) => Number(cell) < Number(value),
  lowerOrEqual: (cell, { value }) => Number(cell) <= Number(value),
  between: (cell, { from, to }) => Number(from) < Number(cell) && Number(cell) < Number(to),
  regex: (cell, { value }) => cell !== null && new RegExp(text(value)).test(String(cell)),
  substring: contains,
  notSubstring: (cell, operands) => !!cell && !contains(cell, operands),
};

interface FilterOptions {
  type?: string;
  match?: string;
  filters?: { fieldName?: string; config?: { id?: string; options?: Operands } }[];
}

export function filterByValue(frames: Frame[], { type = "include", match, filters }: FilterOptions): Frame[] {
  const conditions = list(filters).map(({ fieldName, config: { id = "", options = {} } = {} }) => {
    const holds = own(CONDITIONS, id);
    if (!holds) throw new Unsupported(`The condition "${id}" of the transformation "filterByValue"`);
    return (frame: Frame) => {
      const cells = findField(frame, fieldName)?.values;
      return (row: number) => !!cells && holds(cells[row] ?? null, options);
    };
  });
  if (conditions.length === 0) return frames;
  return frames.map((frame) => {
    const tests = conditions.map((condition) => condition(frame));
    const matches = (row: number) => tests[match === "all" ? "every" : "some"]((test) => test(row));
    return pickRows(
      frame,
      rowNumbers(frame).filter((row) => matches(row) === (type === "include")),
    );
  });
}
