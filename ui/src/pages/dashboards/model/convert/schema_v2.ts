// Converts a file in Grafana's schema v2 into the classic model. Tabs and nested rows become one list of rows.

import { type DashboardFile, list, numeric, own, type Panel, text, Unsupported, type Variable } from "../schema";
import { convertElement, convertVariable, type Kind, type PanelV2, type VariableV2 } from "./elements_v2";
import { gridHeight } from "./rows";

interface Repeat {
  value?: string;
  direction?: string;
  maxPerRow?: number;
}

interface Item {
  element?: { name?: string };
  repeat?: Repeat;
  x?: number;
  y?: number;
  width?: number;
  height?: number;
}

/** A row or a tab. */
interface Group {
  title?: string;
  collapse?: boolean;
  hideHeader?: boolean;
  repeat?: Repeat;
  variables?: Kind<VariableV2>[];
  layout?: Kind<Layout>;
}

/** The grid of v2alpha1 can contain rows. */
interface GridRow extends Item {
  title?: string;
  collapsed?: boolean;
  elements?: Kind<Item>[];
}

interface Layout {
  items?: Kind<GridRow>[];
  rows?: Kind<Group>[];
  tabs?: Kind<Group>[];
  maxColumnCount?: number;
  rowHeightMode?: string;
  rowHeight?: number;
}

export interface FileV2 extends Pick<DashboardFile, "title" | "links" | "__inputs"> {
  elements: Record<string, Kind<PanelV2>>;
  layout?: Kind<Layout>;
  variables?: Kind<VariableV2>[];
  timeSettings?: { from?: string; to?: string; autoRefresh?: string };
}

interface Conversion {
  file: FileV2;
  /** Grows by the variables of rows and tabs. */
  variables: Variable[];
}

const ROW_PIXELS = { short: 168, standard: 320, tall: 512 };

export function isSchemaV2(file: DashboardFile | FileV2): file is FileV2 {
  return "elements" in file && typeof file.elements === "object" && !("panels" in file || "rows" in file);
}

export function convertSchemaV2(file: FileV2): DashboardFile {
  const { title, links, __inputs, timeSettings } = file;
  const variables = list(file.variables).flatMap(convertVariable);
  const rows = rowsOf(file.layout, { type: "row" }, { file, variables });
  // Without a known layout, the panels are still worth showing.
  const items = Object.keys(file.elements).map((name) => ({ spec: { element: { name } } }));
  const panels = rows.length > 0 ? rows : rowsOf({ spec: { items } }, { type: "row" }, { file, variables });
  return {
    title,
    links,
    __inputs,
    time: timeSettings,
    refresh: timeSettings?.autoRefresh,
    templating: { list: variables },
    panels,
  };
}

/** `row` has the title and the repetitions of the groups around the layout. */
function rowsOf(layout: Kind<Layout> | undefined, row: Panel, conversion: Conversion): Panel[] {
  const { items, rows, tabs } = layout?.spec ?? {};
  const groups = [...list(rows), ...list(tabs)].flatMap(({ spec = {} }) => groupRows(spec, row, conversion));
  const gridRows = list(items).filter(({ kind }) => kind === "GridLayoutRow");
  const nested = gridRows.flatMap(({ spec: { title, collapsed, repeat, elements } = {} }) =>
    groupRows(
      { title, collapse: collapsed, repeat, layout: { kind: "GridLayout", spec: { items: elements } } },
      row,
      conversion,
    ),
  );
  const panels = list(items)
    .filter((item) => !gridRows.includes(item))
    .map(({ spec = {} }, i) => {
      const placement = layout?.kind === "GridLayout" ? onGrid(spec) : inFlow(i, layout?.spec ?? {});
      return { ...panelOf(spec, conversion.file), repeat: spec.repeat?.value, ...placement, obstacle: row.obstacle };
    });
  return [...(panels.length > 0 ? [{ ...row, hideHeader: !row.title, panels }] : []), ...groups, ...nested];
}

function groupRows(group: Group, outer: Panel, conversion: Conversion): Panel[] {
  const row: Panel = {
    ...outer,
    title: [outer.title, !group.hideHeader && text(group.title)].filter(Boolean).join(" / "),
    collapsed: outer.collapsed || group.collapse,
    outerRepeats: [...list(outer.outerRepeats), text(group.repeat?.value)].filter(Boolean),
  };
  // The viewer has one set of variables. Its pickers are above the panels.
  for (const variable of list(group.variables).flatMap(convertVariable)) {
    const namesake = conversion.variables.find(({ name }) => name === variable.name);
    if (!namesake) conversion.variables.push(variable);
    else if (JSON.stringify(namesake) !== JSON.stringify(variable))
      row.obstacle = new Unsupported(`A row or tab that redefines the variable $${variable.name}`);
  }
  return rowsOf(group.layout, row, conversion);
}

function panelOf({ element }: Item, { elements }: FileV2): Panel {
  const name = text(element?.name);
  const found = own(elements, name);
  return found ? convertElement(found) : { title: name };
}

function onGrid({ x, y, width: w, height: h, repeat }: Item): Panel {
  return { gridPos: { x, y, w, h }, repeatDirection: repeat?.direction, maxPerRow: repeat?.maxPerRow };
}

/** An automatic grid has cells of one size. A few panels share the whole width. */
function inFlow(position: number, { items, maxColumnCount, rowHeightMode, rowHeight }: Layout): Panel {
  const maxPerRow = Math.min(12, Math.max(1, Math.floor(numeric(maxColumnCount) ?? 3)));
  const columns = Math.min(maxPerRow, list(items).length);
  const edge = (column: number) => Math.round((24 * column) / columns);
  const column = position % columns;
  const pixels = own(ROW_PIXELS, text(rowHeightMode)) ?? numeric(rowHeight) ?? ROW_PIXELS.standard;
  const gridPos = {
    x: edge(column),
    y: Math.floor(position / columns),
    w: edge(column + 1) - edge(column),
    h: gridHeight(pixels),
  };
  return { gridPos, maxPerRow };
}
