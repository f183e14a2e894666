"""Checks a node with OpenTelemetry's own protobuf messages and a real gRPC client."""

import base64
import gzip
import json
import os
import queue
import re
import signal
import socket
import ssl
import sys
import time
from http.client import HTTPConnection, HTTPSConnection
from urllib.parse import urlencode

import grpc
from google.protobuf.json_format import MessageToJson, ParseDict
from google.rpc.error_details_pb2 import RetryInfo
from google.rpc.status_pb2 import Status
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import (
    ExportMetricsServiceRequest,
    ExportMetricsServiceResponse,
)

FUNCTION, HTTP_ADDRESS, GRPC_ADDRESS, PID = sys.argv[1:]
EXPORT = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export"
PROTOBUF = {"content-type": "application/x-protobuf"}
NOW_NS = time.time_ns() - 10**9
TIMEOUT_S = 60


def equal(found, expected):
    assert found == expected, f"found {found}, expected {expected}"


def http(path, headers, body=None):
    if os.path.exists("ca.crt"):
        context = ssl.create_default_context(cafile="ca.crt")
        connection = HTTPSConnection(HTTP_ADDRESS, timeout=TIMEOUT_S, context=context)
    else:
        connection = HTTPConnection(HTTP_ADDRESS, timeout=TIMEOUT_S)
    connection.request("GET" if body is None else "POST", path, body, headers)
    return connection.getresponse()


def api(tenant, endpoint, **parameters):
    headers = {"x-scope-orgid": tenant, "authorization": "Bearer read"}
    return json.load(http(f"/api/v1/{endpoint}?{urlencode(parameters)}", headers))["data"]


def call(channel, body, method=EXPORT, **options):
    return channel.unary_unary(method).future(body, timeout=TIMEOUT_S, **options)


def request(metrics, attributes=()):
    resource = {"resource": {"attributes": list(attributes)}, "scopeMetrics": [{"metrics": metrics}]}
    return ParseDict({"resourceMetrics": [resource]}, ExportMetricsServiceRequest())


def gauges(*names):
    gauge = {"dataPoints": [{"timeUnixNano": NOW_NS, "asInt": 7}]}
    return request([{"name": name, "gauge": gauge} for name in names]).SerializeToString()


def all_types():
    values = [{"stringValue": 'é"😀'}, {"boolValue": True}, {"intValue": -5}, {"doubleValue": 0.1}, {"bytesValue": "/+8="}]
    attributes = [{"key": f"key{i}", "value": value} for i, value in enumerate(values)]
    attributes += [
        {"key": "array", "value": {"arrayValue": {"values": values}}},
        {"key": "map", "value": {"kvlistValue": {"values": attributes[:2]}}},
    ]
    exemplar = {"timeUnixNano": NOW_NS, "spanId": "AQIDBAUGBwg=", "traceId": "AQIDBAUGBwgJCgsMDQ4PEA=="}
    exemplars = [{**exemplar, "asDouble": 0.5, "filteredAttributes": attributes[:1]}]

    def metric(kind, settings, **fields):
        point = {"attributes": attributes, "startTimeUnixNano": NOW_NS - 10**9, "timeUnixNano": NOW_NS, **fields}
        stale = {**point, "attributes": [], "flags": 1}
        return {"name": f"a.{kind}", "unit": "s", "description": "Help.", kind: {"dataPoints": [point, stale], **settings}}

    cumulative = {"aggregationTemporality": 2}
    observed = {"count": 306, "sum": 9.5, "min": 0.1, "max": 4, "exemplars": exemplars}
    buckets = {"positive": {"offset": -2, "bucketCounts": [1, 0, 300]}, "negative": {"bucketCounts": [3]}}
    metrics = [
        metric("gauge", {}, asDouble=0.1 + 0.2),
        metric("sum", {**cumulative, "isMonotonic": True}, asInt=2**40, exemplars=[{**exemplar, "asInt": -3}]),
        metric("histogram", cumulative, **observed, bucketCounts=[6, 300], explicitBounds=[1.5]),
        metric("exponentialHistogram", cumulative, **observed, **buckets, scale=-1, zeroCount=2, zeroThreshold=0.001),
        metric("summary", {}, count=3, sum=4.5, quantileValues=[{"quantile": 0.5, "value": "Infinity"}]),
    ]
    return request(metrics, attributes + [{"key": "service.name", "value": {"stringValue": "shop"}}])


def encodings():
    def stored(tenant, headers, body):
        response = http("/v1/metrics", {**headers, "x-scope-orgid": tenant}, body)
        equal((response.status, response.read().strip(b"{}")), (200, b""))
        series = api(tenant, "query", query='{job="shop"}[1h]')["result"]
        exemplars = api(tenant, "query_exemplars", query='{job="shop"}')
        return sorted(series, key=str), sorted(exemplars, key=str), api(tenant, "metadata")

    message = all_types()
    expected = stored("protobuf", PROTOBUF, message.SerializeToString())
    equal((len(expected[0]), all(expected)), (11, True))
    for option in ["use_integers_for_enums", "preserving_proto_field_name", "sort_keys"]:
        text = MessageToJson(message, **{option: True})
        # OTLP differs from protobuf's JSON mapping in its IDs.
        text = re.sub(r'((?:Id|_id)": ")([^"]+)', lambda it: it[1] + base64.b64decode(it[2]).hex(), text)
        equal(stored(option, {"content-type": "application/json"}, text.encode()), expected)


def responses():
    channel = grpc.insecure_channel(GRPC_ADDRESS)

    def both(body, status, code):
        response = http("/v1/metrics", {**PROTOBUF, "content-encoding": "gzip"}, gzip.compress(body))
        result = call(channel, body, compression=grpc.Compression.Gzip)
        equal((response.status, result.code().name), (status, code))
        equal(response.getheader("content-type"), PROTOBUF["content-type"])
        return response, result

    for body, rejected in [(b"", 0), (gauges("a"), 0), (gauges("", "b"), 1)]:
        response, result = both(body, 200, "OK")
        equal(response.read(), result.result())
        message = ExportMetricsServiceResponse.FromString(result.result())
        equal(message.HasField("partial_success"), rejected > 0)
        equal(message.partial_success.rejected_data_points, rejected)
        equal("err-varve-" in message.partial_success.error_message, rejected > 0)
    for body, status, code in [(gauges("c")[:-1], 400, "INVALID_ARGUMENT"), (bytes(8 << 20), 413, "RESOURCE_EXHAUSTED")]:
        response, result = both(body, status, code)
        equal(Status.FromString(response.read()).message, result.details())
    equal(call(channel, b"", compression=grpc.Compression.Deflate).code().name, "UNIMPLEMENTED")
    for method in ["/opentelemetry.proto.collector.trace.v1.TraceService/Export", "/api/v1/query"]:
        equal(call(channel, b"", method).code().name, "UNIMPLEMENTED")

    equal(call(channel, gauges(*(f"many{i}" for i in range(1000)))).code().name, "OK")
    response, result = both(gauges("d"), 429, "UNAVAILABLE")
    status, retry = Status.FromString(dict(result.trailing_metadata())["grpc-status-details-bin"]), RetryInfo()
    assert status.details[0].Unpack(retry)
    assert 0 < retry.retry_delay.seconds <= int(response.getheader("retry-after"))


def logins():
    with open("ca.crt", "rb") as file:
        channel = grpc.secure_channel(GRPC_ADDRESS, grpc.ssl_channel_credentials(file.read()))
    for headers, status, code in [
        ({}, 401, "UNAUTHENTICATED"),
        ({"authorization": "Bearer wrong"}, 401, "UNAUTHENTICATED"),
        ({"authorization": "Bearer read"}, 403, "PERMISSION_DENIED"),
        ({"authorization": "Bearer write", "x-scope-orgid": "team-b"}, 403, "PERMISSION_DENIED"),
    ]:
        headers = {"x-scope-orgid": "team-a", **headers}
        equal(http("/v1/metrics", {**PROTOBUF, **headers}, gauges("denied")).status, status)
        equal(call(channel, gauges("denied"), metadata=list(headers.items())).code().name, code)
    equal(call(grpc.insecure_channel(GRPC_ADDRESS), gauges("denied")).code().name, "UNAVAILABLE")
    equal(api("team-a", "label/job/values"), ["grpc", "http"])
    equal(api("team-a", "query", query="denied")["result"], [])
    equal(api("team-b", "labels"), [])


def shutdown():
    host, port = GRPC_ADDRESS.split(":")
    silent = socket.create_connection((host, port), TIMEOUT_S)
    channel, messages = grpc.insecure_channel(GRPC_ADDRESS), queue.Queue()
    equal(call(channel, b"").code().name, "OK")
    running = channel.stream_unary(EXPORT).future(iter(messages.get, None), timeout=TIMEOUT_S)
    # Calls of a connection arrive in order, so the node has the running one when it responds to this one.
    equal(call(channel, b"").code().name, "OK")
    os.kill(int(PID), signal.SIGTERM)
    while silent.recv(1024):
        pass
    messages.put(gauges("last"))
    messages.put(None)
    equal(running.code().name, "OK")


globals()[FUNCTION]()
print("passed")
