// Finds the options of a dashboard's variables, and selects among them.

import { formatDuration, parseDuration } from "../../../text/duration";
import { DEFAULT_SCRAPE_INTERVAL_MS, intervalVariables } from "../../../text/intervals";
import { type Labels, quote } from "../../../text/labels";
import { type QueryResult, seriesOf } from "../../query/result";
import { type Dashboard, foreignSource } from "./dashboard";
import {
  ALL,
  type Binding,
  type Bindings,
  expandQuery,
  interpolate,
  type Option,
  referencedNames,
  withRange,
} from "./interpolation";
import { list, parsePattern, text, Unsupported, type Variable } from "./schema";
import { roundInterval, type TimeRange } from "./time_range";

export const AUTO = "$__auto";

export type Parameters = Record<string, string | number | string[]>;

/** Requests a path below `api/v1/`. */
export type Ask = <T>(path: string, parameters: Parameters) => Promise<T>;

export interface VariableContext {
  dashboard: Dashboard;
  range: TimeRange;
  ask: Ask;
}

/** Resolves each variable after those that it refers to. `search` has the user's choices. */
export async function bindVariables(context: VariableContext, search: URLSearchParams): Promise<Bindings> {
  const { dashboard, range } = context;
  const bindings = new Map(withRange(new Map(), range));
  let pending = dashboard.variables;
  while (pending.length > 0) {
    const waits = (variable: Variable) => pending.some((other) => other !== variable && refersTo(variable, other.name));
    const ready = pending.filter((variable) => !waits(variable));
    const bound = await Promise.all(
      ready.length > 0
        ? ready.map((it) => bind(it, search.getAll(`var-${it.name}`), bindings, context).catch(failed(it)))
        : pending.map((it) => failed(it)(new Error("The variables refer to each other in a cycle."))),
    );
    for (const binding of bound) bindings.set(binding.variable.name, binding);
    pending = pending.filter((variable) => !bound.some((binding) => binding.variable === variable));
  }
  return bindings;
}

function failed(variable: Variable): (cause: Error) => Binding {
  return (cause) => {
    const isPassedOn = cause.cause !== undefined;
    const error = isPassedOn ? cause : new Error(`Variable $${variable.name}: ${cause.message}`, { cause });
    return { variable, options: [], selected: [], error };
  };
}

export function queryOf({ query }: Variable): string {
  return text(typeof query === "object" ? query.query : query);
}

export function refersTo(variable: Variable, name: string): boolean {
  return referencedNames(`${queryOf(variable)} ${text(variable.regex)}`).includes(name);
}

/** The variables whose query has no result. */
export function emptyVariables(bindings: Bindings): Variable[] {
  return [...bindings.values()]
    .filter(
      ({ variable, options, selected, error }) =>
        variable.type === "query" && !error && options?.length === 0 && selected.length === 0,
    )
    .map(({ variable }) => variable);
}

/** Leaves out the variables that depend on another one in the list. */
export function independent(variables: Variable[]): Variable[] {
  return variables.filter((it) => !variables.some((other) => other !== it && refersTo(it, other.name)));
}

const plain = (value: string): Option => ({ text: value, value });

async function bind(
  variable: Variable,
  chosen: string[],
  bindings: Bindings,
  context: VariableContext,
): Promise<Binding> {
  const { type, name, includeAll, multi } = variable;
  const wanted = [...new Set(chosen.length > 0 ? chosen : [variable.current?.value ?? []].flat().map(text))];
  if (type === "datasource") return { variable, selected: [plain("Varve")] };
  if (type === "adhoc" || type === "groupby") return { variable, selected: [] };
  if (type === "constant") return { variable, selected: [plain(queryOf(variable))] };
  if (type === "textbox") return { variable, selected: [plain(wanted[0] ?? queryOf(variable))] };

  const wantsAll = includeAll && (wanted.length === 0 || wanted.includes(ALL) || wanted[0] === "All");
  const isRepeated = context.dashboard.sections.some(({ row, panels }) =>
    [row, ...panels].some((it) => it?.repeat === name || list(it?.outerRepeats).includes(name)),
  );
  // Label lookups over a long range would delay every panel.
  if (wantsAll && variable.allValue && !isRepeated) return { variable, selected: [], isAll: true };

  const options = await loadOptions(variable, bindings, context);
  // A value in the URL counts even if it is no option: a link to one host must not show another.
  const found = wanted.flatMap((value) => {
    const option = options.find((it) => it.value === (value.startsWith(AUTO) ? AUTO : value));
    return option ?? (chosen.length > 0 && value !== ALL ? plain(value) : []);
  });
  if (wantsAll || (includeAll && found.length === 0)) return { variable, options, selected: options, isAll: true };
  const selected = found.length > 0 ? found.slice(0, multi ? undefined : 1) : options.slice(0, 1);
  return {
    variable,
    options,
    selected: selected[0]?.value === AUTO ? [autoInterval(variable, context.range)] : selected,
  };
}

function autoInterval({ auto_count: count, auto_min: min }: Variable, { fromMs, toMs }: TimeRange): Option {
  const ms = Math.max(roundInterval((toMs - fromMs) / (count || 30)), parseDuration(text(min)) ?? 10_000);
  return { text: "auto", value: formatDuration(ms) };
}

export async function loadOptions(variable: Variable, bindings: Bindings, context: VariableContext): Promise<Option[]> {
  const query = queryOf(variable);
  switch (variable.type) {
    case "custom":
      if (variable.valuesFormat === "json") return savedOptions(JSON.parse(interpolate(query, bindings, "csv")));
      // Generated files can have options without the text that lists them.
      return query ? listedOptions(interpolate(query, bindings, "csv")) : savedOptions(variable.options);
    case "switch":
      return savedOptions(variable.options);
    case "interval":
      return [...(variable.auto ? [{ text: "auto", value: AUTO }] : []), ...listedOptions(query)];
    case "query": {
      const source = foreignSource(variable.datasource, context.dashboard);
      if (source) throw new Unsupported(`The data source "${source}"`);
      const { fromMs, toMs } = context.range;
      const intervals = intervalVariables({ stepMs: DEFAULT_SCRAPE_INTERVAL_MS, rangeMs: toMs - fromMs });
      const values = await queryValues(expandQuery(query, bindings, intervals).trim(), context);
      return withStaticOptions(extracted(values, interpolate(variable.regex, bindings, "regex")), variable);
    }
    default:
      throw new Unsupported(`The type "${variable.type}"`);
  }
}

function savedOptions(options: Variable["options"]): Option[] {
  return list(options)
    .filter(({ value }) => value !== ALL)
    .map((it) => ({ text: text(it.text ?? it.value), value: text(it.value) }));
}

function withStaticOptions(found: Option[], { staticOptions, staticOptionsOrder, sort }: Variable): Option[] {
  const fixed = savedOptions(staticOptions);
  const others = sorted(found, sort).filter(({ value }) => !fixed.some((it) => it.value === value));
  if (staticOptionsOrder === "sorted") return sorted([...fixed, ...others], sort);
  return staticOptionsOrder === "after" ? [...others, ...fixed] : [...fixed, ...others];
}

/** Reads `a, Text : value, with\, comma`. */
function listedOptions(query: string): Option[] {
  return (query.match(/(?:\\,|[^,])+/g) ?? []).map((part) => {
    // The value of `None :  ` is a space, so the entry must be split before it is trimmed.
    const entry = part.replaceAll("\\,", ",");
    const [, label = entry, value = entry] = /^(.+)\s:\s(.+)$/.exec(entry) ?? [];
    return { text: label.trim(), value: value.trim() };
  });
}

export function rangeParameters({ fromMs, toMs }: TimeRange) {
  return { start: Math.floor(fromMs / 1000), end: Math.ceil(toMs / 1000) };
}

async function queryValues(query: string, { range, ask }: VariableContext): Promise<string[]> {
  const [, name, argument = ""] = /^(\w+)\s*\(\s*(.*?)\s*\)$/s.exec(query) ?? [];
  const matching = (selector = "") => ({ ...rangeParameters(range), "match[]": selector.replace(/^\{\s*\}$/, "") });
  const named = () => matching(argument && `{__name__=~${quote(`.*(${argument}).*`)}}`);
  // The regular expressions in dashboards depend on this exact form.
  const seriesText = ({ __name__: metric = "", ...labels }: Labels) =>
    `${metric}{${Object.entries(labels).map(([label, value]) => `${label}="${value}"`)}}`;
  switch (name) {
    case "label_values": {
      const [, selector, label = ""] = /^(?:(.+),\s*)?"?(.*?)"?$/s.exec(argument)!;
      return ask(`label/${encodeURIComponent(label)}/values`, matching(selector));
    }
    case "label_names":
      return (await ask<string[]>("labels", named())).filter((label) => label !== "__name__");
    case "metrics":
      return ask("label/__name__/values", named());
    case "query_result": {
      const result = await ask<QueryResult>("query", { query: argument, time: rangeParameters(range).end });
      return seriesOf(result).map(({ labels, samples }) => {
        const [seconds, value] = samples[0]!;
        return result.resultType === "vector" ? `${seriesText(labels)} ${text(value)} ${seconds * 1000}` : text(value);
      });
    }
    default:
      return query === "" ? [] : (await ask<Labels[]>("series", matching(query))).map(seriesText);
  }
}

/** Keeps the values that match. The groups `text` and `value`, or else the first group, replace a value. */
export function extracted(values: string[], pattern: string): Option[] {
  const regex = parsePattern(pattern || "/^/");
  const options = values.flatMap((whole) => {
    const matches = regex.global ? [...whole.matchAll(regex)] : [regex.exec(whole)].filter((it) => it !== null);
    const group = (name: string) => matches.map((match) => match.groups?.[name]).find(Boolean);
    const value = group("value") ?? group("text");
    return value ? { text: group("text") ?? value, value } : matches.map((match) => plain(match[1] ?? whole));
  });
  return [...new Map(options.map((option) => [option.value, option])).values()];
}

const alphabetical = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0);
const firstNumber = (label: string) => Number(/\d+/.exec(label)?.[0] ?? -1);
const ORDERS: (typeof alphabetical)[] = [
  alphabetical,
  (a, b) => firstNumber(a) - firstNumber(b),
  (a, b) => alphabetical(a.toLowerCase(), b.toLowerCase()),
  new Intl.Collator("en", { numeric: true }).compare,
];

/** Grafana numbers the orders from 1, each first ascending and then descending. */
export function sorted(options: Option[], sort = 0): Option[] {
  const compare = ORDERS[Math.ceil(sort / 2) - 1];
  return compare ? options.toSorted((a, b) => (sort % 2 ? 1 : -1) * compare(a.text, b.text)) : options;
}
