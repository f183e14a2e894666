// One panel of the query page: the expressions, the tabs, and the controls of the time.

import { useId, useLayoutEffect, useState } from "preact/hooks";
import { asFailure, type Failure } from "../../api/failure";
import { request } from "../../api/request";
import { Tabs } from "../../parts/fields";
import { Loading, Notice } from "../../parts/notice";
import { Controls } from "./controls";
import { EmptyPanel } from "./empty_panel";
import { queriesOf } from "./evaluation";
import { ExpressionField } from "./expression_field";
import { ExpressionList } from "./expression_list";
import { HistoryDialog, remember } from "./history";
import { Outcome, QueryFailure } from "./outcome";
import { EXPRESSIONS_MAX, expressionsOf, type PanelState, type Tab } from "./panel_state";
import { useScrapeInterval } from "./scrape_interval";
import { SqlExamples, SqlOutcome } from "./sql";
import { describeVariables, expand, formatWithVariables } from "./variables";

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

async function requestFormat(query: string): Promise<string> {
  return (await request<string>("api/v1/format_query", { method: "POST", body: new URLSearchParams({ query }) })).value;
}

/** The expressions as they are typed. They reach the URL when they are run. */
function useDrafts(state: PanelState) {
  const [drafts, setDrafts] = useState(expressionsOf(state));
  const [unformatted, setUnformatted] = useState<{ draft: string; failure?: Failure }>();
  useLayoutEffect(() => setDrafts(expressionsOf(state)), [JSON.stringify(expressionsOf(state))]);
  const edit = (position: number, text: string) => setDrafts((now) => now.map((it, i) => (i === position ? text : it)));
  const replace = (texts: string[]) => {
    setDrafts(texts);
    setUnformatted(undefined);
  };
  const formatOne = async (draft: string) => {
    try {
      const text = await formatWithVariables(draft, state, requestFormat);
      if (text === undefined) setUnformatted({ draft });
      else setDrafts((now) => now.map((it) => (it === draft ? text : it)));
    } catch (error) {
      setUnformatted({ draft, failure: asFailure(error) });
    }
  };
  const format = () => drafts.filter((draft) => draft.trim() !== "").forEach(formatOne);
  const formatNotice =
    unformatted &&
    drafts.includes(unformatted.draft) &&
    (unformatted.failure ? (
      <QueryFailure expr={expand(unformatted.draft, state)} failure={unformatted.failure} />
    ) : (
      <Notice tone="info" title="The expression was not formatted, because it would lose a variable." />
    ));
  return { drafts, edit, replace, format, formatNotice };
}

export function Panel({ number, state, onChange, onRemove }: PanelProps) {
  const id = useId();
  const { drafts, edit, replace, format, formatNotice } = useDrafts(state);
  const [focused, setFocused] = useState(0);
  const [sqlDraft, setSqlDraft] = useState(state.sql);
  const [round, setRound] = useState(0);
  const [isHistoryOpen, setHistoryOpen] = useState(false);
  useLayoutEffect(() => setSqlDraft(state.sql), [state.sql]);
  const isSql = state.tab === "sql";

  const run = (texts: string[], change: Partial<PanelState> = {}) => {
    texts.forEach(remember);
    replace(texts);
    setRound(round + 1);
    onChange({ ...change, expr: texts[0], otherExprs: texts.slice(1) });
  };
  const runInFocused = (expr: string, change?: Partial<PanelState>) =>
    run(drafts.with(Math.min(focused, drafts.length - 1), expr), change);
  const runSql = (sql: string) => {
    setSqlDraft(sql);
    setRound(round + 1);
    onChange({ sql });
  };
  const add = () => replace([...drafts, ""]);
  const open = (tab: Tab) => run(drafts, { tab, isRange: tab === "graph" || (tab !== "table" && state.isRange) });
  return (
    <section class="card panel" aria-labelledby={`${id}-title`}>
      <h2 id={`${id}-title`} class="unseen">
        Query {number}
      </h2>
      <div class="ask">
        {isSql ? (
          <ExpressionField isSql text={sqlDraft} onChange={setSqlDraft} onRun={runSql} />
        ) : (
          <ExpressionList texts={drafts} onChange={edit} onFocus={setFocused} onRun={run} />
        )}
        <button class="primary" onClick={() => (isSql ? runSql(sqlDraft) : run(drafts))}>
          Run
        </button>
      </div>
      {formatNotice}
      <div class="row apart tab-row">
        <Tabs label="Result" panel={id} value={state.tab} options={TABS} onChange={open} />
        <div class="row">
          {!isSql && <Action label="Format" isDisabled={drafts.join("").trim() === ""} onClick={format} />}
          {!isSql && <Action label="History" onClick={() => setHistoryOpen(true)} />}
          {!isSql && <Action label="Add expression" isDisabled={drafts.length >= EXPRESSIONS_MAX} onClick={add} />}
          {onRemove && <Action label="Remove" onClick={onRemove} />}
        </div>
      </div>
      <div id={id} class="stack" role="tabpanel" aria-label={state.tab}>
        <TabContent state={state} round={round} onChange={onChange} onRun={isSql ? runSql : runInFocused} />
      </div>
      {isHistoryOpen && <HistoryDialog onChoose={runInFocused} onClose={() => setHistoryOpen(false)} />}
    </section>
  );
}

interface TabContentProps extends Pick<PanelProps, "state" | "onChange"> {
  round: number;
  onRun: (text: string, change?: Partial<PanelState>) => void;
}

function TabContent({ state: stored, round, onChange, onRun }: TabContentProps) {
  const measured = useScrapeInterval(stored);
  const state = { ...stored, scrapeIntervalMs: measured.answer?.value };
  const { tab, sql } = state;
  const expr = queriesOf(state)[0]?.expr ?? "";
  const variables = describeVariables(expressionsOf(state).join(" "), state);
  if (tab === "sql")
    return sql.trim() === "" ? <SqlExamples expr={expr} onRun={onRun} /> : <SqlOutcome sql={sql} round={round} />;
  return (
    <>
      <Controls state={state} onChange={onChange} />
      {measured.isLoading && !measured.answer ? (
        <Loading />
      ) : (
        <>
          {variables.length > 0 && <code class="muted">{variables.join(", ")}</code>}
          {expr === "" ? <EmptyPanel onRun={onRun} /> : <Outcome state={state} round={round} onChange={onChange} />}
        </>
      )}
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
