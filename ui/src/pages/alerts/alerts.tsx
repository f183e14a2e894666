// The alerts page. By rule, it shows what Prometheus shows; by receiver, what Alertmanager does.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { withParameters } from "../../api/request";
import { useAnswer } from "../../api/use_answer";
import { Bounded } from "../../parts/bounded";
import { ParameterSwitch, Search, Switch } from "../../parts/fields";
import { Badge, Card, Empty, Facts, Fold, type Tone } from "../../parts/layout";
import { Loaded, Notice } from "../../parts/notice";
import { SourceBadge, SourcesSwitch, useAllSources, useSourcesQuery } from "../../parts/sources_switch";
import { AnnotationList, Expression, LabelChips, Time, WebLink } from "../../parts/values";
import { setParameters, useParameter } from "../../shell/address";
import { formatDuration } from "../../text/duration";
import { formatMatcher, formatMatchers, formatSeries, type Labels, matchersOf, parseMatchers } from "../../text/labels";
import { isWebUrl } from "../../text/links";
import { counted, formatCount, formatValue } from "../../text/number";
import { isFound } from "../../text/search";
import { parseValue } from "../query/result";
import type { AlertGroup, PostedAlert, Rule, RuleAlert, RuleGroup } from "./answers";
import { useBuiltinAlerts } from "./builtin";
import { AlertHistory } from "./history";
import { keptBy } from "./kept";

const EVERY_MS = 5000;

/** In the order in which rules are listed. */
const STATES = ["firing", "pending", "inactive", "unknown"];

export function stateTone(state = ""): Tone {
  return state === "firing" ? "bad" : state === "pending" ? "warn" : state === "inactive" ? "good" : "plain";
}

export function AlertsPage() {
  const [by, receiver, filter] = [useParameter("by"), useParameter("receiver"), useParameter("filter")];
  const view = by === "history" ? by : by === "receiver" || receiver !== "" || filter !== "" ? "receiver" : "";
  return (
    <>
      <div class="row">
        <Search label="Search names and labels" />
        <Switch
          label="View"
          value={view}
          options={[
            ["", "By rule"],
            ["receiver", "By receiver"],
            ["history", "History"],
          ]}
          onChange={(chosen) => setParameters({ by: chosen, receiver: "", filter: "", alert: "", sources: "" })}
        />
        {view === "" && (
          <ParameterSwitch
            name="state"
            label="State"
            options={[
              ["", "All"],
              ["firing", "Firing"],
              ["pending", "Pending"],
              ["inactive", "Inactive"],
            ]}
          />
        )}
        {view === "" && <SourcesSwitch />}
      </div>
      {view === "" && <ByRule />}
      {view === "receiver" && <ByReceiver receiver={receiver} filter={filter} />}
      {view === "history" && <AlertHistory />}
    </>
  );
}

function ByRule() {
  const asked = useAnswer<{ groups: RuleGroup[] }>(`api/v1/rules?type=alert${useSourcesQuery()}`, {
    everyMs: EVERY_MS,
  });
  const [search, state] = [useParameter("search"), useParameter("state")];
  const builtin = useBuiltinAlerts(EVERY_MS);
  const foundBuiltin = builtin.filter(
    ({ labels }) => ["firing", ""].includes(state) && isFound(search, formatSeries(labels)),
  );
  const list = ({ groups }: { groups: RuleGroup[] }) => {
    const all = groups.flatMap((group) =>
      group.rules.map((rule, i) => ({ group, rule, key: `${group.file}/${group.name}/${i}` })),
    );
    const alerts = [...builtin, ...all.flatMap(({ rule }) => rule.alerts ?? [])];
    const count = (wanted: string) => formatCount(alerts.filter((alert) => alert.state === wanted).length);
    const texts = (rule: Rule) => [rule, ...(rule.alerts ?? [])].map(({ labels }) => formatSeries(labels));
    const found = all
      .filter(
        ({ group, rule }) =>
          [rule.state, ""].includes(state) && (!search || isFound(search, rule.name, group.name, texts(rule).join())),
      )
      .sort((a, b) => STATES.indexOf(a.rule.state!) - STATES.indexOf(b.rule.state!));
    return (
      <>
        <Facts
          tiles
          facts={[
            ["Firing alerts", count("firing")],
            ["Pending alerts", count("pending")],
            ["Alerting rules", formatCount(all.length)],
          ]}
        />
        <div class="card folds">
          {found.length === 0 && (
            <Empty>
              {all.length > 0
                ? "No rule matches."
                : "There are no alerting rules. Add them with rule_files in the configuration."}
            </Empty>
          )}
          <Bounded items={found} portion={100} noun="rules">
            {({ key, ...entry }) => <AlertingRule key={key} {...entry} />}
          </Bounded>
        </div>
      </>
    );
  };
  return (
    <>
      {foundBuiltin.length > 0 && (
        <Card title="Built-in alerts">
          <Bounded items={foundBuiltin} portion={20} noun="alerts">
            {(alert) => <Active alert={alert} />}
          </Bounded>
        </Card>
      )}
      <Loaded asked={asked}>{list}</Loaded>
    </>
  );
}

function AlertingRule({ group, rule }: { group: RuleGroup; rule: Rule }) {
  const alerts = rule.alerts ?? [];
  const [choice, setChoice] = useState<boolean>();
  const badges = (
    <>
      <Badge tone={stateTone(rule.state)}>
        {alerts.length > 1 && `${formatCount(alerts.length)} `}
        {rule.state}
      </Badge>
      {alerts.some((alert) => keptBy(rule, alert)) && <Badge tone="warn">kept</Badge>}
      {alerts.length > 0 && alerts.every((alert) => alert.silencedBy) && <Badge tone="info">silenced</Badge>}
      {rule.health === "err" && <Badge tone="bad">error</Badge>}
      <span class="muted">{group.name}</span>
      <SourceBadge source={rule.source} />
    </>
  );
  return (
    <Fold title={rule.name} badges={badges} isOpen={choice ?? rule.state === "firing"} onToggle={setChoice}>
      <p>
        <Expression expr={rule.query} />{" "}
        {!!rule.duration && <span class="muted">for {formatDuration(rule.duration * 1000)}</span>}
      </p>
      {rule.lastError && (
        <Notice tone="bad" title="The rule cannot be evaluated.">
          {rule.lastError}
        </Notice>
      )}
      {alerts.length === 0 && (
        <>
          <LabelChips labels={rule.labels} />
          <AnnotationList annotations={rule.annotations ?? {}} source={rule.source} />
        </>
      )}
      <Bounded items={alerts} portion={10} noun="alerts">
        {(alert) => <Active alert={alert} rule={rule} />}
      </Bounded>
    </Fold>
  );
}

/** A pending or firing alert. A built-in one has no rule. */
function Active({ alert, rule }: { alert: RuleAlert; rule?: Rule }) {
  const { labels, annotations, state, activeAt, keepFiringSince, value, silencedBy = [], inhibitedBy = [] } = alert;
  const kept = rule && keptBy(rule, alert);
  const tone = silencedBy.length + inhibitedBy.length > 0 ? "plain" : stateTone(state);
  return (
    <Alert labels={labels} annotations={annotations} since={activeAt} tone={tone} source={alert.source}>
      <Badge tone={stateTone(state)}>{state}</Badge>
      {kept && <Badge tone="warn">{kept === "outage" ? "kept through an outage" : "kept by keep_firing_for"}</Badge>}
      <Suppressions silencedBy={silencedBy} inhibitedBy={inhibitedBy} isRemote={!!alert.source} />
      {rule && (
        <span class="muted" title={value}>
          {kept && "last "}value {formatValue(parseValue(value))}
        </span>
      )}
      {keepFiringSince && (
        <span class="muted">
          not returned since <Time at={keepFiringSince} />
        </span>
      )}
    </Alert>
  );
}

function Suppressions({
  silencedBy,
  inhibitedBy,
  isRemote,
}: {
  silencedBy: string[];
  inhibitedBy: string[];
  isRemote?: boolean;
}) {
  return (
    <>
      {silencedBy.map((id) =>
        isRemote ? (
          <Badge tone="info">silenced</Badge>
        ) : (
          <a class="badge info" href={withParameters("silences", { id })}>
            silenced
          </a>
        ),
      )}
      {inhibitedBy.length > 0 && <Badge tone="info">inhibited</Badge>}
    </>
  );
}

function ByReceiver({ receiver, filter }: { receiver: string; filter: string }) {
  const matchers = parseMatchers(filter)?.map(formatMatcher) ?? filter;
  const asked = useAnswer<AlertGroup[]>(withParameters("api/v2/alerts/groups", { receiver, filter: matchers }), {
    everyMs: EVERY_MS,
  });
  const search = useParameter("search");
  const list = (groups: AlertGroup[]) => {
    const found = groups
      .map((group) => ({
        ...group,
        alerts: group.alerts.filter(({ labels }) => isFound(search, group.receiver.name, formatSeries(labels))),
      }))
      .filter(({ alerts }) => alerts.length > 0);
    if (found.length === 0)
      return (
        <div class="card">
          <Empty>No alert matches.</Empty>
        </div>
      );
    return (
      <Bounded items={found} portion={30} noun="groups">
        {({ receiver: { name }, labels, alerts }) => (
          <Card
            title={
              <>
                {name || "No receiver"} <LabelChips labels={labels} />
              </>
            }
            aside={<span class="muted">{counted(alerts.length, "alert")}</span>}
          >
            <Bounded items={alerts} portion={10} noun="alerts">
              {(alert) => <Posted key={alert.fingerprint} {...alert} />}
            </Bounded>
          </Card>
        )}
      </Bounded>
    );
  };
  return (
    <>
      {(receiver || filter) && (
        <p class="row">
          Only{" "}
          {receiver && (
            <>
              receiver <code>{receiver}</code>
            </>
          )}{" "}
          {filter && <code>{filter}</code>} <a href="alerts?by=receiver">Show all</a>
        </p>
      )}
      <Loaded asked={asked}>{list}</Loaded>
    </>
  );
}

function Posted({ labels, annotations, startsAt, generatorURL = "", status }: PostedAlert) {
  const { silencedBy, inhibitedBy, mutedBy } = status;
  const isTold = silencedBy.length + inhibitedBy.length + mutedBy.length === 0;
  return (
    <Alert labels={labels} annotations={annotations} since={startsAt} tone={isTold ? "bad" : "plain"}>
      {isTold && <Badge tone="bad">firing</Badge>}
      <Suppressions silencedBy={silencedBy} inhibitedBy={inhibitedBy} />
      {mutedBy.length > 0 && <Badge tone="info">muted by {mutedBy.join(", ")}</Badge>}
      {isWebUrl(generatorURL) && <WebLink url={generatorURL} text="Source" />}
    </Alert>
  );
}

interface AlertProps {
  labels: Labels;
  annotations: Labels;
  since: string;
  tone: Tone;
  source?: string;
  children: ComponentChildren;
}

function Alert({ labels, annotations, since, tone, source, children }: AlertProps) {
  // A silence would not apply to a source, nor match the external labels that are added to alerts of this cluster.
  const canSilence = !useAllSources();
  return (
    <div class={`entry ${tone}`}>
      <div class="row apart">
        <div class="row">
          {children}
          <span class="muted">
            started <Time at={since} isRelative />
          </span>
        </div>
        {canSilence && (
          <a class="button" href={withParameters("silences", { new: 1, filter: formatMatchers(matchersOf(labels)) })}>
            Silence
          </a>
        )}
      </div>
      <LabelChips labels={labels} />
      <AnnotationList annotations={annotations} source={source} />
    </div>
  );
}
