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
import { SqlExamples, SqlOutcome } from "./sql";

const TABS: [Tab, string][] = [
  ["table", "Table"],
  ["graph", "Graph"],
  ["explain", "Explain"],
  ["trace", "Trace"],
  ["sql", "SQL"],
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
  const [sqlDraft, setSqlDraft] = useState(state.sql);
  const [round, setRound] = useState(0);
  const [isHistoryOpen, setHistoryOpen] = useState(false);
  const [unformatted, setUnformatted] = useState<{ expr: string; failure: Failure }>();
  useLayoutEffect(() => setDraft(state.expr), [state.expr]);
  useLayoutEffect(() => setSqlDraft(state.sql), [state.sql]);
  const isSql = state.tab === "sql";

  const run = (expr: string, change: Partial<PanelState> = {}) => {
    remember(expr);
    setDraft(expr);
    setUnformatted(undefined);
    setRound(round + 1);
    onChange({ ...change, expr });
  };
  const runSql = (sql: string) => {
    setSqlDraft(sql);
    setRound(round + 1);
    onChange({ sql });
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
        {isSql ? (
          <ExpressionField key="sql" isSql text={sqlDraft} onChange={setSqlDraft} onRun={runSql} />
        ) : (
          <ExpressionField key="promql" text={draft} onChange={setDraft} onRun={run} />
        )}
        <button class="primary" onClick={() => (isSql ? runSql(sqlDraft) : run(draft))}>
          Run
        </button>
      </div>
      {unformatted?.expr === draft && <QueryFailure {...unformatted} />}
      <div class="row apart tab-row">
        <Tabs label="Result" panel={id} value={state.tab} options={TABS} onChange={open} />
        <div class="row">
          {!isSql && <Action label="Format" isDisabled={draft.trim() === ""} onClick={format} />}
          {!isSql && <Action label="History" onClick={() => setHistoryOpen(true)} />}
          {onRemove && <Action label="Remove" onClick={onRemove} />}
        </div>
      </div>
      <div id={id} class="stack" role="tabpanel" aria-label={state.tab}>
        <TabContent state={state} round={round} onChange={onChange} onRun={isSql ? runSql : run} />
      </div>
      {isHistoryOpen && <HistoryDialog onChoose={run} onClose={() => setHistoryOpen(false)} />}
    </section>
  );
}

interface TabContentProps extends Pick<PanelProps, "state" | "onChange"> {
  round: number;
  onRun: (text: string, change?: Partial<PanelState>) => void;
}

function TabContent({ state, round, onChange, onRun }: TabContentProps) {
  const { tab, expr, sql } = state;
  if (tab === "sql")
    return sql.trim() === "" ? <SqlExamples expr={expr} onRun={onRun} /> : <SqlOutcome sql={sql} round={round} />;
  return (
    <>
      <Controls state={state} onChange={onChange} />
      {expr.trim() === "" ? <EmptyPanel onRun={onRun} /> : <Outcome state={state} round={round} onChange={onChange} />}
    </>
  );
}

function Action({ label, isDisabled, onClick }: { label: string; isDisabled?: boolean; onClick: () => void }) {
  return (
    <button class="quiet" disabled={isDisabled} onClick={onClick}>
      {label}
    </button>
  );
}
