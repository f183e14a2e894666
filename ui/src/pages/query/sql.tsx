// The SQL tab of a panel: its examples and result.

import { useState } from "preact/hooks";
import { type Answer, withParameters } from "../../api/request";
import { useAnswer } from "../../api/use_answer";
import { CsvButton } from "../../parts/export";
import { Empty } from "../../parts/layout";
import { Annotations, FailureNotice } from "../../parts/notice";
import { type Column, Table } from "../../parts/table";
import { formatElapsed } from "../../text/duration";
import { counted } from "../../text/number";

/** The node truncates a longer result, and adds a warning. */
const ROWS_MAX = 10_000;

/** About this many cells are drawn at a time. */
const PORTION_CELLS = 5000;

const NUMERIC_TYPES = ["bigint", "double", "decimal"];

const EXAMPLES: [string, string][] = [
  ["Tables", "SHOW TABLES"],
  ["Recent samples", "SELECT * FROM up WHERE time > now() - INTERVAL '5 minutes' ORDER BY time DESC LIMIT 100"],
  ["PromQL as a table", "SELECT * FROM promql('count by (job) (up)') ORDER BY value DESC"],
];

type Row = (string | number | boolean | null)[];

interface SqlResult {
  columns: { name: string; type: string }[];
  rows: Row[];
}

export function SqlExamples({ expr, onRun }: { expr: string; onRun: (sql: string) => void }) {
  const current: [string, string] = ["Your expression", `SELECT * FROM promql('${expr.replaceAll("'", "''")}')`];
  return (
    <>
      <Empty>
        Each metric is a table with the columns <code>time</code> and <code>value</code>, and one for each label. See
        the <a href="docs/sql.md">SQL manual</a>.
      </Empty>
      <div class="choices" role="group" aria-label="Example queries">
        {(expr.trim() === "" ? EXAMPLES : [current, ...EXAMPLES]).map(([title, sql]) => (
          <button onClick={() => onRun(sql)}>
            <small>{title}</small>
            <code>{sql}</code>
          </button>
        ))}
      </div>
    </>
  );
}

/** A new `round` runs the same query again. */
export function SqlOutcome({ sql, round }: { sql: string; round: number }) {
  const [stopped, setStopped] = useState("");
  const isStopped = stopped === `${round} ${sql}`;
  const path = isStopped ? undefined : withParameters("api/v1/sql", { query: sql, limit: ROWS_MAX });
  const { answer, failure, isLoading } = useAnswer<SqlResult>(path, { asForm: true, round });
  if (isStopped) return <Empty>The query was stopped.</Empty>;
  if (isLoading) {
    return (
      <p class="empty loading" role="status">
        Running… <button onClick={() => setStopped(`${round} ${sql}`)}>Stop</button>
      </p>
    );
  }
  if (failure) return <FailureNotice failure={failure} />;
  return answer ? <Result answer={answer} /> : null;
}

function Result({ answer }: { answer: Answer<SqlResult> }) {
  const { columns, rows } = answer.value;
  // Warnings in Prometheus' envelope have only text.
  const isTruncated = answer.warnings.includes("results truncated due to limit");
  const shown = columns.map(({ name, type }, i): Column<Row> => ({
    title: name,
    kind: NUMERIC_TYPES.includes(type) ? "number" : type === "text" ? undefined : "tight",
    cell: (row) => (row[i] === null ? <i class="muted">NULL</i> : <span class="code sql-value">{String(row[i])}</span>),
  }));
  const portion = Math.min(200, Math.ceil(PORTION_CELLS / columns.length));
  const csv = () => [columns.map(({ name }) => name), ...rows.map((row) => row.map((cell) => String(cell ?? "")))];
  return (
    <>
      <Annotations answer={answer} />
      <Table noun="rows" columns={shown} rows={rows} portion={portion} empty="The result is empty." />
      <div class="row apart">
        <span class="muted" role="status">
          {isTruncated && "The first "}
          {counted(rows.length, "row", "rows")} in {formatElapsed(answer.seconds)}
        </span>
        {isTruncated ? (
          <span class="muted">
            <code>varve query sql -o csv</code> exports all rows.
          </span>
        ) : (
          rows.length > 0 && <CsvButton name="query" rows={csv} />
        )}
      </div>
    </>
  );
}
