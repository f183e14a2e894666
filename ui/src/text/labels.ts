// Labels and matchers in the syntax of PromQL, so that what a page shows can be pasted into a query.

export type Labels = Record<string, string>;

/** In the form of Alertmanager's API. */
export interface Matcher {
  name: string;
  value: string;
  isEqual: boolean;
  isRegex: boolean;
}

/** JSON's escapes are those of PromQL, too. */
export function quote(text: string): string {
  return JSON.stringify(text);
}

export function formatLabelName(name: string): string {
  return /^[a-zA-Z_]\w*$/.test(name) ? name : quote(name);
}

/** A label name as a segment of an API path. Prometheus' escaping also covers `/` and `..`, which URLs cannot. */
export function escapeLabelName(name: string): string {
  if (formatLabelName(name) === name && !name.startsWith("U__")) return name;
  const escape = (character: string) => (character === "_" ? "__" : `_${character.codePointAt(0)!.toString(16)}_`);
  return `U__${name.replace(/^\d|[^a-zA-Z\d]/gu, escape)}`;
}

/** Empty if the label is missing. Its name may be `constructor`. */
export function labelValue(labels: Labels, name: string): string {
  return Object.hasOwn(labels, name) ? labels[name]! : "";
}

/** `up{job="node"}`. A metric name that needs quotes goes between the braces. */
export function formatSeries(labels: Labels): string {
  const { __name__: name = "", ...others } = labels;
  const pairs = Object.entries(others).map(([label, value]) => `${formatLabelName(label)}=${quote(value)}`);
  if (/^[a-zA-Z_:][\w:]*$/.test(name)) return pairs.length > 0 ? `${name}{${pairs.join(", ")}}` : name;
  return `{${[...(name ? [quote(name)] : []), ...pairs].join(", ")}}`;
}

/** A selector for those series of `selector` that have this label. */
export function narrowed(selector: string, name: string, value: string): string {
  const [, metric = "", list = ""] = /^([^{]*)(?:\{(.*?)[\s,]*\})?\s*$/s.exec(selector) ?? [];
  if (name === "__name__" && (metric !== "" || list.startsWith('"'))) return selector;
  if (name === "__name__" && list === "") return formatSeries({ __name__: value });
  return `${metric}{${list && `${list}, `}${formatLabelName(name)}=${quote(value)}}`;
}

export function formatMatcher({ name, value, isEqual, isRegex }: Matcher): string {
  const operator = isRegex ? (isEqual ? "=~" : "!~") : isEqual ? "=" : "!=";
  return `${formatLabelName(name)}${operator}${quote(value)}`;
}

export function formatMatchers(matchers: Matcher[]): string {
  return `{${matchers.map(formatMatcher).join(", ")}}`;
}

export function matchersOf(labels: Labels): Matcher[] {
  return Object.entries(labels).map(([name, value]) => ({ name, value, isEqual: true, isRegex: false }));
}

/** Reads `{a="b", c=~d}` as amtool does: braces and quotes may be left out. Returns nothing for a mistake. */
export function parseMatchers(text: string): Matcher[] | undefined {
  const list = text
    .trim()
    .replace(/^\{(.*)\}$/s, "$1")
    .trim();
  const pattern = /\s*("(?:[^"\\]|\\.)*"|[^\s"=!~,{}]+)\s*(=~|!~|!=|=)\s*("(?:[^"\\]|\\.)*"|[^",]*)\s*(?:,|$)/sy;
  const matchers: Matcher[] = [];
  while (pattern.lastIndex < list.length) {
    const [, name, operator = "", value = ""] = pattern.exec(list) ?? [];
    if (name === undefined) return undefined;
    matchers.push({
      name: unquote(name),
      value: unquote(value),
      isEqual: operator[0] === "=",
      isRegex: operator[1] === "~",
    });
  }
  return matchers;
}

const ESCAPES: Record<string, string> = { n: "\n", r: "\r", t: "\t", b: "\b", f: "\f", '"': '"', "\\": "\\" };

/** An unknown escape stays as it is, since it belongs to a regular expression. */
function unquote(text: string): string {
  if (!text.startsWith('"')) return text.trim();
  return text
    .slice(1, -1)
    .replace(/\\(?:u([\da-fA-F]{4})|(.))/gs, (whole, code?: string, letter = "") =>
      code ? String.fromCharCode(parseInt(code, 16)) : (ESCAPES[letter] ?? whole),
    );
}
