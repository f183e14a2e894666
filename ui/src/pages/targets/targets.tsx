// The targets page: every scrape job with its targets on all gateways, or with the reason why it has none.

import { useState } from "preact/hooks";
import { withParameters } from "../../api/request";
import { tenant } from "../../api/session";
import { useAnswer } from "../../api/use_answer";
import { Bounded } from "../../parts/bounded";
import { ParameterSwitch, Search, Select } from "../../parts/fields";
import { Badge, Empty, Fold } from "../../parts/layout";
import { Loaded, Notice } from "../../parts/notice";
import { SourceBadge, SourcesSwitch, useAllSources, useSourcesQuery } from "../../parts/sources_switch";
import { type Column, Table } from "../../parts/table";
import { LabelChips, Time, WebLink } from "../../parts/values";
import { setParameters, useParameter } from "../../shell/address";
import { formatElapsed } from "../../text/duration";
import { formatSeries, type Labels } from "../../text/labels";
import { counted, formatCount } from "../../text/number";
import { isFound } from "../../text/search";
import { KubernetesLink } from "../kubernetes";
import { Dropped } from "./dropped";
import { type DiscoveredTarget, RelabelDialog } from "./relabel";

interface ActiveTarget extends DiscoveredTarget {
  labels: Labels;
  scrapeUrl: string;
  globalUrl: string;
  lastError: string;
  lastScrape: string;
  lastScrapeDuration: number;
  health: "up" | "down" | "unknown";
  scrapeInterval: string;
  source?: string;
}

interface Targets {
  activeTargets: ActiveTarget[];
  /** `null` for a request with a tenant. */
  droppedTargetCounts: Record<string, number> | null;
}

/** Needs the permission `cluster`. */
interface ScrapePools {
  scrapePools: string[];
  discoveryErrors?: Record<string, string>;
}

interface Pool {
  name: string;
  targets: ActiveTarget[];
  dropped: number;
  error?: string;
  /** Whether the login could see an error. */
  isErrorKnown: boolean;
}

/** No pool has this name, so the answer has only the number of dropped targets of each pool. */
const COUNTS_PATH = "api/v1/targets?state=dropped&scrapePool=__none__";

const EVERY_MS = 5000;

const TONES = { up: "good", down: "bad", unknown: "plain" } as const;

const COLUMNS: Column<ActiveTarget>[] = [
  {
    title: "State",
    cell: ({ health }) => <Badge tone={TONES[health]}>{health}</Badge>,
    order: ({ health }) => health,
  },
  {
    title: "Endpoint",
    kind: "wide",
    order: ({ scrapeUrl }) => scrapeUrl,
    cell: ({ scrapeUrl, globalUrl, labels, lastError, source }) => (
      <div class="stack close">
        <code>
          {/* A source could show one URL and link to another. */}
          <WebLink url={source ? "" : globalUrl} text={scrapeUrl} /> <SourceBadge source={source} />
        </code>
        <LabelChips labels={labels} />
        {lastError && <span class="mistake text">{lastError}</span>}
      </div>
    ),
  },
  { title: "Interval", kind: "number", cell: ({ scrapeInterval }) => scrapeInterval },
  { title: "Last scrape", kind: "number", cell: ({ lastScrape }) => <Time at={lastScrape} isRelative /> },
  {
    title: "Duration",
    kind: "number",
    cell: (it) => formatElapsed(it.lastScrapeDuration),
    order: (it) => it.lastScrapeDuration,
  },
];

export function TargetsPage() {
  const [state, chosen] = [useParameter("state"), useParameter("pool")];
  const isDropped = state === "dropped";
  const sources = useSourcesQuery();
  // All pools are requested, since some logins learn their names only from their targets.
  const active = useAnswer<Targets>(isDropped ? undefined : `api/v1/targets?state=active${sources}`, {
    everyMs: EVERY_MS,
  });
  const dropped = useAnswer<Targets>(COUNTS_PATH, { everyMs: 2 * EVERY_MS });
  const jobs = useAnswer<ScrapePools>("api/v1/scrape_pools", { everyMs: 2 * EVERY_MS });
  const counts = dropped.answer?.value.droppedTargetCounts ?? {};
  const pools = poolsOf(active.answer?.value.activeTargets ?? [], counts, jobs.answer?.value);
  const names = [...new Set([chosen, "", ...pools.map(({ name }) => name)])].sort();
  const [areOpen, setOpen] = useState(true);
  const [opened, setOpened] = useState<DiscoveredTarget>();
  const steps: Column<DiscoveredTarget> = {
    title: "Relabeling",
    kind: "tight",
    cell: (target) => <button onClick={() => setOpened(target)}>Steps</button>,
  };
  return (
    <>
      <div class="row targets">
        <Search label="Search pools, URLs and labels" />
        <Select
          label="Scrape pool"
          isLabelHidden
          value={chosen}
          options={names.map((name) => [name, name || "All scrape pools"])}
          onChange={(pool) => setParameters({ pool })}
        />
        <ParameterSwitch
          name="state"
          label="State"
          options={[
            ["", "Active"],
            ["up", "Up"],
            ["down", "Down"],
            ["dropped", "Dropped"],
          ]}
        />
        {!isDropped && <SourcesSwitch />}
        {!isDropped && <button onClick={() => setOpen(!areOpen)}>{areOpen ? "Collapse all" : "Expand all"}</button>}
      </div>
      <KubernetesLink />
      {isDropped ? (
        <Loaded asked={dropped}>{() => <Dropped counts={counts} steps={steps} />}</Loaded>
      ) : (
        <Loaded asked={active}>{() => <Active key={areOpen} pools={pools} areOpen={areOpen} steps={steps} />}</Loaded>
      )}
      {opened && <RelabelDialog target={opened} onClose={() => setOpened(undefined)} />}
    </>
  );
}

/** Every pool that one of the answers names. Those with an error come first. */
function poolsOf(targets: ActiveTarget[], counts: Record<string, number>, jobs?: ScrapePools): Pool[] {
  const pools = new Map<string, Pool>();
  const pool = (name: string) =>
    pools.get(name) ?? pools.set(name, { name, targets: [], dropped: 0, isErrorKnown: !!jobs }).get(name)!;
  for (const name of jobs?.scrapePools ?? []) pool(name);
  for (const [name, error] of Object.entries(jobs?.discoveryErrors ?? {})) pool(name).error = error;
  for (const [name, count] of Object.entries(counts)) pool(name).dropped = count;
  for (const target of targets) pool(target.scrapePool).targets.push(target);
  return [...pools.values()].sort((a, b) => Number(!a.error) - Number(!b.error) || (a.name < b.name ? -1 : 1));
}

interface ListProps {
  areOpen: boolean;
  steps: Column<DiscoveredTarget>;
}

function Active({ pools, ...list }: ListProps & { pools: Pool[] }) {
  const [search, state, chosen] = [useParameter("search"), useParameter("state"), useParameter("pool")];
  const isWanted = (it: ActiveTarget) =>
    ["", it.health].includes(state) && isFound(search, it.scrapePool, it.scrapeUrl, formatSeries(it.labels));
  const isWantedItself = ({ name, error }: Pool) =>
    (state === "" || (state === "down" && !!error)) && isFound(search, name);
  const found = pools
    .filter(({ name }) => ["", name].includes(chosen))
    .map((pool) => ({ pool, rows: pool.targets.filter(isWanted) }))
    .filter(({ pool, rows }) => rows.length > 0 || isWantedItself(pool));
  const empty =
    pools.length > 0
      ? "No target matches."
      : "No scrape job is loaded. Jobs come from scrape_configs in --config.file.";
  return (
    <div class="card folds">
      {found.length === 0 && <Empty>{empty}</Empty>}
      <Bounded items={found} portion={30} noun="scrape pools">
        {(entry) => <ActivePool key={entry.pool.name} {...entry} {...list} />}
      </Bounded>
    </div>
  );
}

function ActivePool({ pool, rows, areOpen, steps }: ListProps & { pool: Pool; rows: ActiveTarget[] }) {
  const { name, targets, error } = pool;
  const [isOpen, setOpen] = useState(areOpen);
  // Relabeling can be replayed only with the jobs of this cluster, and without external labels.
  const columns = useAllSources() ? COLUMNS : [...COLUMNS, steps];
  const up = targets.filter(({ health }) => health === "up").length;
  const tone = targets.some(({ health }) => health === "down") ? "bad" : up === targets.length ? "good" : "plain";
  const badges = (
    <>
      {targets.length === 0 ? (
        <Badge tone="warn">no targets</Badge>
      ) : (
        <Badge tone={tone}>{`${formatCount(up)} of ${formatCount(targets.length)} up`}</Badge>
      )}
      {error && <Badge tone="bad">discovery error</Badge>}
    </>
  );
  return (
    <Fold title={name} badges={badges} isOpen={isOpen} onToggle={setOpen}>
      {error && (
        <Notice tone="bad" title="Targets may be missing or out of date.">
          <p class="text">{error}</p>
        </Notice>
      )}
      {targets.length === 0 && !error && <NoTargets {...pool} />}
      {rows.length > 0 && <Table<ActiveTarget> noun="targets" columns={columns} rows={rows} portion={25} />}
    </Fold>
  );
}

function NoTargets({ name, dropped, isErrorKnown }: Pool) {
  if (tenant.get()) return <p class="muted">This job has no targets of this tenant.</p>;
  const hint = isErrorKnown ? "Check its files or filters." : "To see its errors, you need the cluster permission.";
  if (dropped === 0) return <p class="muted">Service discovery has found no targets. {hint}</p>;
  return (
    <p class="muted">
      Relabeling has dropped every target.{" "}
      <a href={withParameters("targets", { state: "dropped", pool: name })}>
        Show {counted(dropped, "dropped target")}
      </a>
    </p>
  );
}
