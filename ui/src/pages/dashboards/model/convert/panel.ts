// Converts a panel of any version of Grafana into the current model, and decides whether the viewer can draw it.

import { numeric, own, type Panel, text, Unsupported } from "../schema";
import { convertGraph } from "./graph";
import { withCurrentMappings } from "./mappings";
import { convertBarChart, convertHeatmap, convertPieChart, convertText } from "./others";
import { convertFieldOptions, convertSingleStat } from "./single_stat";
import { convertTable } from "./table";

export const DRAWN_TYPES = [
  "timeseries",
  "stat",
  "gauge",
  "bargauge",
  "table",
  "heatmap",
  "piechart",
  "barchart",
  "state-timeline",
  "status-history",
] as const;

export type DrawnType = (typeof DRAWN_TYPES)[number];

/** Grafana 7 has introduced the current table under the name of the old one. */
const CURRENT_TABLE_VERSION = 24;

/** Each function declares the old properties that it reads. */
const CONVERSIONS: Record<string, (panel: Panel) => Panel> = {
  graph: convertGraph,
  singlestat: convertSingleStat,
  "grafana-singlestat-panel": convertSingleStat,
  "table-old": convertTable,
  "grafana-piechart-panel": convertPieChart,
  stat: convertFieldOptions,
  gauge: convertFieldOptions,
  bargauge: convertFieldOptions,
  barchart: convertBarChart,
  heatmap: convertHeatmap,
  text: convertText,
};

/** Never throws: a damaged panel gets an `obstacle`, and keeps its place. */
export function convertPanel(saved: Panel, schemaVersion: number | undefined): Panel {
  const { x, y, w, h } = saved.gridPos ?? {};
  const panel: Panel = {
    ...saved,
    gridPos: { x: numeric(x), y: numeric(y), w: numeric(w), h: numeric(h) },
    maxPerRow: numeric(saved.maxPerRow),
    obstacle: saved.obstacle instanceof Error ? saved.obstacle : undefined,
  };
  const isOldTable =
    panel.type === "table" && "styles" in panel && (numeric(schemaVersion) ?? 0) < CURRENT_TABLE_VERSION;
  try {
    const convert = own(CONVERSIONS, isOldTable ? "table-old" : text(panel.type));
    const converted = withCurrentMappings(convert?.(panel) ?? panel);
    return { ...converted, obstacle: panel.obstacle ?? obstacleOf(converted) };
  } catch (error) {
    return { ...panel, obstacle: error as Error };
  }
}

function obstacleOf({ type, libraryPanel }: Panel): Error | undefined {
  if (["text", "row", ...DRAWN_TYPES].includes(text(type))) return undefined;
  if (libraryPanel) return new Unsupported(`The library panel "${text(libraryPanel.name)}", which is not in the file,`);
  return new Unsupported(text(type) ? `The panel type "${type}"` : "A panel without a type");
}
