// Dashboard files in the formats that the viewer converts. Their queries read the metric `queue_bytes`.

const BY_QUEUE = { expr: "sum by (queue) (queue_bytes)", legendFormat: "{{queue}}" };
const TABLE = { ...BY_QUEUE, format: "table", instant: true };
const COLOURS = ["#00aa00", "#ffaa00", "#ff0000"];

export const GRAPH = {
  type: "graph",
  title: "Graph",
  targets: [BY_QUEUE],
  stack: true,
  nullPointMode: "null",
  yaxes: [
    { format: "bytes", min: "0", max: null },
    { format: "none", decimals: 1, logBase: 10 },
  ],
  legend: { values: true, alignAsTable: true, avg: true, min: false, current: true, hideZero: true },
  aliasColors: { mail: "#0000ff" },
  seriesOverrides: [{ alias: "/^OLD/i", yaxis: 2, stack: false, transform: "negative-Y" }],
  thresholds: [
    { op: "gt", value: 4000, colorMode: "critical", line: true },
    { op: "lt", value: 100, colorMode: "warning", line: true },
  ],
};

export const SINGLE_STAT = {
  type: "singlestat",
  title: "Single stat",
  targets: [{ expr: 'queue_bytes{queue="mail"}' }],
  format: "bytes",
  decimals: 1,
  valueName: "max",
  thresholds: "1000, 5000",
  colors: COLOURS,
  colorBackground: true,
  valueMaps: [{ op: "=", value: "null", text: "N/A" }],
};

export const OLD_TABLE = {
  type: "table",
  title: "Table",
  targets: [TABLE],
  transform: "table",
  sort: { col: 2, desc: true },
  styles: [
    { pattern: "Time", type: "hidden" },
    {
      pattern: "Value",
      alias: "Size",
      type: "number",
      unit: "bytes",
      thresholds: ["1.5"],
      colors: COLOURS,
      colorMode: "cell",
    },
    {
      pattern: "/^(queue|Value)$/",
      type: "string",
      valueMaps: [{ value: "idle", text: "Unused" }],
      link: true,
      linkUrl: "/d/old?var-q=$__cell&var-n=${__cell_2}",
    },
    { pattern: "/.*/", type: "number", unit: "short", decimals: 2 },
  ],
};

/** As Grafana 4 saved it. */
export const OLD = {
  title: "Old",
  schemaVersion: 14,
  rows: [
    {
      height: "150px",
      panels: [
        SINGLE_STAT,
        { ...SINGLE_STAT, title: "Gauge", valueName: "avg", gauge: { show: true, maxValue: 4096 }, span: 2 },
        {
          ...SINGLE_STAT,
          title: "Ranges",
          mappingType: 2,
          rangeMaps: [{ from: "3000", to: "4000", text: "Busy" }],
          span: 2,
        },
        { ...SINGLE_STAT, title: "Absent", targets: [{ expr: "queue_errors" }], span: 2 },
        {
          type: "text",
          title: "Text",
          mode: "html",
          content: '<div class="a"><b>Mail</b> &amp; jobs</div><script>alert(1)</script>',
          span: 1.5,
        },
        { type: "graph", title: "Tiny", targets: [{ expr: "queue_errors" }], span: 0.5 },
      ],
    },
    {
      panels: [
        { ...GRAPH, span: 6 },
        { ...OLD_TABLE, span: 6 },
        {
          ...OLD_TABLE,
          title: "Aggregations",
          targets: [BY_QUEUE],
          transform: "timeseries_aggregations",
          columns: [{ text: "Avg", value: "avg" }],
          sort: { col: 0 },
        },
        {
          type: "grafana-piechart-panel",
          title: "Pie",
          targets: [BY_QUEUE],
          format: "bytes",
          valueName: "max",
          pieType: "donut",
          legend: { values: true, percentage: true },
        },
        { ...GRAPH, title: "Series", xaxis: { mode: "series", values: ["max"] } },
        {
          type: "heatmap",
          title: "Heatmap",
          targets: [BY_QUEUE],
          dataFormat: "timeseries",
          yBucketSize: 1024,
          xBucketSize: "10m",
        },
        { ...GRAPH, title: "Histogram", xaxis: { mode: "histogram" } },
      ],
    },
  ],
};

export function element(
  title: string,
  type: string,
  target: object,
  spec: object = {},
  transformations: object[] = [],
) {
  const query = { kind: "DataQuery", group: "prometheus", datasource: { name: "${source}" }, spec: target };
  const queries = [{ kind: "PanelQuery", spec: { refId: "A", hidden: false, query } }];
  const data = { kind: "QueryGroup", spec: { queries, transformations, queryOptions: {} } };
  return { kind: "Panel", spec: { title, data, vizConfig: { kind: "VizConfig", group: type, spec } } };
}

const item = (name: string, rest: object = {}) => ({ spec: { element: { kind: "ElementReference", name }, ...rest } });
const flow = (...names: string[]) => ({
  kind: "AutoGridLayout",
  spec: { rowHeightMode: "short", items: names.map((name) => item(name)) },
});
const legend = { displayMode: "table", calcs: ["last", "min"] };
const states = [{ type: "range", options: { from: 1, result: { text: "Filled", color: "green" } } }];
const largest = { kind: "Transformation", group: "reduce", spec: { options: { reducers: ["max"] } } };

/** The `spec` of a resource in schema v2. */
export const V2 = {
  title: "New",
  timeSettings: { from: "now-30m", to: "now", autoRefresh: "1m" },
  variables: [
    { kind: "DatasourceVariable", spec: { name: "source", pluginId: "prometheus" } },
    {
      kind: "QueryVariable",
      spec: {
        name: "queue",
        query: { kind: "DataQuery", group: "prometheus", spec: { query: "label_values(queue_bytes, queue)" } },
        regex: "/mail|jobs/",
        sort: "alphabeticalDesc",
        multi: true,
        includeAll: true,
      },
    },
  ],
  elements: {
    ended: element("Ended", "timeseries", BY_QUEUE, { options: { legend } }),
    zero: element("Zero", "timeseries", BY_QUEUE, { options: { legend }, fieldConfig: { defaults: { noValue: "0" } } }),
    size: element(
      "Size of $queue",
      "stat",
      { expr: 'queue_bytes{queue="$queue"}' },
      { fieldConfig: { defaults: { unit: "bytes" } } },
    ),
    bars: element("Bars", "barchart", BY_QUEUE, {}, [largest]),
    states: element("States", "state-timeline", BY_QUEUE, { fieldConfig: { defaults: { mappings: states } } }),
  },
  layout: {
    kind: "TabsLayout",
    spec: {
      tabs: [
        {
          spec: {
            title: "Legends",
            layout: {
              kind: "GridLayout",
              spec: {
                items: [
                  item("zero", { x: 12, y: 0, width: 12, height: 10 }),
                  item("ended", { x: 0, y: 0, width: 12, height: 10 }),
                ],
              },
            },
          },
        },
        {
          spec: {
            title: "Queues",
            layout: {
              kind: "RowsLayout",
              spec: {
                rows: [
                  { spec: { hideHeader: true, layout: flow("bars", "states") } },
                  { spec: { title: "$queue", repeat: { mode: "variable", value: "queue" }, layout: flow("size") } },
                ],
              },
            },
          },
        },
      ],
    },
  },
};
