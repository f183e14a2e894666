// A result as a table, with the buckets of native histograms.

import { useState } from "preact/hooks";
import { Bounded } from "../../parts/bounded";
import { Bar } from "../../parts/layout";
import { type Column, Table } from "../../parts/table";
import { SeriesName, Time } from "../../parts/values";
import { formatSeries } from "../../text/labels";
import { counted } from "../../text/number";
import {
  type Bucket,
  formatBucket,
  type Histogram,
  parseValue,
  type QueryResult,
  type Sample,
  type Series,
} from "./result";

export function ResultTable({ series, type }: { series: Series[]; type: QueryResult["resultType"] }) {
  const hasLabels = type === "vector" || type === "matrix";
  const columns: Column<Series>[] = [
    {
      title: hasLabels ? "Series" : "Type",
      kind: "wide",
      cell: ({ labels }) => (hasLabels ? <SeriesName labels={labels} /> : type),
      order: ({ labels }) => formatSeries(labels),
    },
    {
      title: "Value",
      kind: "number",
      cell: ({ samples }) => (type === "matrix" ? <Samples samples={samples} /> : <Value value={samples[0]![1]} />),
      order: ({ samples }) => orderOf(samples.at(-1)![1]),
    },
  ];
  return <Table noun="series" columns={columns} rows={series} portion={type === "matrix" ? 50 : 200} />;
}

/** NaN would leave the order to chance. */
function orderOf(value: Sample[1]): number {
  const number = parseValue(typeof value === "string" ? value : value.count);
  return Number.isNaN(number) ? -Infinity : number;
}

function Samples({ samples }: { samples: Sample[] }) {
  return (
    <Bounded items={samples} portion={20} noun="samples">
      {([seconds, value]) => (
        <div>
          <Value value={value} />{" "}
          <span class="muted">
            @ <Time at={seconds * 1000} />
          </span>
        </div>
      )}
    </Bounded>
  );
}

function Value({ value }: { value: Sample[1] }) {
  return typeof value === "string" ? <code>{value}</code> : <HistogramValue {...value} />;
}

function HistogramValue({ count, sum, buckets = [] }: Histogram) {
  const [isOpen, setOpen] = useState(false);
  const most = buckets.reduce((max, bucket) => Math.max(max, Number(bucket[3])), 0);
  const columns: Column<Bucket>[] = [
    { title: "Bucket", kind: "tight", cell: (bucket) => <code>{formatBucket(bucket)}</code> },
    { title: "Count", kind: "number", cell: (bucket) => <code>{bucket[3]}</code> },
    { title: "Share", cell: (bucket) => <Bar share={Number(bucket[3]) / most} /> },
  ];
  return (
    <details onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <code>
          count {count}, sum {sum}
        </code>
        , {counted(buckets.length, "bucket")}
      </summary>
      {isOpen && <Table noun="buckets" columns={columns} rows={buckets} />}
    </details>
  );
}
