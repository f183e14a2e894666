// The rules page: each group with the health of its rules, and what they cost.

import { useAnswer } from "../../api/use_answer";
import { Bounded } from "../../parts/bounded";
import { ParameterSwitch, Search } from "../../parts/fields";
import { Badge, Card, Empty } from "../../parts/layout";
import { Loaded } from "../../parts/notice";
import { SourceBadge, SourcesSwitch, useSourcesQuery } from "../../parts/sources_switch";
import { type Column, Table } from "../../parts/table";
import { Expression, LabelChips, Time } from "../../parts/values";
import { useParameter } from "../../shell/address";
import { formatDuration, formatElapsed } from "../../text/duration";
import { isFound } from "../../text/search";
import { KubernetesLink } from "../kubernetes";
import { stateTone } from "./alerts";
import type { Rule, RuleGroup } from "./answers";

const HEALTH_TONES = { ok: "good", err: "bad", unknown: "plain" } as const;

const COLUMNS: Column<Rule>[] = [
  {
    title: "Rule",
    kind: "wide",
    order: ({ name }) => name,
    cell: ({ name, query, labels, lastError, source }) => (
      <div class="stack close">
        <span>
          <strong class="text">{name}</strong> <LabelChips labels={labels} /> <SourceBadge source={source} />
        </span>
        <Expression expr={query} />
        {lastError && <span class="mistake text">{lastError}</span>}
      </div>
    ),
  },
  { title: "State", cell: ({ state }) => <Badge tone={stateTone(state)}>{state ?? "recording"}</Badge> },
  { title: "Health", cell: ({ health }) => <Badge tone={HEALTH_TONES[health]}>{health}</Badge> },
  {
    title: "Duration",
    kind: "number",
    cell: (rule) => formatElapsed(rule.evaluationTime),
    order: (rule) => rule.evaluationTime,
  },
];

export function RulesPage() {
  const asked = useAnswer<{ groups: RuleGroup[] }>(`api/v1/rules?exclude_alerts=true${useSourcesQuery()}`, {
    everyMs: 5000,
  });
  const [search, show] = [useParameter("search"), useParameter("show")];
  const list = ({ groups }: { groups: RuleGroup[] }) => {
    const isWanted = (group: RuleGroup, rule: Rule) =>
      ["", rule.type, rule.health].includes(show) &&
      isFound(search, group.name, group.file, rule.name, rule.query, rule.source ?? "");
    const found = groups
      .map((group) => ({ ...group, rules: group.rules.filter((rule) => isWanted(group, rule)) }))
      .filter(({ rules }) => rules.length > 0);
    const empty =
      groups.length > 0 ? "No rule matches." : "There are no rules. Add them with rule_files in the configuration.";
    if (found.length === 0)
      return (
        <div class="card">
          <Empty>{empty}</Empty>
        </div>
      );
    return (
      <Bounded items={found} portion={20} noun="groups">
        {(group) => <Group key={`${group.file}/${group.name}`} {...group} />}
      </Bounded>
    );
  };
  return (
    <>
      <div class="row">
        <Search label="Search groups, names and expressions" />
        <ParameterSwitch
          name="show"
          label="Type"
          options={[
            ["", "All"],
            ["alerting", "Alerting"],
            ["recording", "Recording"],
            ["err", "Failing"],
          ]}
        />
        <SourcesSwitch />
      </div>
      <KubernetesLink />
      <Loaded asked={asked}>{list}</Loaded>
    </>
  );
}

function Group({ name, file, rules, interval, evaluationTime, lastEvaluation }: RuleGroup) {
  const aside = (
    <>
      {evaluationTime > interval && <Badge tone="warn">takes longer than its interval</Badge>}
      <span class="muted">
        every {formatDuration(interval * 1000)}, last run <Time at={lastEvaluation} isRelative />, took{" "}
        {formatElapsed(evaluationTime)}
      </span>
    </>
  );
  return (
    <Card
      title={
        <>
          {name} <small class="muted">{file}</small>
        </>
      }
      aside={aside}
    >
      <Table noun="rules" columns={COLUMNS} rows={rules} portion={50} />
    </Card>
  );
}
