// What a query will do: its plan, the series in each partition, and the tiers of the archive that it reads.

import { Bounded } from "../../parts/bounded";
import { Badge } from "../../parts/layout";
import { type Column, Table } from "../../parts/table";
import { Time } from "../../parts/values";
import { counted, formatBytes, formatCount } from "../../text/number";

interface Fragment {
  fragment: string;
  series: number[];
}

interface ArchivePart {
  selector: string;
  resolution: string;
  start: number;
  end: number;
}

interface Stage {
  name: string;
  plan: string;
  steps: number;
  series: number;
  memoryBytes: number;
  fragments: Fragment[];
  archive?: ArchivePart[];
}

export interface Explanation {
  program: string;
  stages: Stage[];
}

const FRAGMENT_COLUMNS: Column<Fragment>[] = [
  { title: "Fragment", kind: "wide", cell: ({ fragment }) => <code>{fragment}</code> },
  { title: "Series in each partition, then in the archive", cell: ({ series }) => series.map(formatCount).join(" · ") },
];

const ARCHIVE_COLUMNS: Column<ArchivePart>[] = [
  { title: "Read from the archive", kind: "wide", cell: ({ selector }) => <code>{selector}</code> },
  { title: "Tier", cell: ({ resolution }) => <Badge tone="info">{resolution}</Badge> },
  { title: "From", kind: "tight", cell: ({ start }) => <Time at={start * 1000} /> },
  { title: "To", kind: "tight", cell: ({ end }) => <Time at={end * 1000} /> },
];

export function Explain({ explanation: { program, stages } }: { explanation: Explanation }) {
  return (
    <>
      <h3>Program</h3>
      <pre>{program}</pre>
      <Bounded items={stages} portion={20} noun="stages">
        {(stage) => <StageView {...stage} />}
      </Bounded>
    </>
  );
}

function StageView({ name, plan, steps, series, memoryBytes, fragments, archive }: Stage) {
  return (
    <>
      <div class="row">
        <h3>Stage: {name}</h3>
        <Badge tone="plain">up to {counted(series, "series", "series")}</Badge>
        <Badge tone="plain">{counted(steps, "step")}</Badge>
        {memoryBytes > 0 && <Badge tone="plain">at least {formatBytes(memoryBytes)} of memory</Badge>}
      </div>
      <Table noun="fragments" columns={FRAGMENT_COLUMNS} rows={fragments} empty="This stage reads no samples." />
      {archive && <Table noun="parts of the archive" columns={ARCHIVE_COLUMNS} rows={archive} />}
      <details>
        <summary>Execution plan</summary>
        <pre>{plan}</pre>
      </details>
    </>
  );
}
