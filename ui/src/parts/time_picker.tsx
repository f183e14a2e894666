// A dialog for choosing a time range or an instant: common choices, or dates from the browser's calendar.

import { useState } from "preact/hooks";
import { useZone } from "../shell/preferences";
import { parseDuration } from "../text/duration";
import { formatTime, parseTime } from "../text/time";
import { Dialog } from "./dialog";

interface TimeRange {
  rangeMs: number;
  /** Nothing for now. */
  endMs: number | undefined;
}

export interface TimeProps {
  /** Unless it is a range, only its end counts. */
  state: TimeRange & { isRange: boolean };
  onChange: (change: Partial<TimeRange>) => void;
}

const RECENT = ["5m", "15m", "1h", "3h", "6h", "12h", "1d", "2d", "7d", "30d", "90d", "1y"];

export function TimePicker({ state: { rangeMs, endMs, isRange }, onChange, onClose }: TimeProps & { onClose(): void }) {
  const zone = useZone();
  const fieldText = (ms: number) => formatTime(ms, zone).replace(" ", "T");
  const [to, setTo] = useState(fieldText(endMs ?? Date.now()));
  const [from, setFrom] = useState(fieldText((endMs ?? Date.now()) - rangeMs));
  const [mistake, setMistake] = useState("");
  const choose = (change: Partial<TimeRange>) => {
    onChange(change);
    onClose();
  };
  const apply = (event: Event) => {
    event.preventDefault();
    const [fromMs, toMs] = [parseTime(from, zone), parseTime(to, zone)];
    if (toMs === undefined || fromMs === undefined) setMistake("Enter a complete date and time.");
    else if (!isRange) choose({ endMs: toMs });
    else if (fromMs < toMs) choose({ endMs: toMs, rangeMs: toMs - fromMs });
    else setMistake("The start must be before the end.");
  };
  const field = (label: string, value: string, set: (value: string) => void) => (
    <label>
      {label} ({zone === "utc" ? "UTC" : "local time"})
      <input type="datetime-local" step={1} value={value} onInput={(event) => set(event.currentTarget.value)} />
    </label>
  );
  const shortcut = (text: string) => {
    const ms = parseDuration(text)!;
    if (isRange) return <button onClick={() => choose({ rangeMs: ms, endMs: undefined })}>Last {text}</button>;
    return <button onClick={() => choose({ endMs: Date.now() - ms })}>{text} ago</button>;
  };
  return (
    <Dialog title={isRange ? "Time range" : "Evaluation time"} onClose={onClose}>
      <div class="shortcuts">{RECENT.map(shortcut)}</div>
      <form class="stack" onSubmit={apply}>
        {isRange && field("From", from, setFrom)}
        {field(isRange ? "To" : "At", to, setTo)}
        {mistake && (
          <p class="mistake" role="alert">
            {mistake}
          </p>
        )}
        <div class="row end">
          <button type="button" onClick={() => choose({ endMs: undefined })}>
            {isRange ? "End now" : "Now"}
          </button>
          <button class="primary">Apply</button>
        </div>
      </form>
    </Dialog>
  );
}
