// Converts the old panel "singlestat", and the options that stats and gauges had in Grafana 6.

import { findReducer } from "../reducers";
import {
  type FieldConfig,
  list,
  type Mapping,
  numeric,
  type Override,
  type Panel,
  type PanelOptions,
  text,
} from "../schema";
import { mappingsOf, type OldMappingLists, thresholdsOf } from "./mappings";
import { fixedColour, overrideFor } from "./overrides";

export interface SingleStat extends Panel, OldMappingLists {
  valueName?: string;
  tableColumn?: string;
  format?: string;
  decimals?: number;
  prefix?: string;
  postfix?: string;
  nullText?: string;
  /** Two numbers with a comma between them. */
  thresholds?: string;
  colors?: string[];
  colorValue?: boolean;
  colorBackground?: boolean;
  sparkline?: { show?: boolean; lineColor?: string };
  gauge?: { show?: boolean; minValue?: number; maxValue?: number; thresholdMarkers?: boolean };
}

export function convertSingleStat(stat: SingleStat): Panel {
  const { valueName = "avg", tableColumn, sparkline, gauge, colorValue, colorBackground } = stat;
  const thresholds = thresholdsOf(text(stat.thresholds).split(","), stat.colors);
  const isColoured = thresholds && (colorValue || colorBackground || gauge?.show);
  const defaults: FieldConfig = {
    unit: unitOf(stat),
    decimals: numeric(stat.decimals),
    noValue: text(stat.nullText) || undefined,
    mappings: mappingsOf(stat),
    thresholds,
    color: isColoured ? { mode: "thresholds" } : fixedColour(sparkline?.lineColor ?? "blue"),
    ...(gauge?.show && { min: numeric(gauge.minValue) ?? 0, max: numeric(gauge.maxValue) ?? 100 }),
  };
  const isTable = list(stat.targets).some(({ format }) => format === "table");
  const isTime = valueName === "last_time";
  const calculation = isTime || valueName === "name" ? "lastNotNull" : findReducer(valueName) ? valueName : "mean";
  const options: PanelOptions = {
    reduceOptions: { calcs: [calculation], fields: isTime ? "Time" : isTable ? text(tableColumn) : "" },
    colorMode: !isColoured ? "none" : colorBackground ? "background" : "value",
    graphMode: sparkline?.show ? "area" : "none",
    textMode: valueName === "name" ? "name" : "auto",
    showThresholdMarkers: gauge?.thresholdMarkers,
  };
  const overrides = isTime && /^dateTime/.test(text(stat.format)) ? [overrideFor("Time", { unit: stat.format })] : [];
  return { ...stat, type: gauge?.show ? "gauge" : "stat", fieldConfig: { defaults, overrides }, options };
}

/** A number without a unit keeps the text after or before it. */
function unitOf({ format, prefix, postfix }: SingleStat): string {
  if (text(format) && format !== "none") return text(format);
  if (text(postfix).trim()) return `suffix:${text(postfix).trim()}`;
  return text(prefix).trim() ? `prefix:${prefix}` : "none";
}

type Steps = NonNullable<FieldConfig["thresholds"]>["steps"];

interface OldOptions extends PanelOptions {
  fieldOptions?: PanelOptions["reduceOptions"] & {
    defaults?: Omit<FieldConfig, "thresholds"> & { title?: string; thresholds?: Steps | FieldConfig["thresholds"] };
    overrides?: Override[];
    thresholds?: Steps;
    mappings?: Mapping[];
  };
  /** These are from before Grafana 6.2. */
  valueOptions?: { unit?: string; decimals?: number; stat?: string };
  valueMappings?: Mapping[];
  thresholds?: Steps;
  minValue?: number;
  maxValue?: number;
}

export function convertFieldOptions(panel: Panel): Panel {
  const options: OldOptions = panel.options ?? {};
  const { valueOptions, minValue: min, maxValue: max } = options;
  // Later versions of Grafana can leave the old options in the file.
  if (options.reduceOptions || !(options.fieldOptions ?? valueOptions)) return panel;
  const { stat = "mean", unit, decimals } = valueOptions ?? {};
  const fieldOptions = options.fieldOptions ?? { calcs: [stat], defaults: { unit, decimals, min, max } };
  const { title, thresholds = fieldOptions.thresholds ?? options.thresholds, ...saved } = fieldOptions.defaults ?? {};
  const steps = Array.isArray(thresholds) && {
    steps: list(thresholds).sort((a, b) => (a.value ?? -Infinity) - (b.value ?? -Infinity)),
  };
  const defaults: FieldConfig = {
    mappings: fieldOptions.mappings ?? options.valueMappings,
    displayName: text(title).replace(/\$__(series|field)_name/g, "$${__$1.name}") || undefined,
    ...panel.fieldConfig?.defaults,
    ...saved,
    ...(thresholds && { thresholds: steps || (thresholds as FieldConfig["thresholds"]) }),
  };
  const overrides = [...list(panel.fieldConfig?.overrides), ...list(fieldOptions.overrides)];
  const { calcs = ["mean"], values, limit } = fieldOptions;
  return {
    ...panel,
    fieldConfig: { defaults, overrides },
    options: { ...options, reduceOptions: { calcs, values, limit } },
  };
}
