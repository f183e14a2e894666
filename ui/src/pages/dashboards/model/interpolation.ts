// Replaces variables in queries, titles and links, with Grafana's syntax, formats and escaping.

import { own, text, Unsupported, type Variable } from "./schema";
import type { TimeRange } from "./time_range";

export const ALL = "$__all";

export interface Option {
  text: string;
  value: string;
}

/** A variable with its current value. */
export interface Binding {
  variable: Variable;
  /** Missing if the value does not depend on the options; the picker then loads them when it opens. */
  options?: Option[];
  selected: Option[];
  isAll?: boolean;
  /** The reason why the variable has no value. Queries that use the variable fail with it. */
  error?: Error;
}

export type Bindings = ReadonlyMap<string, Binding>;

const REFERENCE = /\$(\w+)|\[\[(\w+)(?::(\w+))?\]\]|\$\{([^:}]+)(?::([^}]+))?\}/g;
export const STRING_OR_COMMENT = /"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|`[^`]*`|#.*/g;

export const escapeRegex = (value: string) => value.replace(/[\\$^*{}[\]+?.()|]/g, "\\$&");
const alternatives = (values: string[]) => (values.length > 1 ? `(${values.join("|")})` : (values[0] ?? ""));
const glob = (values: string[]) => (values.length > 1 ? `{${values}}` : (values[0] ?? ""));
const quoted = (mark: string) => (values: string[]) =>
  values.map((value) => mark + value.replaceAll(mark, `\\${mark}`) + mark).join();

const FORMATS: Record<string, (values: string[]) => string> = {
  raw: (values) => values.join(),
  csv: (values) => values.join(),
  pipe: (values) => values.join("|"),
  regex: (values) => alternatives(values.map(escapeRegex)),
  glob,
  json: (values) => JSON.stringify(values.length === 1 ? values[0] : values),
  singlequote: quoted("'"),
  doublequote: quoted('"'),
  percentencode: (values) => encodeURIComponent(glob(values)),
  "date:seconds": ([ms]) => String(Math.round(Number(ms) / 1000)),
  "date:iso": ([ms]) => new Date(Number(ms)).toJSON(),
  date: ([ms]) => new Date(Number(ms)).toJSON(),
};

/** Grafana's remaining formats, which are meant for other data sources. */
const OTHER_FORMATS = /^(lucene|distributed|html|sqlstring|uriencode|customqueryparam|date)(:|$)/;

/** Adds built-in variables, such as `__range`. */
export function withValues(bindings: Bindings, values: Iterable<readonly [string, string]>): Bindings {
  const all = new Map(bindings);
  for (const [name, value] of values) all.set(name, { variable: { name }, selected: [{ text: value, value }] });
  return all;
}

export function withRange(bindings: Bindings, { fromMs, toMs }: TimeRange): Bindings {
  return withValues(bindings, Object.entries({ __from: String(fromMs), __to: String(toMs) }));
}

export function referencedNames(template: string): string[] {
  return [...template.matchAll(REFERENCE)].map(([, bare, bracketed, , braced]) => (bare ?? bracketed ?? braced)!);
}

/** The values of the parameter `var-NAME`. */
export function urlValues({ isAll, selected }: Binding): string[] {
  return isAll ? [ALL] : selected.map(({ value }) => value);
}

type Replacer = (binding: Binding, format: string | undefined, offset: number) => string | undefined;

/** Unknown names stay, such as the `$1` of `label_replace`. */
function replace(template: string, bindings: Bindings, replacer: Replacer): string {
  return template.replace(REFERENCE, (whole, bare, bracketed, bracketedFormat, braced, bracedFormat, offset) => {
    const binding = bindings.get(bare ?? bracketed ?? braced.replace(/\["(.*)"\]/, ".$1"));
    return (binding && replacer(binding, bracketedFormat ?? bracedFormat, offset)) ?? whole;
  });
}

function formatted(binding: Binding, format: string): string | undefined {
  const { variable, selected, isAll } = binding;
  if (format === "text") return isAll ? "All" : selected.map((option) => option.text).join(" + ");
  if (format === "queryparam") {
    return String(new URLSearchParams(urlValues(binding).map((value) => [`var-${variable.name}`, value])));
  }
  if (isAll && variable.allValue) return variable.allValue;
  if (/^join(:|$)/.test(format)) return selected.map(({ value }) => value).join(format.slice(5) || ",");
  // Grafana falls back to `glob` for a name that is no format, such as `value`.
  const write = own(FORMATS, format) ?? (OTHER_FORMATS.test(format) ? undefined : glob);
  return write?.(selected.map(({ value }) => value));
}

export function interpolate(template: unknown, bindings: Bindings, defaultFormat = "text"): string {
  return replace(text(template), bindings, (binding, format) => formatted(binding, format ?? defaultFormat));
}

/** Values in the query string are encoded, and `var-a=$a` passes on multiple values and All. */
export function interpolateUrl(template: string, bindings: Bindings): string {
  return replace(template, bindings, (binding, format, offset) => {
    const before = template.slice(0, offset);
    if (format || !before.includes("?") || /[?&]$/.test(before)) return formatted(binding, format ?? "glob");
    const parameter = /[?&](var-\w+=)$/.exec(before)?.[1];
    if (!parameter) return formatted(binding, "percentencode");
    return urlValues(binding).map(encodeURIComponent).join(`&${parameter}`);
  });
}

/** Replaces the intervals last, because the value of a variable can be `$__rate_interval`. */
export function expandQuery(template: string, bindings: Bindings, intervals: Iterable<[string, string]>): string {
  return interpolateQuery(interpolateQuery(template, bindings), withValues(new Map(), intervals));
}

/**
 * Variables that allow multiple values or All become regular expressions. Values are escaped for the kind of string
 * that they are in, so a label value cannot end the string.
 */
export function interpolateQuery(template: string, bindings: Bindings): string {
  const strings = [...template.matchAll(STRING_OR_COMMENT)];
  return replace(template, bindings, (binding, format, offset) => {
    const { variable, selected, isAll, error } = binding;
    const mark = strings.find((it) => it.index < offset && offset < it.index + it[0].length)?.[0][0];
    if (mark === "#") return undefined;
    if (error) throw error;
    if (isAll && variable.allValue && format !== "text") {
      return interpolateQuery(variable.allValue, withValues(bindings, [[variable.name, ""]]));
    }
    const isRegex = (variable.multi || variable.includeAll) && (mark || selected.length > 1);
    const value = formatted(binding, format ?? (isRegex ? "regex" : "raw"));
    if (value === undefined) throw new Unsupported(`The variable format "${format}"`);
    if (!mark || mark === "`" || (format && format !== "regex")) return value;
    return value.replaceAll("\\", "\\\\").replaceAll(mark, `\\${mark}`).replaceAll("\n", "\\n");
  });
}
