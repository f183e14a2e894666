// Grafana's matchers, with which overrides and transformations select fields and frames.

import { displayName, type Field, type Frame, type Value } from "./frames";
import { type Bindings, interpolate } from "./interpolation";
import { reduce } from "./reducers";
import { list, type Matcher, own, parsePattern, text, Unsupported } from "./schema";

const COMPARISONS: Record<string, (a: number, b: number) => boolean> = {
  gt: (a, b) => a > b,
  gte: (a, b) => a >= b,
  lt: (a, b) => a < b,
  lte: (a, b) => a <= b,
};

export function matchesRefId(pattern: string, { refId = "" }: Frame): boolean {
  return pattern === refId || parsePattern(pattern).test(refId);
}

/** `title` is the name that earlier overrides have given to the field. */
export function matchesField(
  { id, options }: Matcher,
  field: Field,
  frame: Frame,
  title = displayName(field, frame),
  bindings: Bindings = new Map(),
): boolean {
  const titles = [displayName(field, frame), title];
  const isNamed = (name: string) => name === field.name || titles.includes(name);
  const fits = (pattern: unknown) =>
    titles.some((it) => parsePattern(interpolate(pattern, bindings, "regex")).test(it));
  const { names, mode, pattern, reducer, op = "eq", value } = typeof options === "object" ? options : {};
  switch (id) {
    case "byName":
      return isNamed(interpolate(options, bindings));
    case "byNames":
      return list(names).some(isNamed) !== (mode === "exclude");
    case "byRegexp":
      return fits(options);
    case "byRegexpOrNames":
      return list(names).some(isNamed) || (!!pattern && fits(pattern));
    case "byFrameRefID":
      return matchesRefId(text(options), frame);
    case "byType":
      return field.type === options;
    case "numeric":
      return field.type === "number";
    case "time":
      return field.type === "time";
    case "byValue": {
      if (!reducer) return false;
      const result = reduce(reducer, field.values);
      return reducer.startsWith("allIs") ? result === 1 : compare(result, op, value ?? null);
    }
    default:
      throw new Unsupported(`The matcher "${id}"`);
  }
}

function compare(a: Value, operator: string, b: Value): boolean {
  if (operator === "eq" || operator === "neq") return (String(a) === String(b)) === (operator === "eq");
  return a !== null && b !== null && !!own(COMPARISONS, operator)?.(Number(a), Number(b));
}
