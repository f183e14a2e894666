// The timeline of past alerts: a lane for each alert name, or for each alert of the chosen name.

import { useMemo } from "preact/hooks";
import { withParameters } from "../../api/request";
import { useAnswer } from "../../api/use_answer";
import { useBounded } from "../../parts/bounded";
import { Badge, Card, Empty } from "../../parts/layout";
import { Loaded } from "../../parts/notice";
import { type Column, Table } from "../../parts/table";
import { TimeControls } from "../../parts/time_controls";
import { LabelChips, Time } from "../../parts/values";
import { setParameters, useParameter } from "../../shell/address";
import { useZone } from "../../shell/preferences";
import { formatDuration, formatElapsed, parseDuration } from "../../text/duration";
import { formatSeries, type Labels } from "../../text/labels";
import { counted } from "../../text/number";
import { isFound } from "../../text/search";
import { formatTime, parseTime } from "../../text/time";
import { type Grid, gridOf, gridParameters } from "../query/panel_state";
import { type QueryResult, seriesOf } from "../query/result";
import { historyQuery, type Lane, lanesOf, type Period } from "./periods";

const EVERY_MS = 60_000;
const DEFAULT_RANGE_MS = 86_400_000;
const SERIES_MAX = 500;

export function AlertHistory() {
  const [name, search] = [useParameter("alert"), useParameter("search")];
  const [range, end] = [useParameter("range"), useParameter("end")];
  const state = { rangeMs: parseDuration(range) ?? DEFAULT_RANGE_MS, endMs: parseTime(end, "utc"), isRange: true };
  const gridAt = (nowMs: number) => gridOf({ ...state, resolution: "high" }, nowMs);
  const pathAt = (nowMs: number) => {
    // Each sample covers the step before it, so the last step has to reach beyond the end.
    const { startMs, endMs, stepMs } = gridAt(nowMs);
    const steps = gridParameters({ startMs: startMs + stepMs, endMs: endMs + stepMs, stepMs });
    return withParameters("api/v1/query_range", { query: historyQuery(name, stepMs), ...steps, limit: SERIES_MAX });
  };
  const asked = useAnswer<QueryResult>(pathAt(0), { pathAt, everyMs: end ? undefined : EVERY_MS });
  const { answer, askedMs = 0 } = asked;
  const axis = { ...gridAt(askedMs), endMs: state.endMs ?? askedMs };
  const all = useMemo(() => (answer ? lanesOf(seriesOf(answer.value), axis.stepMs, axis.endMs) : []), [answer]);
  const lanes = all.filter(({ labels }) => isFound(search, formatSeries(labels)));
  const change = (changed: Partial<typeof state>) => {
    const { rangeMs, endMs } = { ...state, ...changed };
    setParameters({ range: formatDuration(rangeMs), end: endMs === undefined ? "" : formatTime(endMs, "utc") });
  };
  const link = (alert?: string) => withParameters("alerts", { by: "history", range, end, alert });
  return (
    <Card title={name ? `History of ${name}` : "History"} aside={name && <a href={link()}>All alerts</a>}>
      <div class="row controls">
        <TimeControls state={state} onChange={change} />
      </div>
      <Loaded asked={asked}>
        {() =>
          lanes.length === 0 ? (
            <Empty>
              {all.length > 0
                ? `No alert ${name ? "" : "name "}matches.`
                : "No alert was pending or firing in this range."}
            </Empty>
          ) : (
            <>
              <Timeline lanes={lanes} axis={axis} link={name ? undefined : link} />
              {name && <Periods lanes={lanes} />}
            </>
          )
        }
      </Loaded>
      <p class="muted">
        From the <code>ALERTS</code> series, in steps of {formatDuration(axis.stepMs)}. Built-in alerts are not
        recorded.
      </p>
    </Card>
  );
}

/** With `link`, the lanes are alert names. */
function Timeline({ lanes, axis, link }: { lanes: Lane[]; axis: Grid; link?: (name?: string) => string }) {
  const [shown, more] = useBounded(lanes, 30, "alerts");
  const zone = useZone();
  const percent = (ms: number) => `${(100 * ms) / (axis.endMs - axis.startMs)}%`;
  const describe = ({ state, startMs, endMs, count }: Period) =>
    `${counted(count, "alert")} ${state} from ${formatTime(startMs, zone)} to ${formatTime(endMs, zone)}`;
  return (
    <>
      <div class="timeline history">
        {shown.map(({ labels, periods }) => (
          <>
            <div>
              {link ? <a href={link(labels.alertname)}>{labels.alertname}</a> : <OwnLabels labels={labels} />}{" "}
              <small class="muted">{summary(periods)}</small>
            </div>
            <div class="lane" role="img" aria-label={`Timeline: ${summary(periods)}`}>
              {periods.map((period) => (
                <span
                  class={period.state === "pending" ? "pending" : "firing"}
                  style={{
                    left: percent(period.startMs - axis.startMs),
                    width: percent(period.endMs - period.startMs),
                  }}
                  title={describe(period)}
                />
              ))}
            </div>
          </>
        ))}
        <div class="axis muted">
          <Time at={axis.startMs} />
          <Time at={(axis.startMs + axis.endMs) / 2} />
          <Time at={axis.endMs} />
        </div>
        <p class="row">
          <span class="swatch firing" /> Firing <span class="swatch pending" /> Pending
        </p>
      </div>
      {more}
    </>
  );
}

function summary(periods: Period[]): string {
  const firing = periods.filter(({ state }) => state !== "pending");
  const ms = firing.reduce((sum, { startMs, endMs }) => sum + endMs - startMs, 0);
  return firing.length > 0
    ? `fired ${counted(firing.length, "time")}, for ${formatElapsed(ms / 1000)}`
    : "only pending";
}

function OwnLabels({ labels: { alertname, ...others } }: { labels: Labels }) {
  return Object.keys(others).length > 0 ? <LabelChips labels={others} /> : <>{alertname}</>;
}

type Row = Period & { labels: Labels };

const COLUMNS: Column<Row>[] = [
  { title: "State", cell: ({ state }) => <Badge tone={state === "pending" ? "warn" : "bad"}>{state}</Badge> },
  { title: "Alert", kind: "wide", cell: ({ labels }) => <OwnLabels labels={labels} /> },
  { title: "From", kind: "tight", cell: ({ startMs }) => <Time at={startMs} />, order: (it) => it.startMs },
  { title: "To", kind: "tight", cell: ({ endMs }) => <Time at={endMs} />, order: (it) => it.endMs },
  {
    title: "Duration",
    kind: "number",
    cell: ({ startMs, endMs }) => formatElapsed((endMs - startMs) / 1000),
    order: ({ startMs, endMs }) => endMs - startMs,
  },
];

/** The bars cannot be selected or reached by keyboard; the rows of this table can. */
function Periods({ lanes }: { lanes: Lane[] }) {
  const rows = lanes.flatMap(({ labels, periods }) => periods.map((period) => ({ ...period, labels })));
  return <Table noun="periods" columns={COLUMNS} rows={rows.sort((a, b) => b.startMs - a.startMs)} portion={20} />;
}
