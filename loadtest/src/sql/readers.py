"""DuckDB's side of the SQL benchmark, and the client of its exports. Prints JSON."""

import json
import os
import shutil
import sys
import tempfile
import time
import urllib.parse
import urllib.request

import duckdb
import pyarrow.ipc
import pyarrow.parquet


def group(files, metric, query, repetitions):
    """Returns the milliseconds of each run, and the rows."""
    database = duckdb.connect(config={"threads": len(os.sched_getaffinity(0)), "autoinstall_known_extensions": False})
    database.execute("SET TimeZone = 'UTC'; SET enable_progress_bar = false")
    # The view of docs/internals/formats/archive.md, tuned for DuckDB: only the lists that the query needs, and no time
    # zone.
    columns, lists = "coalesce(f, i * mul / div) AS value", "unnest(ints) i, unnest(floats) f"
    if "time" in query:
        columns += ", epoch_ms(coalesce(epoch_ms(t), epoch_ms(start) + k * step_ms)) AS time"
        lists += ", start, step_ms, unnest(range(n)) k, unnest(times) t"
    database.execute(f"CREATE VIEW {metric} AS SELECT mode, {columns} FROM (SELECT mode, mul, div, {lists} FROM '{files}')")
    times_ms = []
    for _ in range(int(repetitions)):
        start = time.perf_counter()
        rows = database.execute(query).fetchall()
        times_ms.append((time.perf_counter() - start) * 1e3)
    return times_ms, rows


def export(url, query, encoding):
    """Returns the number of rows."""
    form = urllib.parse.urlencode({"query": query, "format": encoding}).encode()
    with urllib.request.urlopen(f"{url}/api/v1/sql", form, timeout=600) as response:
        if encoding == "arrow":
            return sum(batch.num_rows for batch in pyarrow.ipc.open_stream(response))
        if encoding == "csv":
            return sum(piece.count(b"\n") for piece in iter(lambda: response.read(1 << 20), b"")) - 1
        with tempfile.TemporaryFile() as file:
            shutil.copyfileobj(response, file)
            return pyarrow.parquet.read_metadata(file).num_rows


print(json.dumps({"group": group, "export": export}[sys.argv[1]](*sys.argv[2:])))
