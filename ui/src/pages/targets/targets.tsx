// The targets page: what all gateways scrape, how that goes, and which targets relabeling has dropped.

import { useState } from "preact/hooks";
import { withParameters } from "../../api/request";
import { useAnswer } from "../../api/use_answer";
import { Bounded } from "../../parts/bounded";
import { ParameterSwitch, Search } from "../../parts/fields";
import { Badge, Card, Empty } from "../../parts/layout";
import { Loaded } from "../../parts/notice";
import { type Column, Table } from "../../parts/table";
import { LabelChips, Time, WebLink } from "../../parts/values";
import { useParameter } from "../../shell/address";
import { formatElapsed } from "../../text/duration";
import { formatSeries, type Labels } from "../../text/labels";
import { formatCount } from "../../text/number";
import { isFound } from "../../text/search";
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
}

interface Targets {
  activeTargets: ActiveTarget[];
  droppedTargets: DiscoveredTarget[];
  droppedTargetCounts: Record<string, number> | null;
}

/** No pool has this name, so the answer has only the number of dropped targets of each pool. */
const COUNTS_PATH = "api/v1/targets?state=dropped&scrapePool=__none__";
/** With more dropped targets than this, a pool's list is loaded only on request. */
const LOADED_AT_ONCE_MAX = 2000;

const TONES = { up: "good", down: "bad", unknown: "plain" } as const;

const ACTIVE_COLUMNS: Column<ActiveTarget>[] = [
  {
    title: "Health",
    cell: ({ health }) => <Badge tone={TONES[health]}>{health}</Badge>,
    order: ({ health }) => health,
  },
  {
    title: "Target",
    kind: "wide",
    order: ({ scrapeUrl }) => scrapeUrl,
    cell: ({ scrapeUrl, globalUrl, labels, lastError }) => (
      <div class="stack close">
        <code>
          <WebLink url={globalUrl} text={scrapeUrl} />
        </code>
        <LabelChips labels={labels} />
        {lastError && <span class="mistake text">{lastError}</span>}
      </div>
    ),
  },
  { title: "Every", kind: "number", cell: ({ scrapeInterval }) => scrapeInterval },
  { title: "Last scrape", kind: "number", cell: ({ lastScrape }) => <Time at={lastScrape} isRelative /> },
  {
    title: "Took",
    kind: "number",
    cell: (it) => formatElapsed(it.lastScrapeDuration),
    order: (it) => it.lastScrapeDuration,
  },
];

const DROPPED_COLUMNS: Column<DiscoveredTarget>[] = [
  {
    title: "Discovered labels",
    kind: "wide",
    cell: ({ discoveredLabels }) => <LabelChips labels={discoveredLabels} />,
  },
];

export function TargetsPage() {
  const state = useParameter("state");
  const isDropped = state === "dropped";
  const asked = useAnswer<Targets>(isDropped ? COUNTS_PATH : "api/v1/targets?state=active", { everyMs: 5000 });
  const [opened, setOpened] = useState<DiscoveredTarget>();
  const steps: Column<DiscoveredTarget> = {
    title: "Relabeling",
    kind: "tight",
    cell: (target) => <button onClick={() => setOpened(target)}>Steps</button>,
  };
  return (
    <>
      <div class="row">
        <Search label="Search pools, URLs and labels" />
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
      </div>
      <Loaded asked={asked}>
        {(targets) =>
          isDropped ? (
            <Dropped counts={targets.droppedTargetCounts ?? {}} steps={steps} />
          ) : (
            <Active targets={targets.activeTargets} health={state} steps={steps} />
          )
        }
      </Loaded>
      {opened && <RelabelDialog target={opened} onClose={() => setOpened(undefined)} />}
    </>
  );
}

function byPool<T extends DiscoveredTarget>(targets: T[]): Map<string, T[]> {
  const pools = new Map<string, T[]>();
  for (const target of targets) {
    if (!pools.has(target.scrapePool)) pools.set(target.scrapePool, []);
    pools.get(target.scrapePool)!.push(target);
  }
  return pools;
}

function Active({
  targets,
  health,
  steps,
}: {
  targets: ActiveTarget[];
  health: string;
  steps: Column<DiscoveredTarget>;
}) {
  const search = useParameter("search");
  const isWanted = (it: ActiveTarget) =>
    ["", it.health].includes(health) && isFound(search, it.scrapePool, it.scrapeUrl, formatSeries(it.labels));
  const [all, found] = [byPool(targets), byPool(targets.filter(isWanted))];
  if (found.size === 0) {
    const text =
      all.size > 0 ? "No target matches." : "There are no targets. Add them with scrape_configs in the configuration.";
    return (
      <div class="card">
        <Empty>{text}</Empty>
      </div>
    );
  }
  const summary = (pool: ActiveTarget[]) => {
    const up = pool.filter((target) => target.health === "up").length;
    const tone = pool.some((target) => target.health === "down") ? "bad" : up === pool.length ? "good" : "plain";
    return (
      <Badge tone={tone}>
        {formatCount(up)} of {formatCount(pool.length)} up
      </Badge>
    );
  };
  return (
    <Bounded items={[...found]} portion={30} noun="scrape pools">
      {([pool, rows]) => (
        <Card key={pool} title={pool} aside={summary(all.get(pool)!)}>
          <Table<ActiveTarget> noun="targets" columns={[...ACTIVE_COLUMNS, steps]} rows={rows} portion={25} />
        </Card>
      )}
    </Bounded>
  );
}

function Dropped({ counts, steps }: { counts: Record<string, number>; steps: Column<DiscoveredTarget> }) {
  const pools = Object.entries(counts).filter(([, count]) => count > 0);
  if (pools.length === 0)
    return (
      <div class="card">
        <Empty>There are no dropped targets, or you lack the permission to see them.</Empty>
      </div>
    );
  const isFew = pools.reduce((sum, [, count]) => sum + count, 0) <= LOADED_AT_ONCE_MAX;
  return (
    <Bounded items={pools} portion={30} noun="scrape pools">
      {([pool, count]) => <DroppedPool key={pool} pool={pool} count={count} isFew={isFew} steps={steps} />}
    </Bounded>
  );
}

/** The list is loaded once, because it can have hundreds of megabytes. Only the count is kept up to date. */
function DroppedPool({
  pool,
  count,
  isFew,
  steps,
}: {
  pool: string;
  count: number;
  isFew: boolean;
  steps: Column<DiscoveredTarget>;
}) {
  const search = useParameter("search");
  const [isOpen, setOpen] = useState(isFew);
  const asked = useAnswer<Targets>(
    isOpen ? withParameters("api/v1/targets", { state: "dropped", scrapePool: pool }) : undefined,
  );
  const show = ({ droppedTargets }: Targets) => {
    const rows = droppedTargets.filter((it) => isFound(search, pool, formatSeries(it.discoveredLabels)));
    if (rows.length === 0) return <Empty>No dropped target matches.</Empty>;
    return <Table noun="dropped targets" columns={[...DROPPED_COLUMNS, steps]} rows={rows} portion={25} />;
  };
  return (
    <Card title={pool} aside={<Badge tone="plain">{formatCount(count)} dropped</Badge>}>
      {isOpen ? (
        <Loaded asked={asked}>{show}</Loaded>
      ) : (
        <Empty>
          <button onClick={() => setOpen(true)}>Load targets</button>
        </Empty>
      )}
    </Card>
  );
}
