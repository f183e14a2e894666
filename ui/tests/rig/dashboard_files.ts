// Dashboard files with the features and the mistakes that the bundled ones lack.

import type { DashboardFile, Panel } from "../../src/pages/dashboards/model/schema";

export const MARKUP = '<img src="x" onerror="alert(1)">';

function panel(type: string, title: string, expr: string, rest: Panel = {}): Panel {
  return {
    type,
    title,
    datasource: { uid: "${DS_PROMETHEUS}" },
    targets: [{ expr, legendFormat: "{{room}}" }],
    ...rest,
  };
}

/** Three panels in each line. */
function placed(panels: Panel[]): Panel[] {
  return panels.map((it, i) => ({ ...it, gridPos: { x: 8 * (i % 3), y: Math.floor(i / 3), w: 8, h: 6 } }));
}

const SELECTED = 'temperature{site="$site", room=~"$room"}';
const celsius = { fieldConfig: { defaults: { unit: "celsius", max: 40 } } };

/** As Grafana exports a dashboard for sharing. */
export const ROOMS: DashboardFile = {
  title: "Rooms",
  time: { from: "now-5m", to: "now" },
  __inputs: [
    { name: "DS_PROMETHEUS", type: "datasource", pluginId: "prometheus" },
    { name: "VAR_LIMIT", type: "constant", value: "30" },
  ],
  __elements: { shared: { uid: "shared", model: panel("gauge", "Warmest", `max(${SELECTED})`, celsius) } },
  templating: {
    list: [
      { name: "site", type: "query", query: "query_result(temperature)", regex: '/site="(\\w+)"/', sort: 1 },
      {
        name: "room",
        type: "query",
        query: 'label_values(temperature{site="$site"}, room)',
        multi: true,
        includeAll: true,
      },
      { name: "limit", type: "constant", query: "${VAR_LIMIT}", hide: 2 },
    ],
  },
  panels: placed([
    panel("timeseries", "History", SELECTED, {
      ...celsius,
      options: { legend: { displayMode: "table", calcs: ["max"] } },
    }),
    { libraryPanel: { uid: "shared" } },
    panel("table", "Margins", "", {
      datasource: "-- Mixed --",
      targets: [SELECTED, `$limit - ${SELECTED}`].map((it) => ({
        expr: `sum by (room) (${it})`,
        format: "table",
        instant: true,
      })),
      transformations: [
        { id: "joinByField", options: { byField: "room" } },
        {
          id: "organize",
          options: { excludeByName: { Time: true }, renameByName: { "Value #A": "Now", "Value #B": "Margin" } },
        },
      ],
      options: { sortBy: [{ displayName: "Now" }] },
      fieldConfig: {
        overrides: [
          {
            matcher: { id: "byName", options: "room" },
            properties: [{ id: "links", value: [{ url: "/d/rooms?var-room=${__data.fields.room}" }] }],
          },
        ],
      },
    }),
    panel("stat", "In $room", SELECTED, { ...celsius, repeat: "room", options: { colorMode: "background" } }),
    { type: "row", title: "More", collapsed: true, panels: [panel("bargauge", "Bars", SELECTED, celsius)] },
  ]),
};

export const FAULTY: DashboardFile = {
  title: MARKUP,
  links: [{ title: "Script link", url: "javascript:alert(1)" }],
  panels: placed([
    panel("nodeGraph", "Nodes", "vector(1)"),
    panel("stat", "Logs", "vector(1)", { datasource: { type: "loki" } }),
    panel("stat", "Trend", "vector(1)", { transformations: [{ id: "regression" }] }),
    panel("stat", "Pattern", "vector(1)", {
      fieldConfig: {
        overrides: [{ matcher: { id: "byRegexp", options: "(" }, properties: [{ id: "unit", value: "s" }] }],
      },
    }),
    panel("stat", "Syntax", "sum("),
    panel("stat", "Quantile", "quantile(2, vector(1))"),
    panel("text", "Notes", "", {
      options: {
        content: [
          "# Runbook",
          `- ${MARKUP}<span class="x">Call</span> &lt;me&gt;`,
          "- [script](javascript:alert) **bold** ![image](https://example.org/a.png)",
        ].join("\n"),
      },
    }),
    panel("stat", MARKUP, "vector(7)"),
  ]),
};

export const LONG: DashboardFile = {
  title: "Long",
  panels: placed(Array.from({ length: 60 }, (_, i) => panel("stat", `Number ${i}`, `vector(${i})`))),
};
