// The archive page: which days each tier has, and how much room they take.

import { useAnswer } from "../api/use_answer";
import { Badge, Card, Empty, Facts, type Tone } from "../parts/layout";
import { Loaded, Notice } from "../parts/notice";
import { type Column, Table } from "../parts/table";
import { Tasks } from "../parts/tasks";
import { Time } from "../parts/values";
import { formatDuration } from "../text/duration";
import { counted, formatBytes, formatCount } from "../text/number";
import { formatTime } from "../text/time";

interface ArchiveStatus {
  archive: string;
  state: "none" | "joining" | "used" | "read-only" | "refused";
  error?: string;
  damaged?: { partition: number; start_ms: number; end_ms: number; error: string }[];
}

interface Span {
  start: number;
  end: number;
  files: number;
  bytes: number;
}

export interface Tier {
  resolution: string;
  retentionSeconds: number | null;
  files: number;
  bytes: number;
  rows: number;
  spans: Span[];
}

const STATES: Record<ArchiveStatus["state"], [Tone, label: string, meaning: string]> = {
  none: [
    "plain",
    "none",
    "This cluster has no archive. The ingesters keep all samples; set --archive.url to archive older ones.",
  ],
  joining: ["warn", "connecting", "Object storage has not responded yet."],
  used: ["good", "active", "Samples are uploaded and queried."],
  "read-only": [
    "warn",
    "read-only",
    "Queries read it, but uploads are paused: it is a local directory on one of several nodes.",
  ],
  refused: ["bad", "rejected", "The node does not use it."],
};

const DAY_S = 86_400;

/** The archive counts days in UTC, whatever the user's time zone is. */
const day = (seconds: number) => formatTime(seconds * 1000, "utc").slice(0, 10);

/** A day ends with its midnight, which has the next day's date. */
const lastDay = ({ end }: Span) => day(end - 1);

export function formatRetention({ retentionSeconds }: Tier): string {
  return retentionSeconds ? formatDuration(retentionSeconds * 1000) : "unlimited";
}

const TIER_COLUMNS: Column<Tier>[] = [
  { title: "Tier", cell: ({ resolution }) => <strong>{resolution}</strong> },
  { title: "Retention", kind: "tight", cell: formatRetention },
  { title: "First day", kind: "tight", cell: ({ spans }) => (spans[0] ? day(spans[0].start) : "–") },
  { title: "Last day", kind: "tight", cell: ({ spans }) => (spans[0] ? lastDay(spans.at(-1)!) : "–") },
  { title: "Files", kind: "number", cell: ({ files }) => formatCount(files) },
  { title: "Rows", kind: "number", cell: ({ rows }) => formatCount(rows) },
  { title: "Size", kind: "number", cell: ({ bytes }) => formatBytes(bytes) },
];

export function ArchivePage() {
  const status = useAnswer<ArchiveStatus>("api/v1/status/archive", { everyMs: 10_000 });
  const timeline = useAnswer<{ tiers: Tier[] }>("api/v1/status/archive/timeline", { everyMs: 30_000 });
  return (
    <>
      <Card title="Timeline">
        <Loaded asked={timeline}>
          {({ tiers }) => (
            <>
              <Timeline tiers={tiers} />
              {tiers.length > 0 && <Table noun="tiers" columns={TIER_COLUMNS} rows={tiers} />}
            </>
          )}
        </Loaded>
      </Card>
      <div class="columns">
        <Card title="Storage">
          <Loaded asked={status}>{(value) => <StoreState {...value} />}</Loaded>
        </Card>
        <Card title="Tasks">
          <Tasks />
        </Card>
      </div>
    </>
  );
}

function StoreState({ archive, state, error, damaged = [] }: ArchiveStatus) {
  const [tone, label, meaning] = STATES[state];
  return (
    <>
      <Facts
        facts={[
          ["Location", <code>{archive || "–"}</code>],
          [
            "State",
            <>
              <Badge tone={tone}>{label}</Badge> {meaning}
            </>,
          ],
        ]}
      />
      {error && (
        <Notice tone="bad" title="The archive has a problem.">
          {error}
        </Notice>
      )}
      {damaged.map(({ partition, start_ms, end_ms, error: remedy }) => (
        <Notice tone="bad" title={`Partition ${partition} has samples that cannot be read.`}>
          They are between <Time at={start_ms} /> and <Time at={end_ms} />: {remedy}
        </Notice>
      ))}
    </>
  );
}

function Timeline({ tiers }: { tiers: Tier[] }) {
  const spans = tiers.flatMap((tier) => tier.spans);
  if (spans.length === 0) return <Empty>No day has been archived yet. All samples are in the ingesters.</Empty>;
  const now = Date.now() / 1000;
  const first = spans.reduce((min, { start }) => Math.min(min, start), now - DAY_S);
  const last = spans.reduce((max, { end }) => Math.max(max, end), now);
  const percent = (seconds: number) => `${(100 * seconds) / (last - first)}%`;
  return (
    <div class="timeline">
      {tiers.map(({ resolution, spans: own, retentionSeconds: kept }) => (
        <>
          <strong>{resolution}</strong>
          <div
            class={`lane tier-${resolution}`}
            role="img"
            aria-label={`Tier ${resolution} has ${counted(daysOf(own), "day")}`}
          >
            {own.map((span) => (
              <span
                style={{ left: percent(span.start - first), width: percent(span.end - span.start) }}
                title={describe(span)}
              />
            ))}
            {!!kept && now - kept > first && (
              <i style={{ left: percent(now - kept - first) }} title="Retention ends here" />
            )}
          </div>
        </>
      ))}
      <div class="axis muted">
        <span>{day(first)}</span>
        <span>{day((first + last) / 2)}</span>
        <span>now</span>
      </div>
      <p class="muted">
        Days are in UTC. A dashed line marks where a tier's retention ends. The newest samples are in the ingesters.
      </p>
    </div>
  );
}

function daysOf(spans: Span[]): number {
  return Math.round(spans.reduce((sum, { start, end }) => sum + end - start, 0) / DAY_S);
}

function describe(span: Span): string {
  return `${day(span.start)} to ${lastDay(span)}: ${counted(span.files, "file")}, ${formatBytes(span.bytes)}`;
}
