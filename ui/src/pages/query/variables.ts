// Grafana's interval variables in the expressions of a panel. They stay in the editor and the URL, but are not sent.

import { formatDuration } from "../../text/duration";
import { expandIntervals } from "../../text/intervals";
import { gridOf, type PanelState } from "./panel_state";

const VARIABLE = /\$(?:\w+|\{\w+\})/g;

/** Placeholders count up from this number, which an expression is unlikely to contain. */
const FIRST_PLACEHOLDER = 98_701;

/** An instant query uses the step and the range of its graph, so that both show the same values. */
export function expand(expr: string, state: PanelState): string {
  return expandIntervals(expr, { ...state, stepMs: gridOf(state, 0).stepMs });
}

/** Each variable in `text` with its value, such as `$__range = 3600s`. */
export function describeVariables(text: string, state: PanelState): string[] {
  const known = [...new Set(text.match(VARIABLE))].filter((name) => expand(name, state) !== name);
  return known.map((name) => `${name} = ${expand(name, state)}`);
}

/**
 * Formats an expression and keeps its variables, by passing placeholders through `format`. Returns nothing if that
 * loses one, as in `${__range_s}s`. The position in a parse error refers to the expanded expression.
 */
export async function formatWithVariables(
  expr: string,
  state: PanelState,
  format: (expr: string) => Promise<string>,
): Promise<string | undefined> {
  const plain = await format(expand(expr, state));
  const variables = new Map<string, string>();
  const masked = expr.replace(VARIABLE, (name) => {
    const value = expand(name, state);
    if (value === name) return name;
    const number = FIRST_PLACEHOLDER + variables.size;
    const placeholder = /^\d+$/.test(value) ? String(number) : formatDuration(number);
    variables.set(placeholder, name);
    return placeholder;
  });
  let text = variables.size > 0 ? await format(masked) : plain;
  for (const [placeholder, name] of variables) {
    const parts = text.split(placeholder);
    if (parts.length !== 2) return undefined;
    text = parts.join(name);
  }
  return text;
}
