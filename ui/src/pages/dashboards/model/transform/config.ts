// The transformations that take the settings of a field, such as its maximum, from query results.

import { displayName, type Field, type Frame, rowNumbers, type Value } from "../frames";
import { matchesField } from "../matchers";
import { reduce } from "../reducers";
import { type FieldConfig, list, type Matcher, numeric, own, text, Unsupported } from "../schema";

interface FieldMapping {
  fieldName?: string;
  handlerKey?: string;
  reducerId?: string;
  handlerArguments?: { threshold?: { color?: string } };
}

type Handler = (value: Value, config: FieldConfig, mapping: FieldMapping) => FieldConfig;

const HANDLERS: Record<string, Handler> = {
  min: (value) => ({ min: numeric(value) }),
  max: (value) => ({ max: numeric(value) }),
  decimals: (value) => ({ decimals: numeric(value) }),
  unit: (value) => ({ unit: text(value) }),
  displayName: (value) => ({ displayName: text(value) }),
  color: (value) => ({ color: { mode: "fixed", fixedColor: text(value) } }),
  threshold1: (value, { thresholds }, { handlerArguments }) => {
    const step = { value: numeric(value), color: handlerArguments?.threshold?.color ?? "red" };
    return { thresholds: { steps: [...(thresholds?.steps ?? [{ color: "green" }]), step] } };
  },
};

/** A field without a mapping is used for the setting that has its name. */
function mappingOf(field: Field, frame: Frame, mappings: FieldMapping[] | undefined): FieldMapping {
  const name = displayName(field, frame);
  const mapping = list(mappings).find(({ fieldName }) => fieldName === name);
  const implied = Object.keys(HANDLERS).find((key) => key.toLowerCase() === name.toLowerCase());
  return { ...mapping, handlerKey: mapping?.handlerKey ?? implied };
}

function configOf(
  frame: Frame,
  mappings: FieldMapping[] | undefined,
  valueOf: (field: Field, mapping: FieldMapping) => Value,
) {
  return frame.fields.reduce((config: FieldConfig, field) => {
    const mapping = mappingOf(field, frame, mappings);
    const { handlerKey: key } = mapping;
    if (!key || ["__ignore", "field.name", "field.value", "field.label"].includes(key)) return config;
    const handler = own(HANDLERS, key);
    if (!handler) throw new Unsupported(`The setting "${key}" from a query result`);
    const value = valueOf(field, mapping);
    return value === null ? config : { ...config, ...handler(value, config, mapping) };
  }, {});
}

export function configFromData(
  frames: Frame[],
  options: { configRefId?: string; mappings?: FieldMapping[]; applyTo?: Matcher },
): Frame[] {
  const { configRefId = "config", mappings, applyTo = { id: "numeric" } } = options;
  const source = frames.find(({ refId }) => refId === configRefId);
  if (!source) return frames;
  const config = configOf(source, mappings, ({ values }, { reducerId = "lastNotNull" }) => reduce(reducerId, values));
  const configured = (field: Field, frame: Frame) =>
    matchesField(applyTo, field, frame) ? { ...field, config: { ...field.config, ...config } } : field;
  return frames
    .filter((frame) => frame !== source || frames.length === 1)
    .map((frame) => ({ ...frame, fields: frame.fields.map((field) => configured(field, frame)) }));
}

/** Each row becomes a field. By default, its first text is the name and its first number the value. */
export function rowsToFields(frames: Frame[], { mappings }: { mappings?: FieldMapping[] }): Frame[] {
  return frames.map((frame) => {
    const keyOf = (field: Field) => mappingOf(field, frame, mappings).handlerKey;
    const find = (key: string, type: Field["type"]) =>
      frame.fields.find((it) => keyOf(it) === key) ?? frame.fields.find((it) => it.type === type && !keyOf(it));
    const names = find("field.name", "string");
    const numbers = find("field.value", "number");
    if (!names || !numbers) return frame;
    const fields = rowNumbers(frame).map((row): Field => ({
      name: text(names.values[row]),
      type: numbers.type,
      values: [numbers.values[row] ?? null],
      config: configOf(frame, mappings, ({ values }) => values[row] ?? null),
    }));
    return { ...frame, fields };
  });
}
