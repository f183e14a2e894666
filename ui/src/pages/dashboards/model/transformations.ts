// Grafana's transformations. An unknown transformation or mode throws, because skipping it would change the values.

import type { Frame } from "./frames";
import { type Bindings, interpolate } from "./interpolation";
import { matchesRefId } from "./matchers";
import { list, own, text, type Transformation, Unsupported } from "./schema";
import { groupingToMatrix, groupRows, reduceFrames, timeSeriesTable } from "./transform/aggregate";
import { calculateField } from "./transform/calculate";
import { convertFieldType, filterFieldsByName, organize, renameByRegex } from "./transform/columns";
import { configFromData, rowsToFields } from "./transform/config";
import { concatenate, joinByField, merge } from "./transform/join";
import { labelsToFields, partitionByValues, prepareTimeSeries, seriesToRows, transpose } from "./transform/reshape";
import { filterByValue, limit, sortBy } from "./transform/rows";

/** Each function declares the type of its own options. */
const TRANSFORMATIONS: Record<string, (frames: Frame[], options: never, warnings: string[]) => Frame[]> = {
  calculateField,
  concatenate,
  configFromData,
  convertFieldType,
  filterByRefId,
  filterByValue,
  filterFieldsByName,
  groupBy: groupRows,
  groupingToMatrix,
  joinByField,
  labelsToFields,
  limit,
  merge,
  organize,
  partitionByValues,
  prepareTimeSeries,
  reduce: reduceFrames,
  renameByRegex,
  rowsToFields,
  seriesToColumns: joinByField,
  seriesToRows,
  sortBy,
  timeSeriesTable,
  transpose,
};

/** These compare cells. The texts of two times can be equal, such as their months, although the times differ. */
const COMPARING = /^(group|join|seriesToColumns|merge|partition|filterByValue)/;

/** Without frames, this only checks that the transformations are supported. Adds to `warnings`. */
export function transform(
  input: Frame[],
  transformations: Transformation[] | undefined,
  bindings: Bindings,
  warnings: string[] = [],
): Frame[] {
  const withVariables = (_: string, value: unknown) =>
    typeof value === "string" ? interpolate(value, bindings, "glob") : value;
  const isFilled = ({ fields }: Frame) => fields.length > 0;
  const empty = input.filter((frame) => !isFilled(frame));
  return list(transformations).reduce((frames, { id, disabled, topic = "series", filter, options = {} }) => {
    if (disabled || topic !== "series") return frames;
    const apply = own(TRANSFORMATIONS, id);
    if (!apply) throw new Unsupported(`The transformation "${id}"`);
    if (filter && filter.id !== "byRefId") throw new Unsupported(`The filter of the transformation "${id}"`);
    const isChosen = (frame: Frame) => !filter?.options || matchesRefId(text(filter.options), frame);
    const chosen = frames.filter(isChosen);
    const dateFormat =
      COMPARING.test(id) && chosen.flatMap(({ fields }) => fields).find((it) => it.dateFormat)?.dateFormat;
    if (dateFormat) throw new Unsupported(`The date format "${dateFormat}" before the transformation "${id}"`);
    // An inner join with an empty result is empty.
    const operands = apply === joinByField && chosen.length > 0 ? [...chosen, ...empty.filter(isChosen)] : chosen;
    const results = apply(operands, JSON.parse(JSON.stringify(options), withVariables) as never, warnings);
    // Later filters and overrides refer to a combined frame by a name such as `merge-A-B`.
    const refId = [apply === joinByField ? "joinByField" : id, ...operands.map((it) => it.refId)].join("-");
    const named = results.filter(isFilled).map((frame) => ({ refId, ...frame }));
    // The results take the place of the first frame that was transformed.
    const others = frames.filter((frame) => !isChosen(frame));
    return others.toSpliced(Math.max(0, frames.findIndex(isChosen)), 0, ...named);
  }, input.filter(isFilled));
}

function filterByRefId(frames: Frame[], { include, exclude }: { include?: string; exclude?: string }): Frame[] {
  return frames.filter((it) => (!include || matchesRefId(include, it)) && !(exclude && matchesRefId(exclude, it)));
}
