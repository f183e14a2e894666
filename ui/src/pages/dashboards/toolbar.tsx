// The controls above a dashboard: time range, refresh, variables, and the links in its file.

import { useState } from "preact/hooks";
import { Bounded } from "../../parts/bounded";
import { CopyLinkButton } from "../../parts/export";
import { Select } from "../../parts/fields";
import { Loaded } from "../../parts/notice";
import { TimeControls } from "../../parts/time_controls";
import type { TimeProps } from "../../parts/time_picker";
import { setParameters } from "../../shell/address";
import { formatDuration, parseDuration } from "../../text/duration";
import { formatTime } from "../../text/time";
import { REFRESH_INTERVALS } from "../query/panel_state";
import { useSummaries } from "./list";
import { SafeLink } from "./markdown";
import { Menu } from "./menu";
import { interpolate } from "./model/interpolation";
import { linkUrl } from "./model/links";
import { type Link, list, text } from "./model/schema";
import { relativeStart, type TimeRange } from "./model/time_range";
import { type Scope, zoomTo } from "./scope";
import { shownVariables, VariablePickers } from "./variable_pickers";

interface TimeBarProps {
  range: TimeRange;
  refreshMs?: number;
  refresh: () => void;
}

/** Stays in view. On a small screen, it is one line that shows the choices and unfolds the controls. */
export function Controls({ scope, ...time }: TimeBarProps & { scope: Scope | undefined }) {
  const [isOpen, setOpen] = useState(false);
  const { to, fromMs, toMs, zone } = time.range;
  const length = formatDuration(1000 * Math.ceil((toMs - fromMs) / 1000));
  const values = (scope ? shownVariables(scope) : []).map(({ title, value }) => `${title}: ${value || "None"}`);
  const summary = [to === "now" ? `Last ${length}` : `${length} until ${formatTime(toMs, zone)}`, ...values];
  return (
    <div class="dashboard-controls">
      <button class="fold" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        <span class="clipped">{summary.join(" · ")}</span>
      </button>
      <TimeBar {...time} />
      {scope && (
        <div class="row apart">
          <VariablePickers scope={scope} />
          <DashboardLinks scope={scope} />
        </div>
      )}
    </div>
  );
}

function TimeBar({ range, refreshMs, refresh }: TimeBarProps) {
  const state = {
    isRange: true,
    rangeMs: 1000 * Math.ceil((range.toMs - range.fromMs) / 1000),
    endMs: range.to === "now" ? undefined : range.toMs,
  };
  const change: TimeProps["onChange"] = (changed) => {
    const { rangeMs, endMs } = { ...state, ...changed };
    if (endMs === undefined) setParameters({ from: relativeStart(rangeMs), to: "now" });
    else zoomTo(endMs - rangeMs, endMs);
  };
  const intervalsMs = new Set([...REFRESH_INTERVALS.map((it) => parseDuration(it)!), refreshMs ?? []].flat());
  const intervals = [...intervalsMs].sort((a, b) => a - b).map(formatDuration);
  return (
    <div class="row apart">
      <div class="row">
        <TimeControls state={state} onChange={change} />
      </div>
      <div class="row">
        <CopyLinkButton />
        <button onClick={refresh}>Refresh</button>
        <Select
          label="Refresh interval"
          isLabelHidden
          value={refreshMs ? formatDuration(refreshMs) : "off"}
          options={[["off", "Manually"], ...intervals.map((it) => [it, `Every ${it}`] as const)]}
          onChange={(value) => setParameters({ refresh: value })}
        />
      </div>
    </div>
  );
}

function DashboardLinks({ scope }: { scope: Scope }) {
  return (
    <div class="row">
      {scope.dashboard.links.map((link) => {
        const title = interpolate(link.title, scope.bindings);
        if (link.type !== "dashboards") return <SafeLink url={linkUrl(link, scope)} text={title || text(link.url)} />;
        return <Menu text={title || "Dashboards"}>{() => <TaggedDashboards link={link} scope={scope} />}</Menu>;
      })}
    </div>
  );
}

function TaggedDashboards({ link, scope }: { link: Link; scope: Scope }) {
  const asked = useSummaries();
  // The list page reports broken files; a menu has no room for that.
  return (
    <Loaded asked={{ ...asked, answer: asked.answer && { ...asked.answer, warnings: [] } }}>
      {(all) => {
        const tagged = all.filter(({ tags }) => list(link.tags).every((tag) => tags.includes(tag)));
        return (
          <Bounded items={tagged.sort((a, b) => a.title.localeCompare(b.title))} portion={100} noun="dashboards">
            {({ uid, title }) => <a href={linkUrl({ ...link, url: `/d/${uid}` }, scope)}>{title}</a>}
          </Bounded>
        );
      }}
    </Loaded>
  );
}
