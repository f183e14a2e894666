// One dashboard: its controls, and its rows and panels on the grid.

import { useEffect, useMemo, useState } from "preact/hooks";
import { Bounded } from "../../parts/bounded";
import { Empty } from "../../parts/layout";
import { Loading, Notice } from "../../parts/notice";
import { setParameters, useParameter } from "../../shell/address";
import { subtitle } from "../../shell/title";
import { counted } from "../../text/number";
import { readDashboard } from "./model/dashboard";
import { interpolate } from "./model/interpolation";
import { layOut, type PlacedSection } from "./model/layout";
import { type DashboardFile, HIDDEN, text } from "./model/schema";
import { emptyVariables, independent, queryOf } from "./model/variables";
import { PanelView, type ReportNeed } from "./panel";
import { type Scope, setLists, toggled, useList, useScope } from "./scope";
import { Controls } from "./toolbar";

export function DashboardView({ file, uid }: { file: DashboardFile; uid: string }) {
  const dashboard = useMemo(() => readDashboard(file), [file]);
  const { scope, invalidRange, ...time } = useScope(dashboard, uid);
  useEffect(() => {
    subtitle.set(dashboard.title);
    return () => subtitle.set("");
  }, [dashboard]);
  useEffect(() => scrollTo(0, 0), []);
  const errors = [...(scope?.bindings.values() ?? [])].flatMap(({ error }) => error?.message ?? []);
  return (
    <div class="stack dashboard" aria-busy={scope?.range !== time.range}>
      <Controls scope={scope} {...time} />
      {invalidRange && (
        <Notice tone="warn" title={`The time range "${invalidRange}" is invalid.`}>
          The last six hours are shown.
        </Notice>
      )}
      {[...new Set([...errors, ...(scope?.warnings ?? [])])].map((message) => (
        <Notice tone="warn" title="Warning:">
          {message}
        </Notice>
      ))}
      {scope ? <Sections scope={scope} /> : <Loading />}
    </div>
  );
}

function Sections({ scope }: { scope: Scope }) {
  const sections = useMemo(() => layOut(scope.dashboard.sections, scope.bindings), [scope]);
  const [needs, setNeeds] = useState<string[]>([]);
  const onNeed: ReportNeed = (need) => {
    setNeeds((all) => [...all, need]);
    return () => setNeeds((all) => all.toSpliced(all.indexOf(need), 1));
  };
  const viewed = useParameter("viewPanel").replace(/^panel-/, "");
  const enlarged = sections.flatMap(({ panels }) => panels).find(({ key }) => key === viewed);
  if (sections.length === 0) return <Empty>This dashboard has no panels.</Empty>;
  return (
    <>
      {needs.length > 0 && (
        <Notice
          tone="info"
          title={`This dashboard needs ${new Intl.ListFormat("en").format(new Set(needs.toSorted()))}.`}
        >
          No such samples exist in this time range. See <a href="targets">Targets</a> and{" "}
          <a href="docs/operations/web.md#empty-panels" target="_blank">
            how to add them
          </a>
          .
        </Notice>
      )}
      {needs.length === 0 && <EmptyVariables scope={scope} />}
      {enlarged ? (
        <div class="stack enlarged">
          <h2>
            <button onClick={() => setParameters({ viewPanel: "" })}>‹ All panels</button>
          </h2>
          <PanelView key={viewed} placed={enlarged} scope={scope} onNeed={onNeed} />
        </div>
      ) : (
        <Bounded items={sections} portion={200} noun="rows">
          {(section) => <Row key={section.key} section={section} scope={scope} onNeed={onNeed} />}
        </Bounded>
      )}
    </>
  );
}

/** A hidden variable is often optional, such as `$cluster`. The empty panels that use it name it. */
function EmptyVariables({ scope: { bindings } }: { scope: Scope }) {
  const shown = independent(emptyVariables(bindings).filter(({ hide }) => hide !== HIDDEN));
  if (shown.length === 0) return null;
  const names = new Intl.ListFormat("en").format(shown.map(({ name }) => `$${name}`));
  return (
    <Notice tone="info" title={`${names} ${shown.length > 1 ? "have" : "has"} no values in this time range.`}>
      {shown.map((variable) => (
        <p class="text">
          <code>{interpolate(queryOf(variable), bindings, "pipe")}</code> has no result
          {text(variable.regex) && (
            <>
              {" "}
              that matches <code>{text(variable.regex)}</code>
            </>
          )}
          .
        </p>
      ))}
    </Notice>
  );
}

function Row({ section, ...shared }: { section: PlacedSection; scope: Scope; onNeed: ReportNeed }) {
  const { key, row, bindings, panels, notes } = section;
  // The URL lists the rows whose state differs from the file.
  const parameter = row?.collapsed ? "expand" : "collapse";
  const listed = useList(parameter);
  const hasHeader = row && !row.hideHeader;
  const isOpen = !hasHeader || listed.includes(key) === (parameter === "expand");
  return (
    <div class="stack close">
      {hasHeader ? (
        <h2>
          <button
            class="fold"
            aria-expanded={isOpen}
            onClick={() => setLists([[parameter, toggled(listed, key)]], "replace")}
          >
            <span class="text">{interpolate(row.title, bindings).trim() || "Row"}</span>
            {!isOpen && <small class="muted">{counted(panels.length, "panel")}</small>}
          </button>
        </h2>
      ) : (
        <h2 class="unseen">Panels</h2>
      )}
      {[...new Set(notes)].map((note) => (
        <Notice tone="warn" title={note} />
      ))}
      {isOpen && (
        <div class="panel-grid">
          <Bounded items={panels} portion={500} noun="panels">
            {(placed) => <PanelView key={placed.key} placed={placed} {...shared} />}
          </Bounded>
        </div>
      )}
    </div>
  );
}
