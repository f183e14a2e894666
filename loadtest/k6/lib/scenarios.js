// What runs, for how long, and when it has passed. The numbers are those of the profile.

const write = (profile, share, change = {}) => ({
  executor: 'constant-arrival-rate',
  exec: 'write',
  rate: Math.max(1, Math.round((profile.samples_per_s * share) / profile.series)),
  timeUnit: '1s',
  duration: `${profile.duration_s}s`,
  preAllocatedVUs: profile.writers,
  ...change,
});

const query = (profile, share, change = {}) => ({
  executor: 'constant-arrival-rate',
  exec: 'query',
  rate: Math.max(1, Math.round(profile.queries_per_s * share)),
  timeUnit: '1s',
  duration: `${profile.duration_s}s`,
  preAllocatedVUs: profile.readers,
  ...change,
});

const write_limits = (profile) => ({
  'http_req_failed{kind:write}': ['rate<0.001'],
  'http_req_duration{kind:write}': [`p(99)<${profile.limits.write_p99_ms}`],
  dropped_iterations: ['count==0'],
});

const query_limits = (profile) => ({
  'http_req_duration{kind:instant}': [`p(95)<${profile.limits.instant_p95_ms}`],
  'http_req_duration{kind:range}': [`p(95)<${profile.limits.range_p95_ms}`],
  checks: ['rate>0.999'],
});

const SCENARIOS = {
  smoke: (profile) => ({
    scenarios: { smoke: { executor: 'constant-vus', exec: 'smoke', vus: 1, duration: `${Math.min(10, profile.duration_s)}s` } },
    thresholds: { checks: ['rate==1'] },
  }),
  write: (profile) => ({ scenarios: { write: write(profile, 1) }, thresholds: write_limits(profile) }),
  query: (profile) => ({ scenarios: { query: query(profile, 1) }, thresholds: query_limits(profile) }),
  longrange: (profile) => ({
    scenarios: { longrange: query(profile, 0.2, { exec: 'longrange' }) },
    thresholds: { 'http_req_duration{kind:long}': [`p(95)<${profile.limits.long_p95_ms}`], checks: ['rate>0.999'] },
  }),
  mixed: (profile) => ({
    scenarios: { write: write(profile, 0.7), query: query(profile, 0.7) },
    thresholds: { ...write_limits(profile), ...query_limits(profile) },
  }),
  // Writers go on with new series, one after the other.
  churn: (profile) => ({
    scenarios: { write: write(profile, 0.5, { exec: 'churn' }) },
    thresholds: write_limits(profile),
  }),
  soak: (profile) => ({
    scenarios: {
      write: write(profile, 0.5, { duration: `${profile.soak_s}s` }),
      query: query(profile, 0.5, { duration: `${profile.soak_s}s` }),
    },
    thresholds: { ...write_limits(profile), ...query_limits(profile) },
  }),
  // Five times the usual load is refused in part, or waits. After it, all is as before.
  spike: (profile) => {
    const usual = write(profile, 0.3).rate;
    const spike = write(profile, 0.3, { executor: 'ramping-arrival-rate', startRate: usual });
    delete spike.rate;
    delete spike.duration;
    spike.stages = [[5, usual], [5, usual * 5], [profile.duration_s, usual * 5], [5, usual]];
    spike.stages = spike.stages.map(([seconds, target]) => ({ duration: `${seconds}s`, target }));
    const end_s = profile.duration_s + 15 + 30;
    return {
      scenarios: { spike, after: write(profile, 0.3, { startTime: `${end_s}s` }) },
      thresholds: {
        'http_req_failed{scenario:after}': ['rate<0.001'],
        'http_req_duration{scenario:after}': [`p(99)<${profile.limits.write_p99_ms}`],
      },
    };
  },
  // `run` kills a node, and has another one hang, while this goes on.
  failover: (profile) => ({
    scenarios: { write: write(profile, 0.2, { duration: '60s' }), query: query(profile, 0.2, { duration: '60s' }) },
    thresholds: {
      'http_req_failed{kind:write}': [`rate<${profile.limits.failover_failed}`],
      checks: [`rate>${1 - profile.limits.failover_failed}`],
    },
  }),
  rules: (profile) => ({
    scenarios: { rules: { executor: 'per-vu-iterations', exec: 'rules', vus: 1, iterations: 1, maxDuration: '10m' } },
    thresholds: { notification_ms: [`p(95)<${profile.limits.notification_p95_ms}`], checks: ['rate==1'] },
  }),
};

/** k6's options for a scenario. No scenario may lose a sample. */
export function options_of(name, profile) {
  if (!SCENARIOS[name]) {
    throw new Error(`unknown scenario "${name}"; expected one of ${Object.keys(SCENARIOS).join(', ')}`);
  }
  const { scenarios, thresholds } = SCENARIOS[name](profile);
  return {
    scenarios,
    thresholds: { ...thresholds, rw_checked_samples: ['count>0'], rw_lost_samples: ['count==0'] },
    setupTimeout: '30m',
    teardownTimeout: '30m',
    summaryTrendStats: ['avg', 'med', 'p(95)', 'p(99)', 'max'],
  };
}
