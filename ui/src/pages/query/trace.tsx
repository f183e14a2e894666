// Where the time of a query went: phases, operators and partitions as a tree whose branches fold.

import { useState } from "preact/hooks";
import type { TraceNode } from "../../api/request";
import { Bar } from "../../parts/layout";
import { type Column, Table } from "../../parts/table";
import { formatElapsed } from "../../text/duration";
import { formatCount } from "../../text/number";

interface TraceRow {
  node: TraceNode;
  depth: number;
}

export function Trace({ root }: { root: TraceNode }) {
  const [folded, setFolded] = useState<TraceNode[]>([]);
  const rowsOf = (node: TraceNode, depth: number): TraceRow[] => [
    { node, depth },
    ...(folded.includes(node) ? [] : (node.children ?? []).flatMap((child) => rowsOf(child, depth + 1))),
  ];
  const message = ({ node, depth }: TraceRow) => {
    const isFolded = folded.includes(node);
    const toggle = () => setFolded(isFolded ? folded.filter((other) => other !== node) : [...folded, node]);
    return (
      <div class="branch code" style={{ marginLeft: `${Math.min(depth, 12)}rem` }}>
        {node.children?.length ? (
          <button aria-expanded={!isFolded} onClick={toggle}>
            {node.message}
          </button>
        ) : (
          node.message
        )}
      </div>
    );
  };
  const count = (number?: number) => (number === undefined ? "" : formatCount(number));
  const columns: Column<TraceRow>[] = [
    { title: "Operation", kind: "wide", cell: message },
    { title: "Duration", kind: "number", cell: ({ node }) => formatElapsed(node.duration_msec / 1000) },
    { title: "Share", cell: ({ node }) => <Bar share={node.duration_msec / root.duration_msec} /> },
    { title: "Rows", kind: "number", cell: ({ node }) => count(node.rows) },
    { title: "Samples", kind: "number", cell: ({ node }) => count(node.samples) },
  ];
  return <Table noun="parts of the trace" columns={columns} rows={rowsOf(root, 0)} portion={200} />;
}
