// One scenario against one node or cluster. `run` starts both; by hand, with a node at its usual address:
//
//   k6 run --address localhost:6565 --env SCENARIO=write --env PROFILE=ci test.js

import http from 'k6/http';
import exec from 'k6/execution';
import { check, fail, sleep } from 'k6';
import { Trend } from 'k6/metrics';
import { find_lost_samples } from './lib/lost_samples.js';
import { ask_dashboard, ask_everything, ask_long } from './lib/queries.js';
import { METRIC, Template, Writer } from './lib/remote_write.js';
import { options_of } from './lib/scenarios.js';

const PROFILE = JSON.parse(open(`./profiles/${__ENV.PROFILE || 'ci'}.json`));
const SCENARIO = __ENV.SCENARIO || 'smoke';
const URLS = (__ENV.URLS || 'http://127.0.0.1:9009').split(',');
// The address of k6's own API, which must equal its flag --address.
const API = __ENV.API || 'localhost:6565';

export const options = options_of(SCENARIO, PROFILE);

const notification_ms = new Trend('notification_ms');

// Each virtual user has its own.
const template = new Template(PROFILE.series);
let writer;
let at = 0;

const url = () => URLS[(exec.vu.idInTest + at) % URLS.length];

/** Goes to another node next time if this one did not answer, or could not. */
function leave_if_failed({ status }) {
  if (status === 0 || status >= 500) {
    at += 1;
  }
}

/** Writes the history that queries look at, in the order of its time. */
export function setup() {
  const run = Date.now().toString(36).padStart(8, '0');
  const { history_s, step_s } = SCENARIO === 'longrange' ? PROFILE.long_history : PROFILE.history;
  const begin_ms = Date.now() - history_s * 1000;
  const first = new Writer(SCENARIO === 'longrange' ? new Template(10) : template, { run, vu: 0 });
  const count = ['query', 'mixed', 'soak', 'longrange', 'failover'].includes(SCENARIO) ? history_s / step_s : 1;
  for (let tick = 0; tick < count; tick += 1) {
    const time_ms = begin_ms + tick * step_s * 1000;
    const response = first.send(URLS[0], { time_ms, tags: { kind: 'history' } });
    if (response.status === 0) {
      fail(`${URLS[0]} does not respond: ${response.error}`);
    }
    if (response.status >= 300) {
      fail(`the history was rejected: ${response.status} ${response.body}`);
    }
  }
  return { run, begin_ms, history_s };
}

export function teardown({ run, begin_ms }) {
  find_lost_samples({ urls: URLS, run, begin_ms, api: API });
}

export function write({ run }) {
  writer = writer || new Writer(template, { run, vu: exec.vu.idInTest });
  leave_if_failed(writer.send(url()));
}

export function churn(data) {
  // Spread over the writers, so that not all series are new at once.
  const own_ms = (exec.vu.idInTest / PROFILE.writers) * PROFILE.churn_s * 1000;
  const epoch = Math.floor((Date.now() - exec.scenario.startTime + own_ms) / (PROFILE.churn_s * 1000));
  if (writer && writer.epoch < epoch) {
    writer.turn();
  }
  write(data);
}

export function query(data) {
  leave_if_failed(ask_dashboard(url(), data));
}

export function longrange({ run }) {
  ask_long(url(), { run, query: __ENV.LONG_QUERY, windows_s: PROFILE.windows_s });
}

export function smoke(data) {
  write(data);
  ask_everything(url());
  sleep(0.5);
}

/** Has alerts fire, a thousand at a time, and waits until a webhook has heard of all. Their value says when they began. */
export function rules({ run }) {
  const [groups, size] = [PROFILE.rule_groups, PROFILE.rules / PROFILE.rule_groups];
  for (let group = 0; group < groups; group += 1) {
    const lines = [`name: k6-${group}`, 'interval: 1s', 'rules:'];
    for (let rule = group * size; rule < (group + 1) * size; rule += 1) {
      const series = String(rule % 1000).padStart(4, '0');
      const vu = 9000 + Math.floor(rule / 1000);
      lines.push(`- alert: K6Alert${rule}`, `  expr: ${METRIC}{run="${run}",vu="${vu}",series="${series}"} > 0`);
      lines.push(`  labels: {group: "${group}"}`, '  annotations: {began: "{{ $value }}"}');
    }
    const response = http.post(`${URLS[0]}/config/v1/rules/k6`, lines.join('\n'), { tags: { kind: 'rules' } });
    check(response, { 'rules are accepted': (it) => it.status === 202 });
  }
  // They are evaluated for a while before anything happens.
  sleep(5);
  let began;
  for (let first = 0; first < PROFILE.rules; first += 1000) {
    const series = Math.min(1000, PROFILE.rules - first);
    sleep(first === 0 ? 0 : (60 * 1000) / PROFILE.alerts_per_minute);
    began = Date.now();
    new Writer(new Template(series), { run, vu: 9000 + first / 1000 }).send(URLS[0], { value: began });
  }
  let heard = [];
  while (heard.length < PROFILE.rules && Date.now() - began < 120_000) {
    sleep(1);
    heard = http.get(__ENV.WEBHOOK, { tags: { kind: 'webhook' } }).json();
  }
  heard.forEach((latency_ms) => notification_ms.add(latency_ms));
  check(heard, { 'each alert is notified': (it) => it.length === PROFILE.rules });
}

/** What `compare` reads, and a line for each threshold. */
export function handleSummary(data) {
  const figures = {};
  const lines = [];
  for (const [name, metric] of Object.entries(data.metrics)) {
    // Without the check, the number of lost samples is unknown instead of zero.
    if (name === 'rw_lost_samples' && !data.metrics.rw_checked_samples?.values.count) {
      continue;
    }
    figures[name] = metric.values;
    // For `http_req_failed`, k6 counts successful requests as "fails".
    const shown = metric.type === 'rate' ? { rate: metric.values.rate } : metric.values;
    // k6 passes the thresholds of a metric that has no observations.
    const is_empty_rate = metric.type === 'rate' && metric.values.passes + metric.values.fails === 0;
    const is_empty_trend = metric.type === 'trend' && metric.values.max === 0;
    const passed = is_empty_rate || is_empty_trend ? 'skip' : 'ok  ';
    for (const [limit, { ok }] of Object.entries(metric.thresholds || {})) {
      lines.push(`${ok ? passed : 'FAIL'}  ${name}: ${limit}  ${JSON.stringify(shown)}`);
    }
  }
  const output = { stdout: `${lines.join('\n')}\n` };
  if (__ENV.SUMMARY) {
    output[__ENV.SUMMARY] = JSON.stringify(figures);
  }
  return output;
}
