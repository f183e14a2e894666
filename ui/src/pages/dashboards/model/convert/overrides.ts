// Builds the overrides that replace the settings of old panels for single series and columns.

import { type Override, text } from "../schema";

/** Old panels select by name, or by a regular expression between slashes. */
export function overrideFor(pattern: string, settings: Record<string, unknown>): Override {
  return {
    matcher: { id: /^\/.+\/[gimsy]*$/s.test(pattern) ? "byRegexp" : "byName", options: pattern },
    properties: Object.entries(settings).map(([id, value]) => ({ id, value })),
  };
}

export function fixedColour(colour: unknown) {
  return { mode: "fixed", fixedColor: text(colour) };
}

export function colourOverrides(aliasColors: Record<string, string> = {}): Override[] {
  return Object.entries(aliasColors).map(([name, colour]) => ({
    matcher: { id: "byName", options: name },
    properties: [{ id: "color", value: fixedColour(colour) }],
  }));
}
