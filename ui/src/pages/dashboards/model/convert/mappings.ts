// Converts the value mappings and thresholds from before Grafana 8.

import { type FieldConfig, list, type Mapping, numeric, type Panel, text } from "../schema";

const BY_VALUE = 1;
const BY_RANGE = 2;

interface OldMapping {
  type?: number;
  value?: string;
  from?: string;
  to?: string;
  text?: string;
}

/** A single stat or a column of an old table saves both lists, and uses one. */
export interface OldMappingLists {
  mappingType?: number;
  valueMaps?: OldMapping[];
  rangeMaps?: OldMapping[];
}

function convertMapping({ type, value, from, to, text: label }: OldMapping): Mapping[] {
  const result = { text: text(label) };
  const isNull = type === BY_VALUE ? value === "null" : from === "null" || to === "null";
  if (isNull) return [{ type: "special", options: { match: "null", result } }];
  if (type === BY_VALUE)
    return text(value)
      ? [{ type: "value", options: { [text(numeric(value) ?? value)]: result, [text(value)]: result } }]
      : [];
  const range = { from: numeric(from), to: numeric(to) };
  // The editor saved entries that were never filled in.
  return (range.from ?? range.to) === undefined ? [] : [{ type: "range", options: { ...range, result } }];
}

export function mappingsOf({ mappingType, valueMaps, rangeMaps }: OldMappingLists): Mapping[] {
  const type = numeric(mappingType) ?? (list(valueMaps).length > 0 ? BY_VALUE : BY_RANGE);
  return list(type === BY_VALUE ? valueMaps : rangeMaps).flatMap((it) => convertMapping({ ...it, type }));
}

/** As in Grafana, old mappings of values take precedence over old ranges. */
function currentMappings(mappings: (Mapping | OldMapping)[] | undefined): Mapping[] {
  const isCurrent = (mapping: Mapping | OldMapping): mapping is Mapping => typeof mapping.type === "string";
  const old = (type: number) => list(mappings).flatMap((it) => (it.type === type ? convertMapping(it) : []));
  return [...old(BY_VALUE), ...list(mappings).filter(isCurrent), ...old(BY_RANGE)];
}

export function withCurrentMappings(panel: Panel): Panel {
  if (!panel.fieldConfig) return panel;
  const { defaults, overrides } = panel.fieldConfig;
  const fieldConfig: Panel["fieldConfig"] = {
    defaults: { ...defaults, mappings: currentMappings(defaults?.mappings) },
    overrides: list(overrides).map(({ matcher, properties }) => ({
      matcher,
      properties: list(properties).map(({ id, value }) => ({
        id,
        value: id === "mappings" ? currentMappings(value as Mapping[]) : value,
      })),
    })),
  };
  return { ...panel, fieldConfig };
}

/** The first colour applies below the first level. Returns nothing without levels. */
export function thresholdsOf(levels: unknown[], colours: string[] | undefined): FieldConfig["thresholds"] {
  const values = levels.flatMap((level) => numeric(level) ?? []);
  const steps = list(colours)
    .slice(0, values.length + 1)
    .map((color, i) => ({ value: values[i - 1], color }));
  return steps.length > 1 ? { steps } : undefined;
}
