// Suggests existing metric names for one that is mistyped.

import { formatSeries, quote } from "../../text/labels";

const SUGGESTIONS_MAX = 3;

/** Comparisons take quadratic time, and nobody types a longer name. */
const NAME_CHARS_MAX = 200;

/** The closest names, or none if `typed` exists. A missing or wrong suffix of a type counts as one mistake. */
export function similarNames(typed: string, names: string[]): string[] {
  if (typed.length > NAME_CHARS_MAX || names.includes(typed)) return [];
  const stem = (name: string) => name.replace(/_(bucket|count|sum|total)$/, "");
  const allowed = Math.min(3, Math.floor(typed.length / 5) + 1);
  const found = names
    .map((name) => ({
      name,
      edits: stem(name) === stem(typed) ? 1 : editDistance(typed.toLowerCase(), name.toLowerCase(), allowed),
    }))
    .filter(({ edits }) => edits <= allowed);
  const fewest = found.reduce((least, { edits }) => Math.min(least, edits), allowed);
  return found.flatMap(({ name, edits }) => (edits === fewest ? name : [])).slice(0, SUGGESTIONS_MAX);
}

/** Counts insertions, deletions, replacements and swaps of neighbors. Any result above `max` only means "too many". */
function editDistance(a: string, b: string, max: number): number {
  if (Math.abs(a.length - b.length) > max) return Infinity;
  let older: number[] = [];
  let previous = Array.from({ length: b.length + 1 }, (_, j) => j);
  for (let i = 0; i < a.length; i++) {
    const row = [i + 1];
    for (let j = 0; j < b.length; j++) {
      const swapped = i > 0 && j > 0 && a[i] === b[j - 1] && a[i - 1] === b[j] ? older[j - 1]! + 1 : Infinity;
      row.push(Math.min(row[j]! + 1, previous[j + 1]! + 1, previous[j]! + Number(a[i] !== b[j]), swapped));
    }
    if (Math.min(...row) > max) return Infinity;
    older = previous;
    previous = row;
  }
  return previous[b.length]!;
}

/** Replaces a metric name in an expression, whether it is bare or quoted. */
export function replaceName(expr: string, typed: string, name: string): string {
  return expr.replace(/("(?:[^"\\]|\\.)*"|[\w:]+)(\s*\{)?/g, (whole, token: string, brace?: string) => {
    if (token === quote(typed)) return quote(name) + (brace ?? "");
    if (token !== typed) return whole;
    if (formatSeries({ __name__: name }) === name) return name + (brace ?? "");
    // A name that needs quotes moves between the braces.
    return `{${quote(name)}${brace ? ", " : "}"}`;
  });
}
