// When a query is evaluated, and how its graph is drawn.

import { Select, Switch, TextField } from "../../parts/fields";
import { TimeControls } from "../../parts/time_controls";
import { formatDuration, parseDuration } from "../../text/duration";
import { type DisplayMode, gridOf, type PanelState, REFRESH_INTERVALS } from "./panel_state";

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
          label="Query type"
          value={isRange ? "range" : "instant"}
          options={[
            ["instant", "Instant"],
            ["range", "Range"],
          ]}
          onChange={(kind) => onChange({ isRange: kind === "range" })}
        />
      )}
      <TimeControls state={state} onChange={onChange} />
      {isRange && <Step state={state} onChange={onChange} />}
      {(tab === "table" || tab === "graph") && (
        <Select
          label="Refresh"
          value={state.refresh}
          options={[["", "Off"], ...REFRESH_INTERVALS.map((it) => [it, it] as const)]}
          onChange={(refresh) => onChange({ refresh })}
        />
      )}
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
