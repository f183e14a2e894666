// Orders the values of a label by the result of a ranking query.

import { labelValue } from "../../text/labels";
import { parseValue, type Series } from "../query/result";

export interface RankedValue {
  /** Empty for the series that lack the label. */
  value: string;
  /** NaN for a histogram without observations. */
  amount: number;
}

/** The largest value comes first, and those without a number last. */
export function rankValues(series: Series[], label: string): RankedValue[] {
  const ranked = series.map(({ labels, samples }) => ({
    value: labelValue(labels, label),
    amount: parseValue(String(samples[0]?.[1])),
  }));
  const size = ({ amount }: RankedValue) => (Number.isNaN(amount) ? -Infinity : amount);
  return ranked.sort((a, b) => size(b) - size(a) || a.value.localeCompare(b.value, "en", { numeric: true }));
}
