// When a query is evaluated, and how its graph is drawn.

import { Switch, TextField } from "../../parts/fields";
import { useZone } from "../../shell/preferences";
import { formatDuration, parseDuration } from "../../text/duration";
import { formatTime, parseTime } from "../../text/time";
import { type DisplayMode, gridOf, type PanelState } from "./panel_state";

const RANGES_MS = "1m 5m 15m 30m 1h 2h 6h 12h 1d 2d 1w 2w 30d 90d 180d 1y 2y 5y"
  .split(" ")
  .map((it) => parseDuration(it)!);

/** How far the arrows move an instant query. A range query moves by half of its range. */
const INSTANT_MOVE_MS = 600_000;

interface ControlsProps {
  state: PanelState;
  onChange: (change: Partial<PanelState>) => void;
}

export function Controls({ state, onChange }: ControlsProps) {
  const { tab, isRange } = state;
  return (
    <div class="row controls">
      {(tab === "explain" || tab === "trace") && (
        <Switch
          label="Kind of query"
          value={isRange ? "range" : "instant"}
          options={[
            ["instant", "Instant"],
            ["range", "Range"],
          ]}
          onChange={(kind) => onChange({ isRange: kind === "range" })}
        />
      )}
      {isRange && <Range state={state} onChange={onChange} />}
      <End state={state} onChange={onChange} />
      {isRange && <Step state={state} onChange={onChange} />}
      {tab === "graph" && <Display state={state} onChange={onChange} />}
    </div>
  );
}

function Display({ state: { displayMode, isFromZero, hasExemplars }, onChange }: ControlsProps) {
  const toggle = (mode: DisplayMode) => onChange({ displayMode: displayMode === mode ? "lines" : mode });
  return (
    <div class="switch" role="group" aria-label="Display">
      <button aria-pressed={displayMode === "stacked"} onClick={() => toggle("stacked")}>
        Stacked
      </button>
      <button aria-pressed={displayMode === "heatmap"} onClick={() => toggle("heatmap")}>
        Heatmap
      </button>
      <button aria-pressed={isFromZero} onClick={() => onChange({ isFromZero: !isFromZero })}>
        From zero
      </button>
      <button aria-pressed={hasExemplars} onClick={() => onChange({ hasExemplars: !hasExemplars })}>
        Exemplars
      </button>
    </div>
  );
}

function Range({ state: { rangeMs }, onChange }: ControlsProps) {
  const commit = (text: string) => {
    const parsed = parseDuration(text);
    return parsed ? onChange({ rangeMs: parsed }) : "Enter a duration, such as 1h30m.";
  };
  const choose = (chosen = rangeMs) => onChange({ rangeMs: chosen });
  return (
    <div class="joined">
      <TextField label="Range" value={formatDuration(rangeMs)} size={6} onCommit={commit} />
      <button aria-label="Shorter range" onClick={() => choose(RANGES_MS.findLast((ms) => ms < rangeMs))}>
        −
      </button>
      <button aria-label="Longer range" onClick={() => choose(RANGES_MS.find((ms) => ms > rangeMs))}>
        +
      </button>
    </div>
  );
}

function End({ state: { endMs, isRange, rangeMs }, onChange }: ControlsProps) {
  const zone = useZone();
  const commit = (text: string) => {
    const parsed = parseTime(text, zone);
    if (parsed === undefined && !["", "now"].includes(text.trim())) return "Enter a time, such as 2026-01-31 12:00.";
    return onChange({ endMs: parsed });
  };
  const move = (sign: number) => {
    const moved = (endMs ?? Date.now()) + sign * (isRange ? rangeMs / 2 : INSTANT_MOVE_MS);
    onChange({ endMs: moved < Date.now() ? moved : undefined });
  };
  return (
    <div class="joined">
      <TextField
        label={isRange ? "End" : "Time"}
        value={endMs === undefined ? "" : formatTime(endMs, zone)}
        size={18}
        placeholder="now"
        onCommit={commit}
      />
      <button aria-label="Earlier" onClick={() => move(-1)}>
        ‹
      </button>
      <button aria-label="Later" onClick={() => move(1)}>
        ›
      </button>
    </div>
  );
}

function Step({ state, onChange }: ControlsProps) {
  const { resolution } = state;
  const commit = (text: string) => {
    const parsed = text.trim() === "" ? "medium" : parseDuration(text);
    return parsed ? onChange({ resolution: parsed }) : "Enter a duration, such as 30s.";
  };
  return (
    <TextField
      label="Step"
      value={typeof resolution === "number" ? formatDuration(resolution) : ""}
      size={8}
      placeholder={`auto ${formatDuration(gridOf(state, 0).stepMs)}`}
      onCommit={commit}
    />
  );
}
