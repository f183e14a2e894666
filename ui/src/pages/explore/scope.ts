// What all parts of Explore share: the state in the URL, one time grid, and the requests that depend on both.

import { withParameters } from "../../api/request";
import { type Asked, useAnswer } from "../../api/use_answer";
import { go } from "../../shell/address";
import type { Grid } from "../query/panel_state";
import { selectorOf, unrecorded } from "./queries";
import { type ExploreState, exploreUrl, readState } from "./state";

export interface Scope extends ExploreState {
  grid: Grid;
  /** Changes with the grid and on each refresh. Results stay on the page until those of the new round arrive. */
  round: number;
}

/** Two changes can come before the page is drawn again, so each starts from the address. */
export function changeState(change: Partial<ExploreState>): void {
  go(exploreUrl({ ...readState(location.search), ...change }));
}

/** The parameters that restrict a lookup of series or labels to the metric, the filters and the time range. */
export function lookupParameters({ metric, filters, grid }: Scope) {
  return {
    "match[]": metric === "" && filters.length === 0 ? undefined : selectorOf(metric, unrecorded(filters)),
    start: grid.startMs / 1000,
    // The grid ends at a multiple of its step, so the newest series may start after it.
    end: (grid.endMs + grid.stepMs) / 1000,
  };
}

/** Looks up label names or values at a path below `api/v1/`. */
export function useLookup(path: string | undefined, scope: Scope, limit?: number): Asked<string[]> {
  const parameters = { ...lookupParameters(scope), limit };
  const pathAt = () => withParameters(`api/v1/${path}`, parameters);
  return useAnswer(path && `${path} ${parameters["match[]"]}`, { pathAt, round: scope.round });
}
