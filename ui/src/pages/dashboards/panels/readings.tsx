// The panels that reduce each field to one value: stat, gauge and bar gauge.

import type { ComponentChildren } from "preact";
import { useMemo } from "preact/hooks";
import { useBounded } from "../../../parts/bounded";
import { type Reading, readingsOf, shareOf, thresholdsOf } from "../model/fields";
import { reduce } from "../model/reducers";
import { own, text } from "../model/schema";
import type { TimeRange } from "../model/time_range";
import { backgroundStyle, Scrolling, textStyle, type VisualizationProps } from "./parts";

interface ReadingsProps extends VisualizationProps {
  layout: string;
  /** A single value needs no name, unless the file gives it one. */
  children: (reading: Reading, isNamed: boolean) => ComponentChildren;
}

function Readings({ frames, options, layout, children }: ReadingsProps) {
  const all = useMemo(() => readingsOf(frames, options.reduceOptions), [frames]);
  const [shown, more] = useBounded(all, 100, "values");
  if (all.length === 0) return <p class="panel-message no-data">No field matches.</p>;
  return (
    <Scrolling class={layout} label="Values">
      {shown.map((reading) => children(reading, all.length > 1 || !!reading.field.config.displayName))}
      {more}
    </Scrolling>
  );
}

function Name({ title }: Reading) {
  return (
    <span class="clipped reading-name" title={title}>
      {title}
    </span>
  );
}

/** Grafana's orientation is that of each value, not that of their list. */
const STAT_LAYOUTS = { horizontal: "stacked", vertical: "abreast" };

export function Stat(props: VisualizationProps) {
  const { colorMode = "value", graphMode = "area", textMode = "auto", orientation } = props.options;
  const hasOneLine = (props.panel.gridPos?.h ?? Infinity) <= 3;
  const isFilled = colorMode.startsWith("background");
  return (
    <Readings {...props} layout={`readings ${own(STAT_LAYOUTS, text(orientation)) ?? (hasOneLine ? "abreast" : "")}`}>
      {(reading, isNamed) => {
        const shown = textMode === "name" ? reading.title : reading.text;
        const [, number = shown, unit] = /^(-?[\d.]+)( \D+|%)$/.exec(shown) ?? [];
        const style = { "--letters": shown.length, ...(colorMode === "value" && textStyle(reading.colour)) };
        return (
          <div
            class="stat"
            style={isFilled ? backgroundStyle(reading.colour) : undefined}
            title={reading.value === null ? reading.title : `${reading.title}: ${reading.value}`}
          >
            {(textMode === "value_and_name" || (textMode === "auto" && isNamed)) && <Name {...reading} />}
            <strong class={textMode === "none" ? "reading unseen" : unit ? "reading" : "reading words"} style={style}>
              {number}
              {unit && <small>{unit}</small>}
            </strong>
            {graphMode !== "none" && (
              <Sparkline {...reading} range={props.plan.range} colour={isFilled ? "#fff" : reading.colour} />
            )}
          </div>
        );
      }}
    </Readings>
  );
}

function Sparkline({ field, times = [], colour, range: { fromMs, toMs } }: Reading & { range: TimeRange }) {
  const finite = field.values.filter(Number.isFinite);
  if (finite.length < 2 || times.length < 2) return null;
  const min = field.config.min ?? Number(reduce("min", finite));
  const max = field.config.max ?? Number(reduce("max", finite));
  // Rounding errors in a constant rate must not look like peaks.
  const isFlat = max - min <= Math.abs(max) * 1e-9;
  const runs: [number, number][][] = [];
  for (const [i, value] of field.values.entries()) {
    if (!Number.isFinite(value)) continue;
    const ms = Number(times[i]);
    if (!Number.isFinite(field.values[i - 1]) || ms - Number(times[i - 1]) > (field.stepMs ?? Infinity)) runs.push([]);
    const height = isFlat ? (max === 0 ? 0 : 0.5) : (Number(value) - min) / (max - min);
    runs.at(-1)!.push([(100 * (ms - fromMs)) / (toMs - fromMs), 92 - 86 * height]);
  }
  return (
    <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
      <path d={runs.map((run) => `M${run.join("L")}V100H${run[0]![0]}`).join("")} fill={colour} opacity={0.16} />
      <path
        d={runs.map((run) => `M${run.join("L")}`).join("")}
        fill="none"
        stroke={colour}
        vector-effect="non-scaling-stroke"
      />
    </svg>
  );
}

/** A part of an arc of 240 degrees; `from` and `to` are between 0 and 1. */
function arc(radius: number, from: number, to: number): string {
  const point = (share: number) => {
    const angle = ((share - 0.5) * 4 * Math.PI) / 3;
    return [radius * Math.sin(angle), -radius * Math.cos(angle)];
  };
  return `M${point(from)}A${radius} ${radius} 0 ${to - from > 0.75 ? 1 : 0} 1 ${point(to)}`;
}

export function Gauge(props: VisualizationProps) {
  return (
    <Readings {...props} layout="readings">
      {(reading, isNamed) => {
        const { field, share, colour, text } = reading;
        const steps = props.options.showThresholdMarkers === false ? [] : thresholdsOf(field);
        const edge = (i: number) => shareOf(field, steps[i]?.value ?? Infinity);
        return (
          <div class="gauge">
            <svg viewBox="-50 -50 100 77" fill="none" role="img" aria-label={text}>
              {steps.map((step, i) => (
                <path d={arc(48, edge(i), edge(i + 1))} stroke={step.colour} stroke-width={2.5} />
              ))}
              <path d={arc(40, 0, 1)} class="track" stroke-width={10} />
              <path d={arc(40, 0, share)} stroke={colour} stroke-width={10} />
              <text class="reading" y={7} font-size={Math.min(19, 80 / text.length)} style={textStyle(colour)}>
                {text}
              </text>
            </svg>
            {isNamed && <Name {...reading} />}
          </div>
        );
      }}
    </Readings>
  );
}

export function BarGauge(props: VisualizationProps) {
  return (
    <Readings {...props} layout={props.options.orientation === "vertical" ? "bar-gauges upright" : "bar-gauges"}>
      {(reading) => (
        <div>
          <Name {...reading} />
          <span class="track" style={{ "--share": `${100 * reading.share}%`, color: reading.colour }} />
          <strong class="reading" style={textStyle(reading.colour)}>
            {reading.text}
          </strong>
        </div>
      )}
    </Readings>
  );
}
