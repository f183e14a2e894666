// Converts the panels and variables of schema v2. Its versions differ mainly in where they name a plugin.

import {
  type DataSource,
  HIDDEN,
  list,
  own,
  type Panel,
  type Target,
  text,
  type Transformation,
  type Variable,
} from "../schema";

/** Schema v2 wraps every object in this. */
export interface Kind<Spec> {
  kind?: string;
  /** The plugin. In v2alpha1, `kind` names it. */
  group?: string;
  datasource?: { name?: string };
  spec?: Spec;
}

interface QueryV2 {
  refId?: string;
  hidden?: boolean;
  datasource?: DataSource;
  query?: Kind<Target>;
}

export interface PanelV2 extends Pick<Panel, "id" | "title" | "description" | "links" | "libraryPanel"> {
  vizConfig?: Kind<Pick<Panel, "options" | "fieldConfig">>;
  data?: Kind<{
    queries?: Kind<QueryV2>[];
    transformations?: Kind<Partial<Transformation>>[];
    queryOptions?: Pick<Panel, "interval" | "maxDataPoints" | "timeFrom" | "timeShift" | "hideTimeOverride">;
  }>;
}

export interface VariableV2 extends Omit<Variable, "hide" | "sort" | "query" | "current"> {
  hide?: string;
  sort?: string;
  query?: string | Kind<{ query?: string; __legacyStringValue?: string }>;
  current?: Variable["current"] | string;
  pluginId?: string;
  enabledValue?: string;
  disabledValue?: string;
}

const VARIABLE_TYPES = {
  QueryVariable: "query",
  TextVariable: "textbox",
  ConstantVariable: "constant",
  DatasourceVariable: "datasource",
  IntervalVariable: "interval",
  CustomVariable: "custom",
  GroupByVariable: "groupby",
  AdhocVariable: "adhoc",
  SwitchVariable: "switch",
};

/** In the order of the classic model's numbers, which start at 1. */
const SORT_ORDERS = ["alphabetical", "numerical", "alphabeticalCaseInsensitive", "natural"].flatMap((it) => [
  `${it}Asc`,
  `${it}Desc`,
]);

function pluginOf({ kind, group }: Kind<unknown> = {}): string {
  return text(group) || (["DataQuery", "VizConfig", "Transformation"].includes(text(kind)) ? "" : text(kind));
}

function sourceOf(query: Kind<unknown> | undefined, saved: DataSource | undefined): DataSource {
  return saved ?? { type: pluginOf(query), uid: query?.datasource?.name };
}

export function convertElement({ spec = {} }: Kind<PanelV2>): Panel {
  const { id, title, description, links, libraryPanel, vizConfig, data } = spec;
  const { queries, transformations, queryOptions } = data?.spec ?? {};
  const targets = list(queries).map(({ spec: { refId, hidden, datasource, query } = {} }): Target => ({
    ...query?.spec,
    refId,
    hide: hidden,
    datasource: sourceOf(query, datasource),
  }));
  return {
    ...queryOptions,
    id,
    title,
    description,
    links,
    libraryPanel,
    type: pluginOf(vizConfig),
    options: vizConfig?.spec?.options,
    fieldConfig: vizConfig?.spec?.fieldConfig,
    targets,
    transformations: list(transformations).map((it) => ({ ...it.spec, id: it.spec?.id || pluginOf(it) })),
  };
}

export function convertVariable({ kind, group, datasource, spec }: Kind<VariableV2>): Variable[] {
  if (typeof spec?.name !== "string") return [];
  const { hide, sort, query, current, pluginId, enabledValue = "true", disabledValue = "false", ...rest } = spec;
  const request = typeof query === "object" ? query : undefined;
  const switchOptions = [
    { text: "On", value: enabledValue },
    { text: "Off", value: disabledValue },
  ];
  return [
    {
      ...rest,
      type: own(VARIABLE_TYPES, text(kind)) ?? text(kind),
      hide: hide === "hideVariable" ? HIDDEN : 0,
      sort: SORT_ORDERS.indexOf(text(sort)) + 1,
      query: text(pluginId ?? request?.spec?.query ?? request?.spec?.__legacyStringValue ?? query),
      // An ad hoc variable has no query, and names its data source itself.
      datasource: sourceOf(request ?? { group, datasource }, spec.datasource),
      current: typeof current === "string" ? { value: current } : current,
      ...(kind === "SwitchVariable" && { options: switchOptions }),
    },
  ];
}
