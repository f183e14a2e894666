// Brings a dashboard file into one form, whichever version of Grafana saved it or exported it for sharing.

import { convertPanel } from "./convert/panel";
import { convertRows } from "./convert/rows";
import { convertSchemaV2, type FileV2, isSchemaV2 } from "./convert/schema_v2";
import { withSharedQueries } from "./convert/shared_queries";
import {
  type DashboardFile,
  type DataSource,
  type Link,
  list,
  numeric,
  type Panel,
  text,
  type Variable,
} from "./schema";

export interface Section {
  /** The panels above the first row have none. */
  row?: Panel;
  panels: Panel[];
}

export interface Dashboard {
  title: string;
  from: string;
  to: string;
  refresh: string;
  links: Link[];
  variables: Variable[];
  sections: Section[];
  /** The plugin of each data source variable and input, by name. */
  plugins: Map<string, string>;
}

export const MIXED = "-- Mixed --";

export function readDashboard(json: DashboardFile | FileV2): Dashboard {
  const filled = withConstants(json);
  const file = convertRows(isSchemaV2(filled) ? convertSchemaV2(filled) : filled);
  const variables = list(file.templating?.list).filter(({ name }) => typeof name === "string");
  return {
    title: text(file.title) || "Untitled dashboard",
    from: text(file.time?.from) || "now-6h",
    to: text(file.time?.to) || "now",
    refresh: text(file.refresh),
    links: list(file.links),
    variables,
    sections: withUniqueIds(withSharedQueries(sections(file))),
    plugins: new Map([
      ...list(file.__inputs).map(({ name, pluginId }) => [text(name), text(pluginId)] as const),
      ...variables.filter(({ type }) => type === "datasource").map((it) => [it.name, text(it.query)] as const),
    ]),
  };
}

/** Fills in the constants of an exported file, as Grafana's import does. Also drops `null`, which means "unset". */
function withConstants<File extends DashboardFile>(file: File): File {
  const constants = list(file.__inputs).filter(({ type }) => type === "constant");
  const fill = (whole: string, name: string) => constants.find((it) => it.name === name)?.value ?? whole;
  return JSON.parse(JSON.stringify(file), (_, value) =>
    typeof value === "string" ? value.replace(/\$\{([\w-]+)\}/g, fill) : (value ?? undefined),
  );
}

function sections(file: DashboardFile): Section[] {
  const library = Object.values(file.__elements ?? {});
  const resolved = (panel: Panel): Panel => {
    const model = panel.libraryPanel && library.find(({ uid }) => uid === panel.libraryPanel?.uid)?.model;
    return model ? { ...model, id: panel.id, gridPos: panel.gridPos } : panel;
  };
  const ordered = (panels: Panel[] | undefined) =>
    list(panels)
      .filter((panel) => typeof panel === "object" && !panel.repeatPanelId)
      .map((panel) => convertPanel(resolved(panel), file.schemaVersion))
      .sort(({ gridPos: a }, { gridPos: b }) => (a?.y ?? 0) - (b?.y ?? 0) || (a?.x ?? 0) - (b?.x ?? 0));
  const found: Section[] = [{ panels: [] }];
  for (const panel of ordered(file.panels)) {
    // A collapsed row contains its panels; an open one is followed by them.
    if (panel.type === "row") found.push({ row: panel, panels: ordered(panel.panels) });
    else found.at(-1)!.panels.push(panel);
  }
  return found.filter(({ row, panels }) => row || panels.length > 0);
}

/** URLs refer to panels by ID, and generated files omit or repeat IDs. */
function withUniqueIds(found: Section[]): Section[] {
  const all = found.flatMap(({ row, panels }) => (row ? [row, ...panels] : panels));
  let last = all.reduce((max, { id }) => Math.max(max, numeric(id) ?? 0), 0);
  const seen = new Set<number>();
  for (const panel of all) {
    if (typeof panel.id !== "number" || seen.has(panel.id)) panel.id = ++last;
    seen.add(panel.id);
  }
  return found;
}

/** The name of a data source that does not stand for this Varve. A source of unknown type counts as Prometheus. */
export function foreignSource(source: DataSource | undefined, { plugins }: Dashboard): string | undefined {
  const reference = text(typeof source === "object" ? source.uid : source);
  if (/^(-- .* --|grafana|__expr__)$/.test(reference)) return reference;
  const variable = /^(?:\$\{?|\[\[)([\w-]+)/.exec(reference)?.[1] ?? "";
  const plugin = plugins.get(variable) || (typeof source === "object" && text(source.type));
  // Old files name a source without its type, and many LogQL queries are also valid PromQL.
  if (!plugin) return /loki/i.test(reference) && !/prom|metrics/i.test(reference) ? reference : undefined;
  return /prometheus|victoriametrics-(metrics|datasource)/.test(plugin) ? undefined : plugin;
}
