// Sends samples as Prometheus does: remote write 1.0, which is protocol buffers in a Snappy block.

import assert from "node:assert/strict";
import { eventually } from "./eventually";
import type { Varve } from "./varve";

export interface SentSeries {
  labels: Record<string, string>;
  /** A number, or the counts in the buckets (0.5, 1], (1, 2], (2, 4]… of a native histogram. */
  value: number | { buckets: number[]; sum: number };
  /** A minute ago, unless it is given. */
  atMs?: number;
  /** An exemplar of a number. */
  exemplar?: { traceId: string; value: number };
}

function varint(number: number): Buffer {
  const bytes = [];
  for (; number >= 128; number = Math.floor(number / 128)) bytes.push((number % 128) + 128);
  return Buffer.from([...bytes, number]);
}

const integer = (field: number, value: number) => Buffer.concat([varint(field << 3), varint(value)]);

const double = (field: number, value: number) =>
  Buffer.concat([varint((field << 3) | 1), Buffer.from(new Float64Array([value]).buffer)]);

function nested(field: number, ...parts: Buffer[]): Buffer {
  const content = Buffer.concat(parts);
  return Buffer.concat([varint((field << 3) | 2), varint(content.length), content]);
}

const label = (name: string, value: string) => nested(1, nested(1, Buffer.from(name)), nested(2, Buffer.from(value)));

function encode({ labels, value, exemplar }: SentSeries, atMs: number): Buffer {
  const pairs = Object.keys(labels)
    .sort()
    .map((name) => label(name, labels[name]!));
  const exemplars = (exemplar ? [exemplar] : []).map(({ traceId, value }) =>
    nested(3, label("trace_id", traceId), double(2, value), integer(3, atMs)),
  );
  if (typeof value === "number")
    return nested(1, ...pairs, nested(2, double(1, value), integer(2, atMs)), ...exemplars);
  const { buckets, sum } = value;
  const deltas = buckets.map((count, i) => count - (buckets[i - 1] ?? 0));
  const histogram = [
    integer(
      1,
      buckets.reduce((a, b) => a + b),
    ),
    double(3, sum),
    nested(11, integer(2, buckets.length)),
    nested(12, ...deltas.map((delta) => varint(delta < 0 ? -2 * delta - 1 : 2 * delta))),
    integer(15, atMs),
  ];
  return nested(1, ...pairs, nested(4, ...histogram));
}

/** Each series gets one sample. The last step of a graph sees one of a minute ago, too. */
export async function remoteWrite(
  node: Varve,
  series: SentSeries[],
  headers: Record<string, string> = {},
): Promise<void> {
  const atMs = Date.now() - 60_000;
  const message = Buffer.concat(series.map((one) => encode(one, one.atMs ?? atMs)));
  // Snappy allows a block to be one literal, whose length follows its tag in four bytes.
  const literal = Buffer.from([63 << 2, 0, 0, 0, 0]);
  literal.writeUInt32LE(message.length - 1, 1);
  const init = {
    method: "POST",
    headers: { "Content-Type": "application/x-protobuf", "Content-Encoding": "snappy", ...headers },
    body: new Uint8Array(Buffer.concat([varint(message.length), literal, message])),
  };
  // A sender tries again after a 5xx.
  const response = await eventually(async () => {
    const answer = await node.fetch("api/v1/write", init);
    assert(answer.status < 500, await answer.clone().text());
    return answer;
  });
  assert(response.ok, await response.text());
}
