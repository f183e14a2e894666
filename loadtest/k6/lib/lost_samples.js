// Checks that all acknowledged samples are stored.
//
// The samples of a series count from 1 on. So a series has as many different values as its last one says, unless some got lost in
// between. What got lost at the end shows in the total: k6 itself knows how many samples were acknowledged.

import http from 'k6/http';
import { sleep } from 'k6';
import { Counter } from 'k6/metrics';
import { METRIC } from './remote_write.js';

const lost_samples = new Counter('rw_lost_samples');
const checked_samples = new Counter('rw_checked_samples');

// More than that in one query would meet the limits of a node. Then some of the series stand for all.
const SAMPLES_MAX = 200_000_000;

const ATTEMPTS = 60;

/** Asks until a node answers: some may just have been killed. */
function number(urls, query) {
  for (let attempt = 0; attempt < ATTEMPTS; attempt += 1) {
    const form = { query, time: Date.now() / 1000 + 1, timeout: '2m' };
    const options = { tags: { kind: 'verify' }, timeout: '150s' };
    const response = http.post(`${urls[attempt % urls.length]}/api/v1/query`, form, options);
    if (response.status === 200) {
      const [row] = response.json('data.result');
      return row ? Number(row.value[1]) : 0;
    }
    sleep(1);
  }
  throw new Error(`no node responds to ${query}`);
}

/** Reads the number of acknowledged samples from k6's own API. Throws if it is unknown, since zero would pass the check. */
function acknowledged(address, run) {
  const read = (path, field) => {
    const response = http.get(`http://${address}/v1/${path}`, { tags: { kind: 'verify' } });
    return response.status === 200 ? response.json(`data.attributes.${field}`) : undefined;
  };
  // k6 adds up its metrics a few times a second.
  sleep(2);
  // Another k6 process may be listening on the address.
  const count = read('setup', 'data.run') === run && read('metrics/rw_acked_samples', 'sample.count');
  if (!(count > 0)) {
    throw new Error(`cannot check for lost samples: ${address} has no count for this run; set API to k6's --address`);
  }
  return count;
}

export function find_lost_samples({ urls, run, begin_ms, api }) {
  const acked = acknowledged(api, run);
  let share = 1;
  let chosen = '';
  while (acked / share > SAMPLES_MAX && share < 1000) {
    share *= 10;
    chosen += '0';
  }
  const range_s = Math.ceil((Date.now() - begin_ms) / 1000) + 10;
  const series = `${METRIC}{run="${run}",series=~"${chosen}.*"}[${range_s}s]`;
  const found = number(urls, `sum(changes(${series}) + 1)`);
  const span = number(urls, `sum(max_over_time(${series}) - min_over_time(${series}) + 1)`);
  const lost = Math.max(span - found, acked / share - found, 0);
  lost_samples.add(lost);
  checked_samples.add(acked / share);
  console.log(`${acked} samples were acknowledged; of ${share === 1 ? 'all' : `1 in ${share}`}, ${lost} are lost`);
}
