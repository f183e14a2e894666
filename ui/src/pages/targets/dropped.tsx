// The targets that relabeling has dropped, by scrape pool.

import { useState } from "preact/hooks";
import { withParameters } from "../../api/request";
import { useAnswer } from "../../api/use_answer";
import { Bounded } from "../../parts/bounded";
import { Badge, Empty, Fold } from "../../parts/layout";
import { Loaded } from "../../parts/notice";
import { type Column, Table } from "../../parts/table";
import { LabelChips } from "../../parts/values";
import { useParameter } from "../../shell/address";
import { formatSeries } from "../../text/labels";
import { formatCount } from "../../text/number";
import { isFound } from "../../text/search";
import type { DiscoveredTarget } from "./relabel";

/** With more dropped targets than this, a pool's list is loaded only when the user expands it. */
const LOADED_AT_ONCE_MAX = 2000;

const LABELS: Column<DiscoveredTarget> = {
  title: "Discovered labels",
  kind: "wide",
  cell: ({ discoveredLabels }) => <LabelChips labels={discoveredLabels} />,
};

export function Dropped({ counts, steps }: { counts: Record<string, number>; steps: Column<DiscoveredTarget> }) {
  const chosen = useParameter("pool");
  const pools = Object.entries(counts).filter(([pool, count]) => count > 0 && ["", pool].includes(chosen));
  const isFew = pools.reduce((sum, [, count]) => sum + count, 0) <= LOADED_AT_ONCE_MAX;
  return (
    <div class="card folds">
      {pools.length === 0 && <Empty>There are no dropped targets, or you lack the permission to see them.</Empty>}
      <Bounded items={pools} portion={30} noun="scrape pools">
        {([pool, count]) => <DroppedPool key={pool} pool={pool} count={count} isFew={isFew} steps={steps} />}
      </Bounded>
    </div>
  );
}

interface PoolProps {
  pool: string;
  count: number;
  isFew: boolean;
  steps: Column<DiscoveredTarget>;
}

/** The list is loaded once, because it can have hundreds of megabytes. Only the count is kept up to date. */
function DroppedPool({ pool, count, isFew, steps }: PoolProps) {
  const search = useParameter("search");
  const [isOpen, setOpen] = useState(isFew);
  const asked = useAnswer<{ droppedTargets: DiscoveredTarget[] }>(
    isOpen ? withParameters("api/v1/targets", { state: "dropped", scrapePool: pool }) : undefined,
  );
  const show = ({ droppedTargets }: { droppedTargets: DiscoveredTarget[] }) => {
    const rows = droppedTargets.filter((it) => isFound(search, pool, formatSeries(it.discoveredLabels)));
    const empty = "No dropped target matches.";
    return <Table noun="dropped targets" columns={[LABELS, steps]} rows={rows} portion={25} empty={empty} />;
  };
  const badge = <Badge tone="plain">{formatCount(count)} dropped</Badge>;
  return (
    <Fold title={pool} badges={badge} isOpen={isOpen} onToggle={setOpen}>
      <Loaded asked={asked}>{show}</Loaded>
    </Fold>
  );
}
