// Applies a panel's defaults and overrides to its fields, and gives each value its text and colour.

import type { Zone } from "../../../text/time";
import { resolveColour, schemeColour } from "./colours";
import { displayName, type Field, type Frame, type Value } from "./frames";
import { type Bindings, interpolate, withValues } from "./interpolation";
import { matchesField } from "./matchers";
import { reduce } from "./reducers";
import {
  type FieldConfig,
  list,
  type Mapping,
  type MappingResult,
  numeric,
  type Override,
  own,
  type Panel,
  type PanelOptions,
  parsePattern,
  text,
} from "./schema";
import { formatUnit } from "./units";

export interface StyledField extends Field {
  title: string;
  config: FieldConfig;
  /** The scale of gauges, percentage thresholds and continuous colours. */
  min: number;
  max: number;
  paletteColour: string;
  zone: Zone;
}

export interface StyledFrame extends Frame {
  fields: StyledField[];
}

export interface Appearance {
  palette: string[];
  zone: Zone;
}

export interface Displayed {
  text: string;
  colour: string;
  /** The position between the field's minimum and maximum, from 0 to 1. */
  share: number;
}

const DEFAULT_THRESHOLDS = { steps: [{ color: "green" }, { value: 80, color: "red" }] };

const PALETTE_PANELS = ["timeseries", "piechart", "barchart"];

/** The properties of an override that leave a panel's numbers as they are. */
const LOOKS = /^(color|links|actions|thresholds|description|filterable|custom\.(?!transform|stacking).*)$/;

export function styleFrames(
  frames: Frame[],
  panel: Panel,
  bindings: Bindings,
  { palette, zone }: Appearance,
): StyledFrame[] {
  const overall = extent(frames.flatMap(({ fields }) => fields));
  let position = 0;
  const style = (field: Field, frame: Frame): StyledField => {
    const { config, title } = configure(field, frame, panel, bindings);
    const [lowest, highest] = config.fieldMinMax ? extent([field]) : overall;
    const max = config.max ?? own({ percent: 100, percentunit: 1 }, text(config.unit)) ?? highest;
    const paletteColour = palette[(field.type === "number" ? position++ : 0) % palette.length]!;
    return { ...field, title, config, min: config.min ?? lowest, max, paletteColour, zone };
  };
  return frames.map((frame) => ({ ...frame, fields: frame.fields.map((field) => style(field, frame)) }));
}

/** Includes zero, so that the length of a bar is proportional to its value. */
function extent(fields: Field[]): [number, number] {
  const values = [
    0,
    ...fields.flatMap(({ type, values }) => (type === "number" ? values.filter(Number.isFinite) : [])),
  ];
  return [Number(reduce("min", values)), Number(reduce("max", values))];
}

/** The variables that display names and links can use. */
export function withField(bindings: Bindings, { labels = {} }: Field, name: string): Bindings {
  const ofLabels = Object.entries(labels).map(([label, value]) => [`__field.labels.${label}`, value] as const);
  const ofName = ["__field.name", "__field.displayName", "__series.name"].map((it) => [it, name] as const);
  return withValues(bindings, [...ofLabels, ...ofName]);
}

function configure(field: Field, frame: Frame, { type, fieldConfig }: Panel, bindings: Bindings) {
  const config: FieldConfig = {
    color: { mode: PALETTE_PANELS.includes(text(type)) ? "palette-classic" : "thresholds" },
    thresholds: DEFAULT_THRESHOLDS,
    ...fieldConfig?.defaults,
    // The default unit must not turn a label such as `200` into `200 B`.
    ...(field.type === "string" && { unit: undefined }),
    ...(field.type === "time" && { unit: "dateTimeAsIso", mappings: [] }),
    ...field.config,
  };
  const name = displayName(field, frame);
  const title = () => (config.displayName && interpolate(config.displayName, withField(bindings, field, name))) || name;
  for (const override of list(fieldConfig?.overrides)) {
    if (!applies(override, field, frame, title(), bindings)) continue;
    for (const { id, value } of list(override.properties)) {
      const [key = "", style, part] = text(id).split(".");
      if (key !== "custom" || !style) Object.defineProperty(config, key, { value, enumerable: true, writable: true });
      else config.custom = { ...config.custom, [style]: part ? { [part]: value } : value };
    }
  }
  const numbers = { min: numeric(config.min), max: numeric(config.max), decimals: numeric(config.decimals) };
  return { config: { ...config, ...numbers }, title: title() };
}

function applies({ matcher, properties }: Override, field: Field, frame: Frame, title: string, bindings: Bindings) {
  try {
    return matchesField(matcher ?? {}, field, frame, title, bindings);
  } catch (error) {
    // An unknown or invalid matcher matters only if the override could change a number.
    if (list(properties).every(({ id }) => LOOKS.test(text(id)))) return false;
    throw error;
  }
}

function applyMapping(mapping: Mapping, value: Value): MappingResult | undefined {
  switch (mapping.type) {
    case "value":
      return value === null ? undefined : own(mapping.options, String(value));
    case "range": {
      const { from = -Infinity, to = Infinity, result } = mapping.options;
      const number = typeof value === "number" ? value : parseFloat(value ?? "");
      return from <= number && number <= to ? result : undefined;
    }
    case "regex": {
      const { pattern, result } = mapping.options;
      if (typeof value !== "string" || !parsePattern(pattern).test(value)) return undefined;
      return { ...result, text: result.text && value.replace(parsePattern(pattern), result.text) };
    }
    case "special": {
      const values = {
        null: [null],
        nan: [NaN],
        "null+nan": [null, NaN],
        empty: [""],
        true: ["true"],
        false: ["false"],
      };
      return own<Value[]>(values, mapping.options.match)?.includes(value) ? mapping.options.result : undefined;
    }
  }
}

export function mapValue({ mappings }: FieldConfig, value: Value): MappingResult | undefined {
  return list(mappings)
    .map((mapping) => applyMapping(mapping, value))
    .find(Boolean);
}

/** Absolute and ascending. The first threshold is the base, whatever value the file gives it. */
export function thresholdsOf({ config: { thresholds }, min, max }: StyledField) {
  const absolute = (value: number) => (thresholds?.mode === "percentage" ? min + (value / 100) * (max - min) : value);
  return list(thresholds?.steps)
    .map(({ value, color }, i) => ({
      value: i === 0 || value === undefined ? -Infinity : absolute(Number(value)),
      colour: resolveColour(color),
      isTransparent: color === "transparent",
    }))
    .sort((a, b) => a.value - b.value || 0);
}

export function shareOf({ min, max }: StyledField, value: number): number {
  return Math.min(1, Math.max(0, (value - min) / (max - min) || 0));
}

export function usesPalette({ config }: StyledField): boolean {
  return !/^(fixed|shades|thresholds|continuous)/.test(config.color?.mode ?? "");
}

export function colourOf(field: StyledField, value: number): string {
  if (usesPalette(field)) return field.paletteColour;
  const { mode = "", fixedColor } = field.config.color ?? {};
  if (mode === "fixed" || mode === "shades") return resolveColour(fixedColor);
  if (mode.startsWith("continuous")) return schemeColour(mode, shareOf(field, value));
  const steps = thresholdsOf(field);
  return (steps.findLast((step) => step.value <= value) ?? steps[0])?.colour ?? resolveColour("text");
}

export function display(field: StyledField, value: Value): Displayed {
  const { config, zone } = field;
  const number = value === null || value === "" ? NaN : Number(value);
  const isNumber = typeof value === "number" || (config.unit && config.unit !== "string" && !Number.isNaN(number));
  const mapped = mapValue(config, value);
  return {
    text: text(mapped?.text) || (isNumber ? formatUnit(number, config, zone) : text(value ?? config.noValue)),
    colour: mapped?.color ? resolveColour(mapped.color) : colourOf(field, number),
    share: shareOf(field, number),
  };
}

/** One value of a stat, gauge or bar gauge. */
export interface Reading extends Displayed {
  title: string;
  value: Value;
  field: StyledField;
  /** The times of the field's values, if the reading summarizes a series. */
  times?: Value[];
}

export function readingsOf(frames: StyledFrame[], options: PanelOptions["reduceOptions"] = {}): Reading[] {
  const { calcs, fields: pattern, values: isEachRow, limit = 25 } = options;
  const readings = frames.flatMap(({ fields }) => {
    const chosen = fields.filter(({ type, title }) =>
      pattern ? title === pattern || parsePattern(pattern).test(title) : type === "number",
    );
    const times = fields.find(({ type }) => type === "time")?.values;
    return chosen.flatMap((field) => {
      if (!isEachRow)
        return { field, title: field.title, value: reduce(calcs?.[0] ?? "lastNotNull", field.values), times };
      return field.values.slice(0, limit).map((value, row) => {
        const names = fields.filter((it) => it.type === "string" && it !== field).map((it) => it.values[row]);
        if (names.length === 0 || chosen.length > 1) names.push(field.title);
        return { field, title: names.join(" "), value, times: undefined as typeof times };
      });
    });
  });
  return readings.slice(0, isEachRow ? limit : undefined).map((it) => {
    const displayed = display(it.field, it.value);
    return { ...it, ...displayed, text: displayed.text || "No data" };
  });
}
