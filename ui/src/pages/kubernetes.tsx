// The Kubernetes page: the Prometheus Operator's objects, and why some have no effect. Targets and Rules link to it.

import { useAnswer } from "../api/use_answer";
import { ParameterSwitch, Search } from "../parts/fields";
import { Badge, Card, Empty } from "../parts/layout";
import { Loaded, Notice } from "../parts/notice";
import { type Column, Table } from "../parts/table";
import { useParameter } from "../shell/address";
import { counted } from "../text/number";
import { isFound } from "../text/search";

const PATH = "api/v1/status/kubernetes";

const KIND_TONES = {
  failing: "bad",
  forbidden: "bad",
  pending: "warn",
  not_installed: "plain",
  listed: "good",
} as const;
const OBJECT_TONES = { invalid: "bad", outdated: "warn", unsupported: "warn", active: "good" } as const;

interface KindStatus {
  kind: string;
  state: keyof typeof KIND_TONES;
  error: string;
  /** Varve lists this kind only to report its objects, so nothing is missing if it cannot. */
  ignored?: boolean;
}

interface ObjectStatus {
  kind: string;
  namespace: string;
  name: string;
  state: keyof typeof OBJECT_TONES;
  error: string;
  warnings: string[];
  jobs: number;
  groups: number;
}

interface KubernetesStatus {
  enabled: boolean;
  kinds: KindStatus[];
  objects: ObjectStatus[];
}

/** Problems first, then objects with warnings. */
function rank({ state, warnings }: ObjectStatus): number {
  return 2 * Object.keys(OBJECT_TONES).indexOf(state) + Number(warnings.length === 0);
}

const fullName = ({ namespace, name }: ObjectStatus) => `${namespace}/${name}`;

const KIND_COLUMNS: Column<KindStatus>[] = [
  {
    title: "State",
    kind: "tight",
    cell: ({ state }) => <Badge tone={KIND_TONES[state]}>{state.replace("_", " ")}</Badge>,
  },
  { title: "Kind", kind: "tight", cell: ({ kind }) => kind },
  { title: "Reason", kind: "wide", cell: ({ error }) => <span class="text">{error || "–"}</span> },
];

const OBJECT_COLUMNS: Column<ObjectStatus>[] = [
  {
    title: "State",
    kind: "tight",
    order: rank,
    cell: ({ state }) => <Badge tone={OBJECT_TONES[state]}>{state}</Badge>,
  },
  { title: "Kind", kind: "tight", order: ({ kind }) => kind, cell: ({ kind }) => kind },
  {
    title: "Object",
    kind: "wide",
    order: fullName,
    cell: (object) => (
      <div class="stack close">
        <code>{fullName(object)}</code>
        {object.error && <span class="mistake text">{object.error}</span>}
        {object.state === "outdated" && <span class="muted">Its last valid version is still used.</span>}
        {object.warnings.map((warning) => (
          <span class="text">Warning: {warning}</span>
        ))}
      </div>
    ),
  },
  {
    title: "In effect",
    kind: "number",
    cell: ({ jobs, groups }) => (jobs ? counted(jobs, "job") : groups ? counted(groups, "group") : "–"),
  },
];

export function KubernetesPage() {
  const asked = useAnswer<KubernetesStatus>(PATH, { everyMs: 5000 });
  return <Loaded asked={asked}>{(status) => <Resources {...status} />}</Loaded>;
}

function Resources({ enabled, kinds, objects }: KubernetesStatus) {
  const [search, show] = [useParameter("search"), useParameter("show")];
  if (!enabled) {
    return (
      <Empty>To read the Prometheus Operator's resources, set kubernetes_resources in the configuration file.</Empty>
    );
  }
  const troubled = kinds.filter(({ state, error }) => state !== "listed" || error);
  const found = objects
    .filter(({ state, warnings }) => show !== "problems" || state !== "active" || warnings.length > 0)
    .filter((it) => isFound(search, it.kind, fullName(it), it.error, ...it.warnings))
    .sort((a, b) => rank(a) - rank(b));
  const empty = objects.length > 0 ? "No object matches." : "No objects are selected.";
  return (
    <>
      <div class="row">
        <Search label="Search kinds, names and reasons" />
        <ParameterSwitch
          name="show"
          label="State"
          options={[
            ["", "All"],
            ["problems", "Problems"],
          ]}
        />
      </div>
      {troubled.length > 0 && (
        <Card title="Kinds with problems">
          <Table noun="kinds" columns={KIND_COLUMNS} rows={troubled} />
        </Card>
      )}
      <Card title="Objects">
        <Table noun="objects" columns={OBJECT_COLUMNS} rows={found} empty={empty} />
      </Card>
    </>
  );
}

/** A link to the page if the cluster reads these resources, and a warning if some have no effect. */
export function KubernetesLink() {
  const status = useAnswer<KubernetesStatus>(PATH, { everyMs: 30_000 }).answer?.value;
  if (!status?.enabled) return null;
  const link = <a href="kubernetes">Kubernetes resources</a>;
  const objects = status.objects.filter(({ state }) => state !== "active").length;
  const kinds = status.kinds.filter(
    ({ ignored, state }) => state !== "listed" && state !== "not_installed" && !ignored,
  );
  const problems = [
    objects > 0 && `${counted(objects, "object is", "objects are")} not in effect.`,
    kinds.length > 0 && `Cannot list ${kinds.map(({ kind }) => kind).join(", ")}.`,
  ].filter(Boolean);
  if (problems.length === 0) return <p>{link}</p>;
  return (
    <Notice tone="warn" title={problems.join(" ")}>
      {link}
    </Notice>
  );
}
