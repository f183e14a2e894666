"""A service with an error counter. For each line of input, it is idle for nine minutes and fails in the tenth."""

import sys
import time

MINUTE_NS = 60 * 10**9

# The SDK imports this function by name, so it is replaced first. Minutes then pass without waiting.
now_ns = time.time_ns() - 35 * MINUTE_NS
time.time_ns = lambda: now_ns

from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader

reader = PeriodicExportingMetricReader(OTLPMetricExporter(timeout=60), export_interval_millis=float("inf"))
failures = MeterProvider(metric_readers=[reader]).get_meter("shop").create_counter("failures")

for _ in sys.stdin:
    for minute in range(1, 11):
        if minute == 10:
            failures.add(1)
        now_ns += MINUTE_NS
        reader.collect()
