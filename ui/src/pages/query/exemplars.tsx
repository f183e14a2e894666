// The exemplars of a graph's query: how they are requested, and their table.

import { useMemo } from "preact/hooks";
import type { Failure } from "../../api/failure";
import { withParameters } from "../../api/request";
import { useAnswer } from "../../api/use_answer";
import { type Column, Table } from "../../parts/table";
import { LabelChips, SeriesName, Time } from "../../parts/values";
import type { Labels } from "../../text/labels";
import type { Grid } from "./panel_state";
import { parseValue } from "./result";

export interface Exemplar {
  series: Labels;
  labels: Labels;
  seconds: number;
  value: number;
}

type ExemplarsAnswer = { seriesLabels: Labels; exemplars: { labels: Labels; value: string; timestamp: number }[] }[];

/** The exemplars of `expr`, highest value first. Without an expression, nothing is requested. */
export function useExemplars(expr: string | undefined, grid: Grid): { exemplars?: Exemplar[]; failure?: Failure } {
  const parameters = { query: expr, start: grid.startMs / 1000, end: grid.endMs / 1000 };
  const pathAt = () => withParameters("api/v1/query_exemplars", parameters);
  // The exemplars stay while those of a refreshed graph are requested.
  const subject = expr && `exemplars of ${expr}`;
  const { answer, failure } = useAnswer<ExemplarsAnswer>(subject, { pathAt, asForm: true, round: grid.endMs });
  const exemplars = useMemo(
    () =>
      answer?.value
        .flatMap(({ seriesLabels: series, exemplars }) =>
          exemplars.map(({ labels, value, timestamp }) => ({
            series,
            labels,
            seconds: timestamp,
            value: parseValue(value),
          })),
        )
        .filter(({ value }) => Number.isFinite(value))
        .sort((a, b) => b.value - a.value),
    [answer],
  );
  return { exemplars, failure };
}

const COLUMNS: Column<Exemplar>[] = [
  { title: "Exemplar", cell: ({ labels }) => <LabelChips labels={labels} /> },
  { title: "Series", kind: "wide", cell: ({ series }) => <SeriesName labels={series} /> },
  { title: "Time", kind: "tight", cell: ({ seconds }) => <Time at={seconds * 1000} />, order: (it) => it.seconds },
  { title: "Value", kind: "number", cell: ({ value }) => <code>{value}</code>, order: (it) => it.value },
];

/** The markers on the canvas cannot be selected or reached by keyboard; the rows of this table can. */
export function ExemplarTable({ exemplars }: { exemplars: Exemplar[] }) {
  const empty = "The selected series have no exemplars in this range.";
  return <Table noun="exemplars" columns={COLUMNS} rows={exemplars} portion={10} empty={empty} />;
}
