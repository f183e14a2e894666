// Prepares the fields of a time series panel for the plot: common instants, gaps, stacks and axes.

import type { PlotLine } from "../../../lazy/plot";
import type { PlotAxis } from "../../../lazy/plot_axes";
import { colourOf, type StyledField, type StyledFrame, thresholdsOf } from "./fields";
import { findTime, pick, rowNumbers } from "./frames";
import { findReducer } from "./reducers";
import { list, numeric, text } from "./schema";
import { formatTicks, isBinaryUnit } from "./units";

export interface Line {
  field: StyledField;
  timesMs: number[];
  colour: string;
}

/** `null` is a gap. `undefined` is an instant of another line, which this line passes without a point. */
type Aligned = (number | null | undefined)[];

export function linesOf(frames: StyledFrame[]): Line[] {
  return frames.flatMap((frame) => {
    const times = findTime(frame)?.values.map(Number);
    if (!times) throw new Error("The result has no time field.");
    const rows = rowNumbers(frame).sort((a, b) => times[a]! - times[b]!);
    const timesMs = rows.map((row) => times[row]!);
    if (new Set(timesMs).size < timesMs.length)
      throw new Error('The result has several rows for one time. Use the format "Time series".');
    return frame.fields
      .filter(({ type }) => type === "number")
      .map((field) => pick(field, rows))
      .map((field) => {
        const value = findReducer(field.config.color?.seriesBy ?? "lastNotNull")?.reduce(field.values);
        return { field, timesMs, colour: colourOf(field, Number(value)) };
      });
  });
}

/** The queries of a panel can have different steps. */
export function align(lines: Line[]): { timesMs: number[]; values: Aligned[] } {
  const all = new Set<number>();
  const samples = lines.map(({ field, timesMs }) => {
    const { values, stepMs = Infinity, config } = field;
    const span = config.custom?.spanNulls;
    const spanMs = span === true ? Infinity : Number(span) || 0;
    const rows = [...timesMs.keys()].filter((row) => Number.isFinite(values[row]));
    const byTime = new Map<number, number | null>();
    for (const [i, row] of rows.entries()) {
      const ms = timesMs[row]!;
      const distanceMs = timesMs[rows[i + 1]!]! - ms;
      byTime.set(ms, Number(values[row]));
      if (!(distanceMs > spanMs)) continue;
      if (rows[i + 1] !== row + 1) byTime.set(timesMs[row + 1]!, null);
      else if (distanceMs > Math.max(stepMs, Number(config.custom?.insertNulls) || 0)) byTime.set(ms + stepMs, null);
    }
    byTime.forEach((_, ms) => all.add(ms));
    return { byTime, lastMs: timesMs[rows.at(-1)!] ?? 0 };
  });
  const timesMs = [...all].sort((a, b) => a - b);
  const values = samples.map(({ byTime, lastMs }) => {
    let isInGap = true;
    return timesMs.map((ms) => {
      const value = byTime.get(ms);
      if (value !== undefined) isInGap = value === null;
      return value ?? (isInGap || ms > lastMs ? null : undefined);
    });
  });
  return { timesMs, values };
}

/** Repeats the previous value where a line has no point of its own. */
export function carried(values: Aligned): (number | null)[] {
  let last: number | null = null;
  return values.map((value) => (last = value === undefined ? last : value));
}

export function plotLines(lines: Line[], aligned: Aligned[]): { lines: PlotLine[]; axes: PlotAxis[] } {
  const axisKeys = lines.map(({ field: { config } }) =>
    [
      config.unit || "none",
      config.min,
      config.max,
      config.custom?.scaleDistribution?.type === "log",
      config.custom?.axisPlacement === "right",
      config.custom?.stacking?.mode === "percent",
    ].join(),
  );
  const distinct = [...new Set(axisKeys)];
  const stacks = new Map<string, { members: PlotLine[]; sums: number[]; isPercent: boolean }>();
  const plotted: PlotLine[] = [];
  for (const [i, line] of lines.entries()) {
    const { stacking, transform } = line.field.config.custom ?? {};
    let values = aligned[i]!;
    if (transform === "negative-Y") values = values.map((value) => value && -value);
    if (transform === "constant") values = new Array(values.length).fill(values.find((it) => it != null) ?? null);
    const plot: PlotLine = { ...styleOf(line), values, axis: distinct.indexOf(axisKeys[i]!) };
    plotted.push(plot);
    if (stacking?.mode !== "normal" && stacking?.mode !== "percent") continue;

    // Lines below zero form a stack of their own.
    const isNegative = transform === "negative-Y" || values.reduce<number>((sum, it) => sum + (it ?? 0), 0) < 0;
    const key = [plot.axis, stacking.group ?? "A", isNegative].join();
    const stack = stacks.get(key) ?? { members: [], sums: values.map(() => 0), isPercent: stacking.mode === "percent" };
    stacks.set(key, stack);
    if (stack.members.length > 0) plot.below = plotted.indexOf(stack.members.at(-1)!);
    plot.values = carried(values).map((value, step) => (value === null ? null : (stack.sums[step]! += value)));
    stack.members.push(plot);
  }
  for (const { members, sums, isPercent } of stacks.values()) {
    const hasValue = sums.map((_, step) => members.some(({ values }) => values[step] !== null));
    // A gap in one line must not cut a hole into the areas above it.
    members.forEach((member, i) => {
      member.values = member.values.map(
        (it, step) => it ?? (hasValue[step] ? (members[i - 1]?.values[step] ?? 0) : null),
      );
    });
    if (!isPercent) continue;
    for (const member of members) member.values = member.values.map((it, step) => it && it / Math.abs(sums[step] || 1));
  }
  return { lines: plotted, axes: distinct.map((key, i) => axisOf(lines[axisKeys.indexOf(key)]!.field, i)) };
}

function styleOf({ field, colour }: Line): Omit<PlotLine, "values"> {
  const { drawStyle, lineInterpolation, lineStyle, showPoints, ...custom } = field.config.custom ?? {};
  const lineWidth = numeric(custom.lineWidth) ?? 1;
  const dash = list(lineStyle?.dash ?? [10, 10]).map((it) => numeric(it) ?? 10);
  return {
    colour,
    shape: (["bars", "points", "stepBefore", "stepAfter"] as const).find(
      (it) => it === drawStyle || it === lineInterpolation,
    ),
    width: lineWidth && lineWidth + 0.25,
    dash: lineStyle?.fill === "dash" ? dash : lineStyle?.fill === "dot" ? [2, 4] : undefined,
    fillOpacity: Math.min(1, (numeric(custom.fillOpacity) ?? 0) / 100),
    hasPoints: drawStyle === "points" || showPoints === "always",
  };
}

function axisOf(field: StyledField, position: number): PlotAxis {
  const { min, max, custom = {} } = field.config;
  const { axisPlacement = "auto", stacking, axisSoftMin, axisSoftMax } = custom;
  const isPercent = stacking?.mode === "percent";
  const unit = isPercent ? "percentunit" : field.config.unit;
  const mode = text(custom.thresholdsStyle?.mode) || "off";
  const steps = thresholdsOf(field).map((step, i, all) => ({
    ...step,
    areaTo: mode.includes("area") ? (all[i + 1]?.value ?? Infinity) : undefined,
    dash: mode.includes("dashed") ? [6, 6] : mode.includes("line") ? [] : undefined,
  }));
  return {
    format: (ticks) => formatTicks(ticks, unit, field.zone),
    label: text(custom.axisLabel) || undefined,
    isRight: axisPlacement === "right" || (axisPlacement === "auto" && position > 0),
    isHidden: axisPlacement === "hidden",
    isLogarithmic: custom.scaleDistribution?.type === "log",
    steps: isBinaryUnit(unit) ? "binary" : unit === "s" ? "seconds" : unit?.startsWith("bool") ? "whole" : undefined,
    min: isPercent ? undefined : min,
    max: isPercent ? 1 : max,
    includes: [axisSoftMin ?? [], axisSoftMax ?? [], isPercent || stacking?.mode === "normal" ? 0 : []].flat(),
    thresholds: steps.filter(({ isTransparent }) => mode !== "off" && !isTransparent),
  };
}
