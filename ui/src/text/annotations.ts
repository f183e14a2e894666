// The warnings and infos of a query, for a notice whose title already names their level.

/** Removes Prometheus' prefix and the position in the query, as in `PromQL info: … (1:24)`. */
export function annotationText(text: string): string {
  return text.replace(/PromQL (?:info|warning): (.*?)(?: \(\d+:\d+\))?$/s, "$1");
}
