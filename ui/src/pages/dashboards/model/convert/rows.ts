// Converts the layout from before Grafana 5, in which panels flowed through rows of twelve columns.

import { type DashboardFile, type LegacyRow, list, numeric, type Panel, text } from "../schema";

const ROW_PIXELS_DEFAULT = 250;

/** A line of the grid has 30 pixels and a gap of 8. */
export function gridHeight(pixels: number): number {
  return Math.ceil(pixels / 38);
}

export function convertRows(file: DashboardFile): DashboardFile {
  const rows = list(file.rows).filter(({ repeatRowId }) => !repeatRowId);
  if (!rows.some(({ panels }) => list(panels).length > 0)) return file;
  // As in Grafana, either all rows have a header or none.
  const hideHeader = rows.every(({ showTitle, collapse, repeat }) => !showTitle && !collapse && !repeat);
  const panels = rows.map((row): Panel => {
    const { title, collapse: collapsed, repeat } = row;
    return { type: "row", title, collapsed, repeat, hideHeader, panels: placedPanels(row) };
  });
  return { ...file, panels };
}

function placedPanels(row: LegacyRow): Panel[] {
  let end = 0;
  let line = 0;
  return list(row.panels)
    .filter((panel) => typeof panel === "object" && !panel.repeatPanelId)
    .map((panel) => {
      const w = Math.floor(2 * (numeric(panel.span) || 4));
      if (end + w > 24) [end, line] = [0, line + 1];
      end += w;
      const pixels = parseInt(text(panel.height)) || parseInt(text(row.height)) || ROW_PIXELS_DEFAULT;
      return { ...panel, gridPos: { x: end - w, y: line, w, h: Math.max(3, gridHeight(pixels)) } };
    });
}
