// Long lists are drawn in portions, so that no answer can freeze the browser.

import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import { formatCount } from "../text/number";

/** The first items, and a line that says how many are missing. `noun` is a plural. */
export function useBounded<T>(items: T[], portion: number, noun: string): [T[], ComponentChildren] {
  const [count, setCount] = useState(portion);
  const shown = useMemo(() => items.slice(0, count), [items, count]);
  const missing = items.length - shown.length;
  const more = missing > 0 && (
    <p class="row more">
      <span>
        Not shown: {formatCount(missing)} of {formatCount(items.length)} {noun}.
      </span>
      <button onClick={() => setCount(count + portion)}>Show {formatCount(Math.min(portion, missing))} more</button>
    </p>
  );
  return [shown, more];
}

interface BoundedProps<T> {
  items: T[];
  portion: number;
  noun: string;
  children: (item: T) => ComponentChildren;
}

export function Bounded<T>({ items, portion, noun, children }: BoundedProps<T>) {
  const [shown, more] = useBounded(items, portion, noun);
  return (
    <>
      {shown.map((item) => children(item))}
      {more}
    </>
  );
}
