// Runs the queries of a panel while it is visible.

import type { RefObject } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import { annotationText } from "../../text/annotations";
import { gridParameters } from "../query/panel_state";
import { type QueryResult, seriesOf } from "../query/result";
import { countInBuckets } from "./model/buckets";
import { type Frame, framesOf } from "./model/frames";
import { urlValues } from "./model/interpolation";
import type { PlacedPanel } from "./model/layout";
import { type Plan, planQueries, type Query } from "./model/queries";
import { type Absence, explainAbsence } from "./model/requirements";
import type { Panel } from "./model/schema";
import { transform } from "./model/transformations";
import { enqueue } from "./requests";
import type { Scope } from "./scope";

export interface PanelData {
  plan?: Plan;
  frames?: Frame[];
  error?: Error;
  /** Set if no query has a result. */
  absence?: Absence;
  warnings?: string[];
  infos?: string[];
}

const visibilityListeners = new WeakMap<Element, (isVisible: boolean) => void>();

/** One observer reports the panels in their order, so the first panels query first. */
const observer = new IntersectionObserver((entries) => {
  for (const { target, isIntersecting } of entries) visibilityListeners.get(target)?.(isIntersecting);
});

/** Returns nothing until the browser has reported. */
function useVisibility(element: RefObject<HTMLElement | null>): boolean | undefined {
  const [isVisible, setVisible] = useState<boolean>();
  useLayoutEffect(() => {
    const target = element.current!;
    visibilityListeners.set(target, setVisible);
    observer.observe(target);
    return () => observer.unobserve(target);
  }, []);
  return isVisible;
}

/** The queries of a panel that cannot be drawn are only planned, to open them in Query. */
export function usePanelData(placed: PlacedPanel, scope: Scope, element: RefObject<HTMLElement | null>) {
  const { panel, bindings } = placed;
  const { obstacle } = panel;
  const isVisible = useVisibility(element);
  const subject = JSON.stringify(scope.dashboard.variables.map(({ name }) => urlValues(bindings.get(name)!)));
  const [known, setKnown] = useState<{ scope: Scope; subject: string; data: PanelData }>();
  const isLoading = (panel.type !== "text" || !!obstacle) && known?.scope !== scope;
  useLayoutEffect(() => {
    if (!isVisible || !isLoading) return;
    const ending = new AbortController();
    let plan: Plan | undefined;
    const load = async () => {
      plan = planQueries(panel, { ...scope, bindings }, element.current!.clientWidth);
      return obstacle ? { error: obstacle } : await execute(plan, panel, scope, ending.signal);
    };
    void load()
      .catch((error: Error) => ({ error: obstacle ?? error }))
      .then((data) => ending.signal.aborted || setKnown({ scope, subject, data: { plan, ...data } }));
    return () => ending.abort();
  }, [scope, isVisible]);
  // Values stay during a refresh, but not under the name of another host.
  const data: PanelData = known?.subject === subject ? known.data : {};
  const isOutdated = known?.scope.range.from !== scope.range.from || known.scope.range.to !== scope.range.to;
  return { data, isBusy: isLoading && isVisible !== false, isOutdated: isLoading && isOutdated };
}

/** One failed query fails the panel, because a stack or a join without that query would be wrong. */
async function execute(plan: Plan, panel: Panel, { ask, uid }: Scope, signal: AbortSignal): Promise<PanelData> {
  transform([], panel.transformations, plan.bindings);
  const send = ({ expr: query, isInstant, grid }: Query) => {
    const times = isInstant ? { time: grid.endMs / 1000 } : gridParameters(grid);
    const parameters = { query, ...times, "extra_filters[]": plan.filter };
    return enqueue<QueryResult>(isInstant ? "query" : "query_range", parameters, signal, { uid, panelId: panel.id });
  };
  const answers = await Promise.all(plan.queries.map(send));
  const results = plan.queries.map((query, i) => ({ query, series: seriesOf(answers[i]!.value) }));
  const isEmpty = results.every(({ series }) => series.length === 0);
  const warnings = [...plan.warnings, ...answers.flatMap((it) => it.warnings)];
  const isHeatmap = panel.type === "heatmap";
  const frames = transform(framesOf(results, isHeatmap), panel.transformations, plan.bindings, warnings);
  return {
    frames: isHeatmap && panel.options?.calculate ? countInBuckets(frames, panel.options.calculation) : frames,
    // The panel is correct without the explanation.
    absence: isEmpty ? await explainAbsence(plan, ask).catch(() => ({})) : undefined,
    warnings: [...new Set(warnings.map(annotationText))],
    infos: [...new Set(answers.flatMap(({ infos }) => infos.map(annotationText)))],
  };
}
