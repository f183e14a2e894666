// The controls for a time range or an instant: fields to type in, buttons that move it, and the picker.

import { useState } from "preact/hooks";
import { useZone } from "../shell/preferences";
import { formatDuration, parseDuration } from "../text/duration";
import { formatTime, parseTime } from "../text/time";
import { TextField } from "./fields";
import { TimePicker, type TimeProps } from "./time_picker";

const RANGES_MS = "1m 5m 15m 30m 1h 2h 6h 12h 1d 2d 1w 2w 30d 90d 180d 1y 2y 5y"
  .split(" ")
  .map((it) => parseDuration(it)!);

/** How far the arrows move an instant query. A range query moves by half of its range. */
const INSTANT_MOVE_MS = 600_000;

export function TimeControls(props: TimeProps) {
  return (
    <>
      {props.state.isRange && <Range {...props} />}
      <End {...props} />
    </>
  );
}

function Range({ state: { rangeMs }, onChange }: TimeProps) {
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

function End({ state, onChange }: TimeProps) {
  const { endMs, isRange, rangeMs } = state;
  const [isPicking, setPicking] = useState(false);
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
      <button aria-label="Pick a time" title="Pick a time" onClick={() => setPicking(true)}>
        <svg viewBox="0 0 16 16" aria-hidden="true">
          <path d="M2.5 3.5h11v10h-11zm0 3.5h11M5.5 2v3m5-3v3" />
        </svg>
      </button>
      <button aria-label="Earlier" onClick={() => move(-1)}>
        ‹
      </button>
      <button aria-label="Later" onClick={() => move(1)}>
        ›
      </button>
      {isPicking && <TimePicker state={state} onChange={onChange} onClose={() => setPicking(false)} />}
    </div>
  );
}
