// What the search fields of all pages do.

/** Whether each word of `search` is in one of the texts, whatever the case. */
export function isFound(search: string, ...texts: string[]): boolean {
  if (search === "") return true;
  const all = texts.join("\n").toLowerCase();
  return search
    .toLowerCase()
    .split(/\s+/)
    .every((word) => all.includes(word));
}
