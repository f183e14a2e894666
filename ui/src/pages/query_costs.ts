// What queries have cost, and what each dashboard has.

export interface Origin {
  query: string;
  dashboard: string;
  panel: string;
}

export interface Cost {
  count: number;
  failed: number;
  seconds: number;
  secondsMax: number;
}

export type TopQuery = Origin & Cost;

/** The most expensive dashboard comes first. */
export function byDashboard(queries: TopQuery[]): (Cost & { dashboard: string })[] {
  const sums = new Map<string, Cost>();
  for (const { dashboard, count, failed, seconds, secondsMax } of queries) {
    const sum = sums.get(dashboard) ?? { count: 0, failed: 0, seconds: 0, secondsMax: 0 };
    sums.set(dashboard, {
      count: sum.count + count,
      failed: sum.failed + failed,
      seconds: sum.seconds + seconds,
      secondsMax: Math.max(sum.secondsMax, secondsMax),
    });
  }
  return [...sums].map(([dashboard, sum]) => ({ dashboard, ...sum })).sort((a, b) => b.seconds - a.seconds);
}
