// The bar chart panel. Bars over time are drawn as a time series, and bars of categories as a bar gauge.

import { useMemo } from "preact/hooks";
import type { StyledFrame } from "../model/fields";
import { findTime, rowNumbers } from "../model/frames";
import type { VisualizationProps } from "./parts";
import { BarGauge } from "./readings";
import { TimeSeries } from "./time_series";

export function BarChart(props: VisualizationProps) {
  const { frames, options } = props;
  const isCategory = (frame: StyledFrame) => !findTime(frame) || frame.fields.some(({ type }) => type === "string");
  // If the file names the field with the categories, other texts do not belong into a bar's name.
  const named = useMemo(
    () =>
      frames.map((frame) => {
        const axis = frame.fields.find(({ name, title }) => [name, title].includes(options.xField ?? ""));
        if (!axis || axis.type === "time") return frame;
        const numbers = frame.fields.filter((field) => field.type === "number" && field !== axis);
        return { ...frame, fields: [{ ...axis, type: "string" as const }, ...numbers] };
      }),
    [frames],
  );
  if (!named.some(isCategory) && named.some((frame) => rowNumbers(frame).length > 1)) return <TimeSeries {...props} />;
  return <BarGauge {...props} frames={named} options={{ reduceOptions: { values: true, limit: Infinity } }} />;
}
