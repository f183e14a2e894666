// Converts the table from before Grafana 7. Its column styles become overrides, and its mode a transformation.

import {
  type FieldConfig,
  list,
  numeric,
  type Override,
  own,
  type Panel,
  text,
  type Transformation,
  Unsupported,
} from "../schema";
import { mappingsOf, type OldMappingLists, thresholdsOf } from "./mappings";
import { overrideFor } from "./overrides";
import { findReducer } from "../reducers";

interface ColumnStyle extends OldMappingLists {
  pattern?: string;
  alias?: string;
  type?: string;
  unit?: string;
  decimals?: number;
  thresholds?: (string | number)[];
  colors?: string[];
  colorMode?: string;
  link?: boolean;
  linkUrl?: string;
}

export interface OldTable extends Panel {
  transform?: string;
  columns?: { text?: string; value?: string }[];
  styles?: ColumnStyle[];
  sort?: { col?: number; desc?: boolean };
}

const ALL_COLUMNS = "/.*/";

const TRANSFORMATIONS = { table: "merge", timeseries_to_rows: "seriesToRows", timeseries_to_columns: "joinByField" };

export function convertTable(table: OldTable): Panel {
  const styles = list(table.styles).filter(({ pattern }) => text(pattern));
  const general = styles.find(({ pattern }) => pattern === ALL_COLUMNS);
  // The first matching style applied, whereas the last override does.
  const specific = styles.filter(({ pattern }) => pattern !== ALL_COLUMNS).reverse();
  const position = numeric(table.sort?.col);
  return {
    ...table,
    type: "table",
    transformations: [...list(table.transformations), ...transformationsOf(table)],
    fieldConfig: { defaults: general && configOf(general), overrides: specific.map(columnOverride) },
    options: { sortBy: position === undefined ? [] : [{ position, desc: table.sort?.desc }] },
  };
}

function transformationsOf({ transform, columns }: OldTable): Transformation[] {
  if (!transform) return [];
  if (transform === "timeseries_aggregations") {
    const reducers = list(columns).map(({ value }) => text(value));
    // The styles refer to the old titles.
    const titles = list(columns).map((it) => [findReducer(text(it.value))?.title, it.text]);
    return [
      { id: "reduce", options: { reducers: reducers.length > 0 ? reducers : ["avg"] } },
      { id: "organize", options: { renameByName: Object.fromEntries([["Field", "Metric"], ...titles]) } },
    ];
  }
  const id = own(TRANSFORMATIONS, transform);
  if (!id) throw new Unsupported(`A table with the mode "${transform}"`);
  return [{ id }];
}

function configOf(style: ColumnStyle): FieldConfig {
  const { type, unit, decimals, colorMode, link, linkUrl } = style;
  const thresholds = thresholdsOf(list(style.thresholds), style.colors);
  const cellType = !colorMode || !thresholds ? "auto" : colorMode === "value" ? "color-text" : "color-background";
  const url = text(linkUrl).replace(/\$\{?__cell(?:_(\d+))?(:\w+)?\}?/g, (_, column, format = "") =>
    column ? `\${__data.fields.${column}${format}}` : `\${__value.raw${format}}`,
  );
  return {
    unit: type === "date" ? "dateTimeAsIso" : type === "string" ? "string" : unit,
    decimals: numeric(decimals),
    mappings: type === "string" ? mappingsOf(style) : [],
    thresholds,
    links: link ? [{ url }] : [],
    custom: { hidden: type === "hidden", cellOptions: { type: cellType } },
  };
}

function columnOverride(style: ColumnStyle): Override {
  // An alias could refer to the groups of the pattern, which a display name cannot.
  const displayName = /\$\d/.test(text(style.alias)) ? undefined : style.alias;
  const config = configOf(style);
  // A time has no unit of its own in an old table.
  if (style.pattern === "Time") config.unit = "dateTimeAsIso";
  return overrideFor(text(style.pattern), { ...config, displayName });
}
