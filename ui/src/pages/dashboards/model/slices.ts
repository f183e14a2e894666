// Divides a pie chart among the values of a panel.

import { resolveColour } from "./colours";
import { type Reading, readingsOf, type StyledFrame, usesPalette } from "./fields";
import { type FieldConfig, list, type Panel } from "./schema";

export interface Slice extends Reading {
  /** The shares of the slices before this one. */
  start: number;
  percent: string;
}

/** Here, `share` is the share of the total. A hidden or negative value has none. */
export function slicesOf(frames: StyledFrame[], panel: Panel, palette: string[]): Slice[] {
  const { reduceOptions, sort = "desc" } = panel.options ?? {};
  const readings = readingsOf(frames, reduceOptions).map((reading, i) => {
    if (!reduceOptions?.values) return reading;
    // The rows of one field would otherwise have the same colour.
    const automatic = usesPalette(reading.field) ? palette[i % palette.length]! : reading.colour;
    return { ...reading, colour: overriddenColour(panel, reading.title) ?? automatic };
  });
  const sizeOf = ({ value, field }: Reading) =>
    Number.isFinite(Number(value)) && !field.config.custom?.hideFrom?.viz ? Math.max(0, Number(value)) : 0;
  if (sort !== "none") readings.sort((a, b) => (sort === "asc" ? 1 : -1) * (sizeOf(a) - sizeOf(b)));
  const total = readings.reduce((sum, reading) => sum + sizeOf(reading), 0);
  let end = 0;
  return readings.map((reading) => {
    const share = sizeOf(reading) / total || 0;
    const start = end;
    end += share;
    const decimals = Math.min(9, Math.max(0, reading.field.config.decimals ?? 0));
    return { ...reading, share, start, percent: `${(100 * share).toFixed(decimals)}%` };
  });
}

function overriddenColour({ fieldConfig }: Panel, title: string): string | undefined {
  const property = list(fieldConfig?.overrides)
    .filter(({ matcher }) => matcher?.id === "byName" && matcher.options === title)
    .flatMap(({ properties }) => list(properties))
    .findLast(({ id }) => id === "color");
  const colour = (property?.value as FieldConfig["color"])?.fixedColor;
  return colour && resolveColour(colour);
}
