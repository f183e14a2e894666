// The transformations that combine several frames into one.

import { counted } from "../../../../text/number";
import { compareValues, findField, type Frame, groupBy, pick, rowNumbers, type Value } from "../frames";
import { requireMode, Unsupported } from "../schema";

/** Repeated keys multiply the rows of a join. */
const JOINED_ROWS_MAX = 100_000;

/** Grafana omits the same rows, but silently, so the remaining value can be mistaken for a total. */
export function omissions(id: string, count: number, key: string): string[] {
  return count > 0 ? [`${counted(count, "row")} omitted: "${id}" keeps only the last row for each ${key}.`] : [];
}

export function joinByField(
  frames: Frame[],
  { byField, mode = "outer" }: { byField?: string; mode?: string },
  warnings: string[],
): Frame[] {
  requireMode("joinByField", mode, "outer", "outerTabular", "inner");
  if (frames.length < 2) return frames;
  const sides = frames.flatMap((frame) => {
    const key = byField ? findField(frame, byField) : frame.fields.find(({ type }) => type === "time");
    return key ? { frame, key, rows: groupBy(rowNumbers(frame), (row) => key.values[row] ?? null) } : [];
  });
  if (sides.length === 0 || (mode === "inner" && sides.length < frames.length)) return [];
  const keys = [...new Set(sides.flatMap(({ key }) => key.values))];
  if (sides[0]!.key.type !== "string") keys.sort(compareValues);
  if (mode === "outer") {
    const omitted = sides.reduce((sum, { key, rows }) => sum + key.values.length - rows.size, 0);
    warnings.push(...omissions("joinByField", omitted, `"${byField || "Time"}"`));
  }
  const joined: { key: Value; rows: number[] }[] = [];
  for (const key of keys) {
    // The mode "outer" is meant for time series, and keeps the last row of each key.
    const matches = sides.map(
      ({ rows }) => rows.get(key)?.slice(mode === "outer" ? -1 : 0) ?? (mode === "inner" ? [] : [-1]),
    );
    const count = matches.reduce((product, { length }) => product * length, 1);
    if (joined.length + count > JOINED_ROWS_MAX) throw new Unsupported(`A join of more than ${JOINED_ROWS_MAX} rows`);
    for (let combination = 0; combination < count; combination++) {
      let period = count;
      joined.push({
        key,
        rows: matches.map((rows) => rows[Math.floor(combination / (period /= rows.length)) % rows.length]!),
      });
    }
  }
  const others = sides.flatMap(({ frame, key }, side) => {
    const rows = joined.map((it) => it.rows[side]!);
    return frame.fields.filter((field) => field !== key).map((field) => pick(field, rows));
  });
  return [{ fields: [{ ...sides[0]!.key, values: joined.map(({ key }) => key) }, ...others] }];
}

/** Rows become one if they agree in all the fields that both have. */
export function merge(frames: Frame[]): Frame[] {
  const columns = groupBy(
    frames.flatMap(({ fields }) => fields),
    ({ name }) => name,
  );
  const shared = [...columns.keys()].filter((name) => columns.get(name)!.length >= frames.length);
  if (frames.length < 2 || shared.length === 0) return frames;
  const rows = frames.flatMap((frame) =>
    rowNumbers(frame).map((row) => new Map(frame.fields.map(({ name, values }) => [name, values[row] ?? null]))),
  );
  const absorbed = new Set<Map<string, Value>>();
  for (const group of groupBy(rows, (row) => JSON.stringify(shared.map((name) => row.get(name)))).values()) {
    const kept: typeof rows = [];
    for (const row of group) {
      const entries = [...row];
      const partners = kept.filter((it) =>
        entries.every(([name, value]) => it.get(name) == null || it.get(name) === value),
      );
      for (const partner of partners) row.forEach((value, name) => partner.set(name, value));
      if (partners.length > 0) absorbed.add(row);
      else kept.push(row);
    }
  }
  const merged = rows.filter((row) => !absorbed.has(row));
  const fields = [...columns].map(([name, [first, ...rest]]) => ({
    // The legend of one series would mislabel the values of the others.
    ...(rest.length === 0 ? first! : { name, type: first!.type }),
    values: merged.map((row) => row.get(name) ?? null),
  }));
  return [{ fields }];
}

/** Puts the fields side by side, whatever their rows mean. */
export function concatenate(frames: Frame[]): Frame[] {
  if (frames.length < 2) return frames;
  const rows = frames.map(rowNumbers).reduce((a, b) => (b.length > a.length ? b : a));
  return [{ fields: frames.flatMap(({ fields }) => fields.map((field) => pick(field, rows))) }];
}
