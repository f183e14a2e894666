// Resolves the data source `-- Dashboard --`, with which a panel shows the result of another panel.

import type { Section } from "../dashboard";
import { type DataSource, list, type Panel } from "../schema";

function isShared(source: DataSource | undefined): boolean {
  return (typeof source === "object" ? source.uid : source) === "-- Dashboard --";
}

/** The panel runs the other's queries itself. If there is no such panel, its data source stays unsupported. */
export function withSharedQueries(sections: Section[]): Section[] {
  const all = sections.flatMap(({ panels }) => panels);
  const resolved = (panel: Panel): Panel => {
    const [target, ...others] = list(panel.targets);
    if (!target || others.length > 0 || !(isShared(panel.datasource) || isShared(target.datasource))) return panel;
    const source = all.find(({ id }) => id !== undefined && id === target.panelId);
    if (!source) return panel;
    const { datasource, targets, interval, maxDataPoints, timeFrom, timeShift } = source;
    const transformations = [
      ...list(target.withTransforms ? source.transformations : []),
      ...list(panel.transformations),
    ];
    return { ...panel, datasource, targets, interval, maxDataPoints, timeFrom, timeShift, transformations };
  };
  return sections.map(({ row, panels }) => ({ row, panels: panels.map(resolved) }));
}
