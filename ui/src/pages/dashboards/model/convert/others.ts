// Converts the panels that need few changes: old pie charts, heatmaps and texts, and bar charts.

import { type BucketOptions, list, numeric, type Panel, type PanelOptions } from "../schema";
import { colourOverrides } from "./overrides";

interface OldPieChart extends Panel {
  format?: string;
  decimals?: number;
  valueName?: string;
  pieType?: string;
  legendType?: string;
  legend?: { show?: boolean; values?: boolean; percentage?: boolean };
  aliasColors?: Record<string, string>;
}

export function convertPieChart(pie: OldPieChart): Panel {
  const { format = "short", decimals, valueName = "current", pieType, legendType, legend = {} } = pie;
  const options: PanelOptions = {
    pieType,
    reduceOptions: { calcs: [valueName] },
    legend: {
      showLegend: legend.show,
      placement: legendType === "Under graph" ? "bottom" : "right",
      values: [...(legend.values ? ["value"] : []), ...(legend.percentage ? ["percent"] : [])],
    },
  };
  const fieldConfig = { defaults: { unit: format, decimals }, overrides: colourOverrides(pie.aliasColors) };
  return { ...pie, type: "piechart", fieldConfig, options };
}

interface OldHeatmap extends Panel {
  dataFormat?: string;
  yAxis?: { format?: string; logBase?: number; splitFactor?: number };
  xBucketSize?: string;
  xBucketNumber?: number;
  yBucketSize?: number;
  yBucketNumber?: number;
}

export function convertHeatmap(heatmap: OldHeatmap): Panel {
  const { dataFormat, yAxis = {}, options } = heatmap;
  if (options?.calculate !== undefined || !dataFormat) return heatmap;
  const linear = (size?: string | number, count?: number): BucketOptions =>
    size ? { mode: "size", value: size } : { mode: "count", value: count };
  const log = numeric(yAxis.logBase) ?? 1;
  const calculation = {
    xBuckets: linear(heatmap.xBucketSize, heatmap.xBucketNumber),
    yBuckets:
      log > 1
        ? { value: yAxis.splitFactor, scale: { type: "log", log } }
        : linear(heatmap.yBucketSize, heatmap.yBucketNumber),
  };
  return {
    ...heatmap,
    options: { calculate: dataFormat === "timeseries", calculation, yAxis: { unit: yAxis.format } },
  };
}

export function convertText(panel: Panel & Pick<PanelOptions, "content" | "mode">): Panel {
  return panel.options?.content === undefined
    ? { ...panel, options: { content: panel.content, mode: panel.mode } }
    : panel;
}

/** Bars over time are drawn as a time series, which has the style in its fields. */
export function convertBarChart(panel: Panel): Panel {
  const { defaults, overrides } = panel.fieldConfig ?? {};
  const custom = {
    fillOpacity: 80,
    ...defaults?.custom,
    drawStyle: "bars",
    stacking: { mode: panel.options?.stacking },
  };
  return { ...panel, fieldConfig: { defaults: { ...defaults, custom }, overrides: list(overrides) } };
}
