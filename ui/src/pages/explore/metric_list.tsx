// The list of metric names with their help. Filters restrict it to the metrics that have matching series.

import { useAnswer } from "../../api/use_answer";
import { useBounded } from "../../parts/bounded";
import { Search } from "../../parts/fields";
import { Empty } from "../../parts/layout";
import { Loaded } from "../../parts/notice";
import { counted } from "../../text/number";
import { isFound } from "../../text/search";
import { type Metadata, metadataOf } from "./metric";
import { type Scope, useLookup } from "./scope";
import { exploreUrl } from "./state";

const NAMES = "label/__name__/values";

interface MetricListProps {
  scope: Scope;
  metadata: Record<string, Metadata[]>;
}

export function MetricList({ scope, metadata }: MetricListProps) {
  const isFiltered = scope.filters.length > 0;
  const all = useAnswer<string[]>(`api/v1/${NAMES}`);
  const matching = useLookup(isFiltered ? NAMES : undefined, { ...scope, metric: "" });
  return (
    <section class="card" aria-label="Metrics">
      <Search label="Search names and help" />
      <Loaded asked={isFiltered ? matching : all}>
        {(names) => <Names names={names} scope={scope} metadata={metadata} />}
      </Loaded>
    </section>
  );
}

/** A long name wraps between its words. */
export function MetricName({ name }: { name: string }) {
  return <code>{name.split(/(?<=[_.:])/).map((word) => [word, <wbr />])}</code>;
}

function Names({ names, scope, metadata }: MetricListProps & { names: string[] }) {
  const isFiltered = scope.filters.length > 0;
  const found = names.filter((name) => isFound(scope.search, name, metadataOf(name, metadata)?.help ?? ""));
  const [shown, more] = useBounded(found, 100, "metrics");
  if (names.length === 0 && !isFiltered)
    return (
      <Empty>
        There are no metrics yet. <a href="query">Query</a> shows how to send some.
      </Empty>
    );
  return (
    <>
      <p class="muted" role="status">
        {counted(found.length, "metric")}
        {isFiltered && " with these filters"}
      </p>
      <div class="choices">
        {shown.map((name) => (
          <a
            key={name}
            href={exploreUrl({ ...scope, metric: name, view: "", by: "" })}
            aria-current={name === scope.metric}
          >
            <MetricName name={name} />
            <small>{metadataOf(name, metadata)?.help}</small>
          </a>
        ))}
        {more}
      </div>
    </>
  );
}
