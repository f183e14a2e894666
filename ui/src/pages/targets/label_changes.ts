// What a relabeling rule has changed.

import { formatLabelName, type Labels, quote } from "../../text/labels";

export interface LabelChange {
  sign: "+" | "−";
  pair: string;
}

/** Ordered by name. A label with a new value is removed, and then added. */
export function labelChanges(before: Labels, after: Labels): LabelChange[] {
  const [old, now] = [new Map(Object.entries(before)), new Map(Object.entries(after))];
  const names = [...new Set([...old.keys(), ...now.keys()])].filter((name) => old.get(name) !== now.get(name));
  const change = (sign: LabelChange["sign"], name: string, value?: string) =>
    value === undefined ? [] : [{ sign, pair: `${formatLabelName(name)}=${quote(value)}` }];
  return names.sort().flatMap((name) => [...change("−", name, old.get(name)), ...change("+", name, now.get(name))]);
}
