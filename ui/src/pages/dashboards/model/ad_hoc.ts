// Turns the ad hoc filters that are saved in a dashboard into a selector, which the node adds to each query.

import { formatLabelName, quote } from "../../../text/labels";
import { type Dashboard, foreignSource } from "./dashboard";
import { escapeRegex } from "./interpolation";
import { type AdHocFilter, list, own, text, Unsupported, type Variable } from "./schema";

/** The operators "one of" and "not one of". */
const LIST_OPERATORS = { "=|": "=~", "!=|": "!~" };

export function adHocSelector(dashboard: Dashboard): string {
  const matchers = dashboard.variables
    .filter(({ datasource }) => !foreignSource(datasource, dashboard))
    .flatMap((variable) => {
      if (variable.type === "groupby" && variable.current?.value?.length) throw unsupported(variable);
      // The other base filters limit only the labels that Grafana suggests.
      const inherited = list(variable.baseFilters).filter(({ origin }) => origin);
      return [...inherited, ...list(variable.filters)].map((it) => matcherOf(it, variable));
    });
  return matchers.length > 0 ? `{${matchers.join(", ")}}` : "";
}

function unsupported({ name }: Variable): Error {
  return new Unsupported(`The value of the ad hoc variable $${name}`);
}

function matcherOf({ key, operator, value, values }: AdHocFilter, variable: Variable): string {
  const label = formatLabelName(text(key));
  const ofList = own(LIST_OPERATORS, text(operator));
  if (ofList)
    return (
      label +
      ofList +
      quote(
        list(values ?? [value])
          .map(text)
          .map(escapeRegex)
          .join("|"),
      )
    );
  if (!["=", "!=", "=~", "!~"].includes(text(operator))) throw unsupported(variable);
  return `${label}${operator}${quote(text(value))}`;
}
