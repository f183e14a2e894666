// One panel of the query page: the expression, the tabs, and the controls of the time.

import { useId, useLayoutEffect, useState } from "preact/hooks";
import { asFailure, type Failure } from "../../api/failure";
import { request } from "../../api/request";
import { Tabs } from "../../parts/fields";
import { Controls } from "./controls";
import { EmptyPanel } from "./empty_panel";
import { ExpressionField } from "./expression_field";
import { HistoryDialog, remember } from "./history";
import { Outcome, QueryFailure } from "./outcome";
import type { PanelState, Tab } from "./panel_state";

const TABS: [Tab, string][] = [
  ["table", "Table"],
  ["graph", "Graph"],
  ["explain", "Explain"],
  ["trace", "Trace"],
];

interface PanelProps {
  number: number;
  state: PanelState;
  onChange: (change: Partial<PanelState>) => void;
  onRemove?: () => void;
}

export function Panel({ number, state, onChange, onRemove }: PanelProps) {
  const id = useId();
  const [draft, setDraft] = useState(state.expr);
  const [round, setRound] = useState(0);
  const [isHistoryOpen, setHistoryOpen] = useState(false);
  const [unformatted, setUnformatted] = useState<{ expr: string; failure: Failure }>();
  useLayoutEffect(() => setDraft(state.expr), [state.expr]);

  const run = (expr: string, change: Partial<PanelState> = {}) => {
    remember(expr);
    setDraft(expr);
    setUnformatted(undefined);
    setRound(round + 1);
    onChange({ ...change, expr });
  };
  const format = () =>
    request<string>("api/v1/format_query", { method: "POST", body: new URLSearchParams({ query: draft }) }).then(
      ({ value }) => setDraft((now) => (now === draft ? value : now)),
      (error) => setUnformatted({ expr: draft, failure: asFailure(error) }),
    );
  const open = (tab: Tab) => run(draft, { tab, isRange: tab === "graph" || (tab !== "table" && state.isRange) });
  return (
    <section class="card panel" aria-labelledby={`${id}-title`}>
      <h2 id={`${id}-title`} class="unseen">
        Query {number}
      </h2>
      <div class="ask">
        <ExpressionField text={draft} onChange={setDraft} onRun={run} />
        <button class="primary" onClick={() => run(draft)}>
          Run
        </button>
      </div>
      {unformatted?.expr === draft && <QueryFailure {...unformatted} />}
      <div class="row apart tab-row">
        <Tabs label="Result" panel={id} value={state.tab} options={TABS} onChange={open} />
        <div class="row">
          <button class="quiet" disabled={draft.trim() === ""} onClick={format}>
            Format
          </button>
          <button class="quiet" onClick={() => setHistoryOpen(true)}>
            History
          </button>
          {onRemove && (
            <button class="quiet" onClick={onRemove}>
              Remove
            </button>
          )}
        </div>
      </div>
      <div id={id} class="stack" role="tabpanel" aria-label={state.tab}>
        <Controls state={state} onChange={onChange} />
        {state.expr.trim() === "" ? (
          <EmptyPanel onRun={run} />
        ) : (
          <Outcome state={state} round={round} onChange={onChange} />
        )}
      </div>
      {isHistoryOpen && <HistoryDialog onChoose={run} onClose={() => setHistoryOpen(false)} />}
    </section>
  );
}
