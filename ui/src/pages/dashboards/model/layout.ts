// Repeats rows and panels for the values of a variable, and places them on Grafana's grid of 24 columns.

import type { Section } from "./dashboard";
import type { Bindings } from "./interpolation";
import { type GridPosition, list, type Panel, text } from "./schema";

const COLUMNS = 24;
const HEIGHT_MAX = 200;

/** Also limits a repeated panel in a repeated row. */
export const REPEATS_MAX = 100;

interface Copy {
  /** Identifies the copy in the URL. */
  key: string;
  bindings: Bindings;
}

export interface PlacedPanel extends Copy, GridPosition {
  panel: Panel;
}

export interface PlacedSection extends Copy {
  row?: Panel;
  panels: PlacedPanel[];
  /** Says which repetitions were left out. */
  notes: string[];
}

export function layOut(sections: Section[], bindings: Bindings): PlacedSection[] {
  return sections.flatMap(({ row, panels }) => {
    // Grafana gives a panel without a size a small one. If no panel has a size, that would be unreadable.
    const size = panels.some(({ gridPos }) => gridPos?.w) ? { w: 6, h: 3 } : { w: 12, h: 8 };
    const rowNotes: string[] = [];
    const rows = [...list(row?.outerRepeats), row?.repeat].reduce<Copy[]>(
      (parents, name) => parents.flatMap((it) => copies(name, it, Math.floor(REPEATS_MAX / parents.length), rowNotes)),
      [{ key: "", bindings }],
    );
    return rows.map((copy, i) => {
      const notes = i === 0 ? rowNotes : [];
      const countMax = Math.floor(REPEATS_MAX / rows.length);
      const placed = panels.flatMap((panel) => spread(panel, size, copies(panel.repeat, copy, countMax, notes)));
      return { ...copy, key: `${row?.id ?? ""}${copy.key}`, row, panels: compacted(placed), notes };
    });
  });
}

function copies(repeat: string | undefined, parent: Copy, countMax: number, notes: string[]): Copy[] {
  const name = text(repeat);
  const binding = parent.bindings.get(name);
  if (!binding || binding.selected.length === 0) return [parent];
  const { selected } = binding;
  if (selected.length > countMax) {
    notes.push(`Only the first ${countMax} of ${selected.length} values of $${name} are shown.`);
  }
  return selected.slice(0, countMax).map((option) => ({
    key: `${parent.key}-${option.value}`,
    bindings: new Map(parent.bindings).set(name, { ...binding, selected: [option], isAll: false }),
  }));
}

/** Authors put text panels without content above other panels, for the title alone. */
function isHeading({ type, options }: Panel): boolean {
  return type === "text" && text(options?.content).trim() === "";
}

/** Horizontal copies share the full width, whatever the width of the original. */
function spread(panel: Panel, usual: { w: number; h: number }, all: Copy[]): PlacedPanel[] {
  const clamp = (value: number, min: number, max: number) => Math.min(max, Math.max(min, Math.round(value) || 0));
  const w = clamp(panel.gridPos?.w ?? usual.w, 1, COLUMNS);
  const x = clamp(panel.gridPos?.x ?? 0, 0, COLUMNS - w);
  const h = clamp(panel.gridPos?.h ?? usual.h, isHeading(panel) ? 1 : 2, HEIGHT_MAX);
  const perRow = Math.min(all.length, clamp(panel.maxPerRow || 4, 1, COLUMNS));
  const edge = (column: number) => Math.round((column * COLUMNS) / perRow);
  return all.map(({ key, bindings }, i) => {
    const placed = { panel, key: `${panel.id}${key}`, bindings, x, y: 0, w, h };
    if (!panel.repeat || panel.repeatDirection === "v") return placed;
    return { ...placed, x: edge(i % perRow), w: edge((i % perRow) + 1) - edge(i % perRow) };
  });
}

/** Each panel moves up until it touches an earlier one, so there are neither gaps nor overlaps. */
function compacted(panels: PlacedPanel[]): PlacedPanel[] {
  const bottoms = new Array<number>(COLUMNS).fill(0);
  return panels.map((panel) => {
    const y = Math.max(...bottoms.slice(panel.x, panel.x + panel.w));
    bottoms.fill(y + panel.h, panel.x, panel.x + panel.w);
    return { ...panel, y };
  });
}
