// The parts of Grafana's classic JSON model that the viewer reads. A file may omit any property.

export type DataSource = string | { type?: string; uid?: string };

export interface Link {
  type?: string;
  title?: string;
  url?: string;
  tags?: string[];
  keepTime?: boolean;
  includeVars?: boolean;
}

export interface Target {
  refId?: string;
  datasource?: DataSource;
  expr?: string;
  legendFormat?: string;
  format?: string;
  instant?: boolean;
  range?: boolean;
  hide?: boolean;
  interval?: string;
  intervalFactor?: number;
  /** Only for the data source `-- Dashboard --`: the panel whose result is reused. */
  panelId?: number;
  withTransforms?: boolean;
}

export interface MappingResult {
  text?: string;
  color?: string;
}

export type Mapping =
  | { type: "value"; options: Record<string, MappingResult> }
  | { type: "range"; options: { from?: number; to?: number; result: MappingResult } }
  | { type: "regex"; options: { pattern: string; result: MappingResult } }
  | { type: "special"; options: { match: string; result: MappingResult } };

export interface FieldStyle {
  drawStyle?: string;
  lineInterpolation?: string;
  lineWidth?: number;
  lineStyle?: { fill?: string; dash?: number[] };
  fillOpacity?: number;
  showPoints?: string;
  spanNulls?: boolean | number;
  insertNulls?: boolean | number;
  stacking?: { mode?: string; group?: string };
  transform?: string;
  thresholdsStyle?: { mode?: string };
  axisPlacement?: string;
  axisLabel?: string;
  axisSoftMin?: number;
  axisSoftMax?: number;
  scaleDistribution?: { type?: string };
  hideFrom?: { legend?: boolean; tooltip?: boolean; viz?: boolean };
  hidden?: boolean;
  width?: number;
  align?: string;
  cellOptions?: { type?: string };
  displayMode?: string;
}

export interface FieldConfig {
  displayName?: string;
  unit?: string;
  decimals?: number;
  min?: number;
  max?: number;
  fieldMinMax?: boolean;
  noValue?: string;
  nullValueMode?: string;
  color?: { mode?: string; fixedColor?: string; seriesBy?: string };
  thresholds?: { mode?: string; steps?: { value?: number; color?: string }[] };
  mappings?: Mapping[];
  links?: Link[];
  custom?: FieldStyle;
}

export interface Matcher {
  id?: string;
  options?:
    | string
    | { mode?: string; names?: string[]; pattern?: string; reducer?: string; op?: string; value?: number | string };
}

export interface Override {
  matcher?: Matcher;
  properties?: { id: string; value?: unknown }[];
}

export interface Transformation {
  id: string;
  disabled?: boolean;
  /** Grafana can also transform annotations, which the viewer does not show. */
  topic?: string;
  /** Limits the transformation to some frames. */
  filter?: Matcher;
  options?: object;
}

export interface BucketOptions {
  mode?: string;
  value?: string | number;
  scale?: { type?: string; log?: number };
}

export interface PanelOptions {
  legend?: {
    showLegend?: boolean;
    displayMode?: string;
    placement?: string;
    calcs?: string[];
    sortBy?: string;
    sortDesc?: boolean;
    /** Only for pie charts. */
    values?: string[];
  };
  tooltip?: { mode?: string; sort?: string };
  reduceOptions?: { calcs?: string[]; fields?: string; values?: boolean; limit?: number };
  colorMode?: string;
  graphMode?: string;
  textMode?: string;
  orientation?: string;
  showThresholdMarkers?: boolean;
  /** Old tables name a column by its position. */
  sortBy?: { displayName?: string; position?: number; desc?: boolean }[];
  footer?: { show?: boolean };
  calculate?: boolean;
  calculation?: { xBuckets?: BucketOptions; yBuckets?: BucketOptions };
  pieType?: string;
  displayLabels?: string[];
  sort?: string;
  stacking?: string;
  xField?: string;
  yAxis?: { unit?: string };
  cellValues?: { unit?: string };
  content?: string;
  mode?: string;
}

export interface GridPosition {
  x: number;
  y: number;
  w: number;
  h: number;
}

export interface Panel {
  id?: number;
  type?: string;
  title?: string;
  description?: string;
  gridPos?: Partial<GridPosition>;
  datasource?: DataSource;
  targets?: Target[];
  transformations?: Transformation[];
  fieldConfig?: { defaults?: FieldConfig; overrides?: Override[] };
  options?: PanelOptions;
  links?: Link[];
  interval?: string;
  maxDataPoints?: number;
  timeFrom?: string;
  timeShift?: string;
  hideTimeOverride?: boolean;
  repeat?: string;
  repeatDirection?: string;
  maxPerRow?: number;
  /** Marks a copy of a repeated panel, which old versions of Grafana saved. */
  repeatPanelId?: number;
  libraryPanel?: { uid?: string; name?: string };
  /** Only for rows. */
  collapsed?: boolean;
  panels?: Panel[];
  hideHeader?: boolean;
  /** The variables by which the rows and tabs around this row repeat. */
  outerRepeats?: string[];
  /** Set on loading: the reason why the panel cannot be drawn. */
  obstacle?: Error;
}

/** The value of `hide` for a variable without a control. */
export const HIDDEN = 2;

export interface AdHocFilter {
  key?: string;
  operator?: string;
  value?: string;
  values?: string[];
  origin?: string;
}

export interface Variable {
  name: string;
  type?: string;
  label?: string;
  hide?: number;
  datasource?: DataSource;
  query?: string | { query?: string };
  regex?: string;
  sort?: number;
  multi?: boolean;
  includeAll?: boolean;
  allValue?: string;
  current?: { value?: string | string[] };
  auto?: boolean;
  auto_count?: number;
  auto_min?: string;
  filters?: AdHocFilter[];
  baseFilters?: AdHocFilter[];
  options?: { text?: string; value?: string }[];
  staticOptions?: { text?: string; value?: string }[];
  staticOptionsOrder?: string;
  valuesFormat?: string;
}

/** The layout before Grafana 5. Panels are sized in twelfths of the width, and in pixels. */
export interface LegacyRow {
  title?: string;
  showTitle?: boolean;
  collapse?: boolean;
  height?: string | number;
  repeat?: string;
  /** Marks a copy of a repeated row. */
  repeatRowId?: number;
  panels?: (Panel & { span?: number; height?: string | number })[];
}

export interface DashboardFile {
  title?: string;
  schemaVersion?: number;
  time?: { from?: string; to?: string };
  refresh?: string | boolean;
  links?: Link[];
  panels?: Panel[];
  rows?: LegacyRow[];
  templating?: { list?: Variable[] };
  __inputs?: { name?: string; type?: string; pluginId?: string; value?: string }[];
  __elements?: Record<string, { uid?: string; model?: Panel }>;
}

/** Thrown for a feature without which a panel could show wrong values. The panel shows the message instead. */
export class Unsupported extends Error {
  constructor(feature: string) {
    super(`${feature} is not supported.`);
  }
}

export function requireMode(transformation: string, mode: string, ...supported: string[]): void {
  if (!supported.includes(mode)) throw new Unsupported(`The mode "${mode}" of the transformation "${transformation}"`);
}

/** The elements of a list in a file; none if the file has another type there. */
export function list<T>(value: T[] | undefined): T[] {
  return Array.isArray(value) ? value.filter((element) => element != null) : [];
}

/** A text in a file; empty if the file has another type there. */
export function text(value: unknown): string {
  return typeof value === "string" || typeof value === "number" ? String(value) : "";
}

/** A number in a file, which old versions saved as text. Returns nothing for any other value. */
export function numeric(value: unknown): number | undefined {
  const number = text(value).trim() === "" ? NaN : Number(value);
  return Number.isFinite(number) ? number : undefined;
}

/** Looks up a name from a file or a label, which may be `constructor`. */
export function own<T>(record: Record<string, T> | undefined, name: string): T | undefined {
  return record && Object.hasOwn(record, name) ? record[name] : undefined;
}

/** Grafana reads `/…/flags` as a regular expression, and anchors any other text. */
export function parsePattern(pattern: string): RegExp {
  const [, source, flags] = /^\/(.*)\/([gimsy]*)$/s.exec(pattern) ?? [];
  return source === undefined ? new RegExp(`^${pattern}$`) : new RegExp(source, flags);
}
