// The entry point of Explore's bundle: the list of metrics, the controls, and the chosen metric.

import { useMemo, useState } from "preact/hooks";
import { useAnswer } from "../api/use_answer";
import { Filters } from "../pages/explore/filters";
import { type Metadata, metadataOf } from "../pages/explore/metric";
import { MetricList } from "../pages/explore/metric_list";
import { MetricView } from "../pages/explore/metric_view";
import { changeState, type Scope } from "../pages/explore/scope";
import { readState } from "../pages/explore/state";
import { gridOf } from "../pages/query/panel_state";
import { CopyLinkButton } from "../parts/export";
import { Empty } from "../parts/layout";
import { TimeControls } from "../parts/time_controls";
import { address } from "../shell/address";
import { useStore } from "../store";

export function Explore() {
  const state = readState(useStore(address).search);
  const { metric, rangeMs, endMs } = state;
  const [refreshes, setRefreshes] = useState(0);
  const time = useMemo(() => {
    const round = Date.now();
    return { round, grid: gridOf({ rangeMs, endMs, resolution: "medium" }, round) };
  }, [metric, rangeMs, endMs, refreshes]);
  const scope: Scope = { ...state, ...time };
  const described = useAnswer<Record<string, Metadata[]>>("api/v1/metadata");
  const metadata = described.answer?.value ?? {};
  return (
    <div class="explorer">
      <MetricList scope={scope} metadata={metadata} />
      <div class="stack">
        <div class="row apart">
          <div class="row">
            <TimeControls state={{ rangeMs, endMs, isRange: true }} onChange={changeState} />
          </div>
          <button onClick={() => setRefreshes(refreshes + 1)}>Refresh</button>
        </div>
        <div class="row apart">
          <Filters scope={scope} />
          <CopyLinkButton />
        </div>
        {metric === "" ? (
          <div class="card">
            <Empty>Choose a metric to see its graph, and to break it down by label.</Empty>
          </div>
        ) : (
          (described.answer || described.failure) && (
            <MetricView key={metric} scope={scope} metadata={metadataOf(metric, metadata)} />
          )
        )}
      </div>
    </div>
  );
}
