// The list of pages. The node serves index.html at each of these paths.

import type { FunctionComponent } from "preact";
import { AlertsPage } from "../pages/alerts/alerts";
import { RulesPage } from "../pages/alerts/rules";
import { SilencesPage } from "../pages/alerts/silences";
import { ArchivePage } from "../pages/archive";
import { CardinalityPage } from "../pages/cardinality";
import { ClusterPage } from "../pages/cluster/cluster";
import { DashboardsPage } from "../pages/dashboards/page";
import { ExplorePage } from "../pages/explore/page";
import { KubernetesPage } from "../pages/kubernetes";
import { QueriesPage } from "../pages/queries";
import { QueryPage } from "../pages/query/query";
import { SourcesPage } from "../pages/sources";
import { StatusPage } from "../pages/status";
import { TargetsPage } from "../pages/targets/targets";

export interface Page {
  path: string;
  title: string;
  section: string;
  /** The key after `g` that opens it. */
  key: string;
  /** An SVG path in a square of 16. */
  icon: string;
  View: FunctionComponent;
}

type Entry = [title: string, key: string, View: FunctionComponent, icon: string, path?: string];

const SECTIONS: Record<string, Entry[]> = {
  Metrics: [
    ["Query", "q", QueryPage, "M2 2v12h12M4.5 10l3-4 2.5 2 4-5"],
    ["Dashboards", "d", DashboardsPage, "M2 2h5v7H2zm7.5 0H14v3H9.5zM2 11.5h5V14H2zm7.5-4H14V14H9.5z"],
    ["Explore", "e", ExplorePage, "M7 2a5 5 0 1 0 0 10A5 5 0 0 0 7 2m3.6 8.6L14 14"],
    ["Cardinality", "c", CardinalityPage, "M2 3h12M2 6.3h8M2 9.7h5M2 13h2"],
    ["Query activity", "u", QueriesPage, "M8 4a5 5 0 1 0 0 10A5 5 0 0 0 8 4m0 2.5V9l1.5 1M6 1.5h4", "queries"],
  ],
  Alerting: [
    ["Alerts", "a", AlertsPage, "M2.5 11.5h11L12 9V6a4 4 0 0 0-8 0v3zm4 2.5h3"],
    ["Silences", "s", SilencesPage, "M2 6h2.5L8 3v10l-3.5-3H2zm9 0 3.5 4m0-4L11 10"],
    ["Rules", "r", RulesPage, "m2 4 1.5 1.5L6 3m2.5 1.5H14M2 11l1.5 1.5L6 10m2.5 1.5H14"],
  ],
  Operations: [
    ["Targets", "t", TargetsPage, "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2m0 4a2 2 0 1 0 0 4 2 2 0 0 0 0-4"],
    ["Cluster", "n", ClusterPage, "M6 2h4v4H6zM1.5 10h4v4h-4zm9 0h4v4h-4zM7 6l-3 4m5-4 3 4"],
    ["Sources", "o", SourcesPage, "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2M2 8h12M8 2c-3 3-3 9 0 12 3-3 3-9 0-12"],
    ["Archive", "v", ArchivePage, "M2 3h12v3H2zm1 3v7h10V6M6.5 9h3"],
    ["Status", "i", StatusPage, "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2m0 5.5V11m0-6v.1"],
  ],
};

export const PAGES: Page[] = Object.entries(SECTIONS).flatMap(([section, entries]) =>
  entries.map(([title, key, View, icon, path = title.toLowerCase()]) => ({ path, title, section, key, icon, View })),
);

export type Destination = Pick<Page, "path" | "title" | "View">;

/** Most clusters have no use for these, so other pages link to them instead of the navigation. */
export const LINKED_PAGES: Destination[] = [{ path: "kubernetes", title: "Kubernetes", View: KubernetesPage }];
