// The tree of an expression's operands, with the series of each, and the cause where one is empty.

import { useEffect, useMemo, useState } from "preact/hooks";
import { asFailure } from "../../api/failure";
import { request } from "../../api/request";
import { useAnswer } from "../../api/use_answer";
import { Bounded } from "../../parts/bounded";
import { Badge } from "../../parts/layout";
import { FailureNotice, Loading, Notice } from "../../parts/notice";
import { type Column, Table } from "../../parts/table";
import { Chips, SeriesName, Time } from "../../parts/values";
import { formatLabelName, type Labels, quote } from "../../text/labels";
import { counted, formatCount } from "../../text/number";
import {
  causeOf,
  diagnose,
  type Diagnosis,
  evaluateOperands,
  missingName,
  namesOf,
  type Operand,
  QUERIES_MAX,
  SERIES_MAX,
  valuesOf,
} from "./diagnosis";
import { readPanels, writePanels } from "./panel_state";
import { type QueryResult, seriesOf } from "./result";
import { replaceName, similarNames } from "./spelling";
import { type Expr, formatExpr, hasSeries } from "./syntax_tree";

/** For all queries of one diagnosis together. */
const TIMEOUT_MS = 15_000;
const VALUES_SHOWN = 5;
const NAMES_SHOWN = 12;
const EXPRESSION_CHARS_MAX = 300;

interface OperandTreeProps {
  expr: string;
  atMs: number | undefined;
  /** The result is known to be empty, so only the empty operands are followed. */
  isEmpty: boolean;
}

async function requestDiagnosis({ expr, atMs, isEmpty }: OperandTreeProps, signal: AbortSignal): Promise<Diagnosis> {
  const post = async <T,>(route: string, fields: Record<string, string>) =>
    (await request<T>(`api/v1/${route}`, { method: "POST", body: new URLSearchParams(fields), signal })).value;
  const deadlineMs = performance.now() + TIMEOUT_MS;
  return (isEmpty ? diagnose : evaluateOperands)(await post<Expr>("parse_query", { query: expr }), async (query) => {
    const timeout = `${Math.max(1, Math.round(deadlineMs - performance.now()))}ms`;
    const fields = {
      query,
      timeout,
      limit: `${SERIES_MAX + 1}`,
      ...(atMs !== undefined && { time: `${atMs / 1000}` }),
    };
    return seriesOf(await post<QueryResult>("query", fields)).map(({ labels }) => labels);
  });
}

/** Evaluates the operands at `atMs`, or now. An automatic refresh does not repeat that. */
export function OperandTree(props: OperandTreeProps) {
  const { expr, atMs, isEmpty } = props;
  const [shownMs] = useState(atMs ?? Date.now());
  const [{ root, isComplete, failure }, setDiagnosis] = useState<Partial<Diagnosis>>({});
  useEffect(() => {
    const ending = new AbortController();
    void requestDiagnosis(props, ending.signal)
      .catch((error) => ({ failure: asFailure(error) }))
      .then((diagnosis) => ending.signal.aborted || setDiagnosis(diagnosis));
    return () => ending.abort();
  }, [expr]);
  return (
    <>
      <p>
        <strong>{isEmpty ? "The result is empty." : "Operands"}</strong>{" "}
        <span class="muted">
          {isEmpty && "These are its operands "}at <Time at={shownMs} />
          {isEmpty && (
            <>
              . To look for a metric, use <a href="explore">Explore</a>.
            </>
          )}
        </span>
      </p>
      {root && <Suggestions root={root} />}
      {root ? (
        <ul class="operands">
          <OperandView {...root} />
        </ul>
      ) : (
        !failure && <Loading />
      )}
      {failure && <FailureNotice failure={failure}>The remaining operands were not evaluated.</FailureNotice>}
      {isComplete === false && !failure && (
        <Notice tone="info" title={`Only ${QUERIES_MAX} operands were evaluated.`}>
          To go further, run one of them as a query.
        </Notice>
      )}
    </>
  );
}

function missingNames(operand: Operand): string[] {
  return [missingName(operand) ?? [], ...operand.operands.map(missingNames)].flat();
}

/** Each suggestion links to this page, with the name replaced in its expressions. */
function Suggestions({ root }: { root: Operand }) {
  const missing = [...new Set(missingNames(root))];
  const names = useAnswer<string[]>(missing.length > 0 ? "api/v1/label/__name__/values" : undefined).answer?.value;
  const suggested = useMemo(
    () => missing.map((typed) => ({ typed, similar: similarNames(typed, names ?? []) })),
    [root, names],
  );
  const correctedUrl = (typed: string, name: string) => {
    const correct = (expr: string) => replaceName(expr, typed, name);
    const panels = readPanels(location.search).map((it) => ({
      ...it,
      expr: correct(it.expr),
      otherExprs: it.otherExprs.map(correct),
    }));
    return `query${writePanels(panels)}`;
  };
  return (
    <>
      {suggested
        .filter(({ similar }) => similar.length > 0)
        .map(({ typed, similar }) => (
          <Notice tone="info" title={`No metric is named ${typed}.`}>
            Did you mean{" "}
            {similar.map((name, i) => (
              <>
                {i > 0 && " or "}
                <a class="code" href={correctedUrl(typed, name)}>
                  {name}
                </a>
              </>
            ))}
            ?
          </Notice>
        ))}
    </>
  );
}

function OperandView(operand: Operand) {
  const { node, series, isTruncated, error, operands } = operand;
  const type = node.type === "stringLiteral" ? "string" : "scalar";
  const status = error ? "failed" : hasSeries(node) ? "not evaluated" : type;
  const text = formatExpr(node);
  return (
    <li>
      <p>
        <Badge tone={error ? "bad" : !series ? "plain" : series.length > 0 ? "good" : "warn"}>
          {isTruncated && "more than "}
          {series ? counted(series.length, "series", "series") : status}
        </Badge>{" "}
        <code>{text.length > EXPRESSION_CHARS_MAX ? `${text.slice(0, EXPRESSION_CHARS_MAX)}…` : text}</code>
      </p>
      {!!series?.length && <SeriesList series={series} />}
      {error && !operands.some((it) => it.error) && <div class="mistake">{error}</div>}
      <CauseView {...operand} />
      {operands.length > 0 && (
        <ul>
          {operands.map((it) => (
            <OperandView {...it} />
          ))}
        </ul>
      )}
    </li>
  );
}

function SeriesList({ series }: { series: Labels[] }) {
  const names = namesOf(series);
  const counts = names.slice(0, NAMES_SHOWN).map((name) => {
    const values = valuesOf(series, name).filter((value) => value !== "");
    return `${formatLabelName(name)}: ${counted(values.length, "value")}`;
  });
  return (
    <details>
      <summary class="muted">{counts.join(", ") + (names.length > NAMES_SHOWN ? ", …" : "") || "No labels"}</summary>
      <div class="stack close">
        <Bounded items={series} portion={10} noun="series">
          {(labels) => <SeriesName labels={labels} />}
        </Bounded>
      </div>
    </details>
  );
}

function CauseView(operand: Operand) {
  const cause = causeOf(operand);
  if (!cause) return null;
  const { operands } = operand;
  const titles = operands.length > 1 ? ["Left", "Right"] : ["Values"];
  const columns: Column<string>[] = [
    { title: "Label", kind: "tight", cell: (name) => <code>{formatLabelName(name)}</code> },
    ...titles.map((title, i) => ({
      title,
      cell: (name: string) => <Values all={valuesOf(operands[i]!.series!, name)} />,
    })),
  ];
  return (
    <Notice tone="warn" title={cause.text}>
      {cause.modifier && (
        <>
          They match with <code>{cause.modifier}</code>.{" "}
        </>
      )}
      {operands.some((it) => it.isTruncated) && `This is based on the first ${formatCount(SERIES_MAX)} series only.`}
      {cause.names && <Table noun="labels" columns={columns} rows={cause.names} portion={10} />}
    </Notice>
  );
}

function Values({ all }: { all: string[] }) {
  const values = all.filter((value) => value !== "");
  const notes = [
    values.length > VALUES_SHOWN ? `and ${formatCount(values.length - VALUES_SHOWN)} more` : [],
    values.length === all.length ? [] : values.length > 0 ? "or missing" : "missing",
  ];
  return (
    <>
      <Chips texts={values.slice(0, VALUES_SHOWN).map(quote)} /> <em>{notes.flat().join(", ")}</em>
    </>
  );
}
