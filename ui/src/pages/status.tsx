// The status page: what this process is, and how it was started.

import { useAnswer } from "../api/use_answer";
import { CopyButton } from "../parts/export";
import { Search } from "../parts/fields";
import { Badge, Card, Facts } from "../parts/layout";
import { Loaded } from "../parts/notice";
import { type Column, Table } from "../parts/table";
import { Time } from "../parts/values";
import { useParameter } from "../shell/address";
import { formatLimit } from "../text/limits";
import { formatBytes, formatCount } from "../text/number";
import { isFound } from "../text/search";
import { formatRetention, type Tier } from "./archive";

interface Runtime {
  startTime: string;
  CWD: string;
  hostname: string;
  serverTime: string;
  reloadConfigSuccess: boolean;
  lastConfigTime: string;
  goroutineCount: number;
  GOMAXPROCS: number;
  GOMEMLIMIT: number;
  storageRetention: string;
}

export function StatusPage() {
  const build = useAnswer<{ version: string; applicationVersion: string }>("api/v1/status/buildinfo");
  const runtime = useAnswer<Runtime>("api/v1/status/runtimeinfo", { everyMs: 10_000 });
  const config = useAnswer<{ yaml: string }>("api/v1/status/config");
  const limits = useAnswer<Record<string, unknown>>("api/v1/user_limits");
  return (
    <>
      <div class="columns">
        <div class="stack">
          <Card title="Build">
            <Loaded asked={build}>
              {({ version, applicationVersion }) => (
                <Facts
                  facts={[
                    ["Varve", applicationVersion],
                    ["Prometheus API version", version],
                    ["Libraries", <a href="assets/notices.txt">License notices</a>],
                  ]}
                />
              )}
            </Loaded>
          </Card>
          <Card title="Runtime">
            <Loaded asked={runtime}>{(value) => <RuntimeFacts {...value} />}</Loaded>
          </Card>
        </div>
        <Card title="Tenant limits">
          <Loaded asked={limits}>
            {(value) => (
              <Table
                noun="limits"
                columns={settingColumns("Limit")}
                portion={12}
                rows={Object.entries(value).map(([name, limit]) => [name, formatLimit(name, limit)])}
              />
            )}
          </Loaded>
        </Card>
      </div>
      <div class="columns">
        <Flags />
        <Card
          title="Configuration"
          aside={config.answer && <CopyButton label="Copy" text={() => config.answer!.value.yaml} />}
        >
          <Loaded asked={config}>{({ yaml }) => <pre>{yaml}</pre>}</Loaded>
        </Card>
      </div>
    </>
  );
}

function RuntimeFacts(runtime: Runtime) {
  const { reloadConfigSuccess: isLoaded, GOMEMLIMIT: memory } = runtime;
  const reload = <Badge tone={isLoaded ? "good" : "bad"}>{isLoaded ? "loaded" : "reload failed"}</Badge>;
  return (
    <Facts
      facts={[
        ["Host", runtime.hostname],
        ["Working directory", <code>{runtime.CWD}</code>],
        ["Started", <Time at={runtime.startTime} />],
        ["Server time", <Time at={runtime.serverTime} />],
        [
          "Configuration",
          <>
            <Time at={runtime.lastConfigTime} /> {reload}
          </>,
        ],
        ["Retention", <Retention raw={runtime.storageRetention} />],
        ["Memory limit", memory > Number.MAX_SAFE_INTEGER ? "none" : formatBytes(memory)],
        ["Worker threads", formatCount(runtime.GOMAXPROCS)],
        ["Async tasks", formatCount(runtime.goroutineCount)],
      ]}
    />
  );
}

/** The runtime information covers only raw samples. The archive keeps its rollups for longer. */
function Retention({ raw }: { raw: string }) {
  const tiers = useAnswer<{ tiers: Tier[] }>("api/v1/status/archive/timeline").answer?.value.tiers ?? [];
  const rollups = tiers.filter(({ resolution }) => resolution !== "raw");
  return (
    <>
      <p>{raw} for raw samples</p>
      {rollups.map((tier) => (
        <p>
          {formatRetention(tier)} for {tier.resolution} rollups
        </p>
      ))}
    </>
  );
}

function settingColumns(title: string): Column<string[]>[] {
  return [
    { title, kind: "wide", cell: ([name]) => <code>{name}</code> },
    { title: "Value", cell: ([, value]) => <code class="setting">{value}</code> },
  ];
}

function Flags() {
  const asked = useAnswer<Record<string, string>>("api/v1/status/flags");
  const search = useParameter("search");
  const found = (flags: Record<string, string>) =>
    Object.entries(flags)
      .map(([name, value]) => [`--${name}`, value])
      .filter((flag) => isFound(search, ...flag));
  return (
    <Card title="Flags" aside={<Search label="Search flags" />}>
      <Loaded asked={asked}>
        {(flags) => (
          <Table noun="flags" columns={settingColumns("Flag")} rows={found(flags)} empty="No flag matches." />
        )}
      </Loaded>
    </Card>
  );
}
