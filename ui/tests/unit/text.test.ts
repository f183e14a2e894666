// Durations, times, numbers, labels, links and CSV as text.

import assert from "node:assert/strict";
import { test } from "node:test";
import { annotationText } from "../../src/text/annotations";
import { formatLimit } from "../../src/text/limits";
import { refusalText } from "../../src/api/failure";
import { formatCsv } from "../../src/text/csv";
import { formatDuration, formatElapsed, parseDuration } from "../../src/text/duration";
import { formatMatchers, formatSeries, matchersOf, narrowed, parseMatchers } from "../../src/text/labels";
import { isWebUrl, pageOfFragment, splitAtUrls } from "../../src/text/links";
import { formatBytes, formatValue } from "../../src/text/number";
import { formatRelative, formatTime, parseTime } from "../../src/text/time";

test("a duration is read and written as Prometheus does it", () => {
  for (const text of ["1ms", "1m30s", "1h", "90d", "2w", "1y", "1d12h"])
    assert.equal(formatDuration(parseDuration(text)!), text);
  assert.equal(parseDuration(" 1.5 "), 1500);
  for (const text of ["", "0s", "-1h", "1m1h", "1.5h", "h", "99999y"])
    assert.equal(parseDuration(text), undefined, text);
});

test("measured times and numbers are as exact as a person wants them", () => {
  assert.deepEqual([0, 0.001234, 0.9999, 12.34, 59.99, 200, 90_000].map(formatElapsed), [
    "0ms",
    "1.23ms",
    "1s",
    "12.3s",
    "1m",
    "3m 20s",
    "1d 1h",
  ]);
  assert.deepEqual([0, 1023, 1536, 5 * 2 ** 30].map(formatBytes), ["0 B", "1023 B", "1.5 KiB", "5 GiB"]);
  assert.deepEqual(
    [0, 0.25, -1500, 1_234_567, 1e-7, 1e300, NaN].map((it) => formatValue(it)),
    ["0", "0.25", "-1.5k", "1.235M", "1e-7", "1e+300", "NaN"],
  );
});

test("a time is read in its zone, unless it names one", () => {
  process.env.TZ = "Asia/Kolkata";
  const noon = Date.UTC(2026, 0, 31, 12);
  assert.equal(formatTime(noon, "utc"), "2026-01-31 12:00:00");
  assert.equal(formatTime(noon, "local"), "2026-01-31 17:30:00");
  for (const text of ["2026-01-31 17:30", "2026-01-31T12:00:00Z", String(noon / 1000)])
    assert.equal(parseTime(text, "local"), noon);
  for (const text of ["", "2h", "yesterday", "2026-13-01"]) assert.equal(parseTime(text, "utc"), undefined);
  const times = [noon - 90_000, noon + 7_200_000, Date.parse("0001-01-01T00:00:00Z")];
  assert.deepEqual(
    times.map((ms) => formatRelative(ms, noon)),
    ["1m 30s ago", "in 2h", "never"],
  );
});

test("a series is written as a selector, with quotes where PromQL needs them", () => {
  assert.equal(formatSeries({}), "{}");
  assert.equal(formatSeries({ __name__: "a:b" }), "a:b");
  assert.equal(formatSeries({ __name__: "a.b", "c d": 'x"\n' }), String.raw`{"a.b", "c d"="x\"\n"}`);
});

test("a selector is narrowed by a label, and names its metric only once", () => {
  const selectors = ["", "up", 'up{a="}",}', '{a="b"}'];
  assert.deepEqual(
    selectors.map((it) => narrowed(it, "c", "d")),
    ['{c="d"}', 'up{c="d"}', 'up{a="}", c="d"}', '{a="b", c="d"}'],
  );
  assert.deepEqual(
    selectors.map((it) => narrowed(it, "__name__", "up")),
    ["up", "up", 'up{a="}",}', '{a="b", __name__="up"}'],
  );
});

test("matchers come back as they were written, whatever is in them", () => {
  const matchers = matchersOf({ "a.b": '", c="}\n\\d\u0001ü', empty: "" });
  assert.deepEqual(parseMatchers(formatMatchers(matchers)), matchers);
  assert.equal(
    formatMatchers(parseMatchers(String.raw`a=b, c!~"\d+",d != e f,`)!),
    String.raw`{a="b", c!~"\\d+", d!="e f"}`,
  );
  for (const text of ["a", '{a="b}', "=b", 'a="b" c="d"']) assert.equal(parseMatchers(text), undefined, text);
});

test("no cell of a CSV file is a formula, and numbers stay numbers", () => {
  const rows = [
    ["=cmd|' /C calc'!A0", "+1+1", "-2+3", "@SUM(A1)", " =1", "\tx"],
    ['a"b', "c,d;=e\nf", -1.5, "1e-9", "+Inf"],
  ];
  const first = `"'=cmd|' /C calc'!A0","'+1+1","'-2+3","'@SUM(A1)","' =1","'\tx"`;
  assert.equal(formatCsv(rows), `${first}\r\n"a""b","c,d;=e\nf",-1.5,1e-9,+Inf\r\n`);
});

test("only http and https make a link", () => {
  assert.deepEqual(splitAtUrls("See (https://a.example/b?c=d), now."), ["See (", "https://a.example/b?c=d", "), now."]);
  assert.deepEqual(
    ["http://a.example", "javascript:alert(1)", "data:text/html,a", "//a.example", "http://["].map(isWebUrl),
    [true, false, false, false, false],
  );
});

test("Alertmanager's links lead to the page that shows the same", () => {
  assert.equal(pageOfFragment("#/alerts?receiver=all%5C.of"), "alerts?receiver=all%5C.of&by=receiver");
  assert.equal(pageOfFragment("#/silences/new?filter=%7Ba%3D%22b%22%7D"), "silences?filter=%7Ba%3D%22b%22%7D&new=1");
  assert.equal(pageOfFragment("#/silences/1-a"), "silences?id=1-a");
  assert.equal(pageOfFragment("#/silences/1-a/edit"), "silences?edit=1-a");
  assert.equal(pageOfFragment("#//a.example"), undefined);
});

test("the message of a refusal is found in each of its forms", () => {
  for (const body of ['{"status":"error","error":"no"}', '{"code":602,"message":"no"}', '"no"\n', "no\n"])
    assert.equal(refusalText(body, 400), "no");
  assert.equal(refusalText("", 404), "The response has status 404.");
});

test("a note loses Prometheus' prefix and position, and any other text stays", () => {
  assert.equal(annotationText('PromQL info: not a counter: "a" (1:24)'), 'not a counter: "a"');
  assert.equal(annotationText('source "us": PromQL warning: odd'), 'source "us": odd');
  assert.equal(annotationText("a store has failed (1:2)"), "a store has failed (1:2)");
});

test("a limit of 0 is unlimited, unless it has another meaning", () => {
  const limits = { ingestion_rate: 0, max_total_query_length: "0s", max_global_exemplars_per_user: 0, other: 5 };
  assert.deepEqual(
    Object.entries(limits).map(([name, value]) => formatLimit(name, value)),
    ["unlimited", "unlimited", "0", "5"],
  );
});
