"""Compares Varve with DuckDB, which has the samples that were sent. Prints every difference.

Arguments: the file of samples, the first seed, the number of queries, and the URLs of the nodes.
"""

import collections
import concurrent.futures
import decimal
import json
import math
import re
import sys
import urllib.error
import urllib.parse
import urllib.request

import duckdb
import pyarrow as pa

from random_queries import REGRESSIONS, Generator, dialects

HOUR_MS = 3_600_000
SAMPLE_COLUMNS = {"time": pa.timestamp("ms"), "value": pa.float64(), "histogram": pa.string()}


class Table:
    """The rows that Varve should have for `FROM source`."""

    def __init__(self, source, rows, without=()):
        self.name = "expected_" + re.sub(r"\W", "_", source)
        self.sql = f"«{source}¦{self.name}»"
        distinct = dict.fromkeys(tuple(item for item in row.items() if item[0] not in without) for row in rows)
        self.rows = [dict(row) for row in distinct]
        self.labels = sorted({name for row in self.rows for name in row} - set(SAMPLE_COLUMNS))
        self.has_samples = "time" not in without

    def arrow(self):
        fields = list(SAMPLE_COLUMNS.items()) * self.has_samples + [(name, pa.string()) for name in self.labels]
        return pa.Table.from_pylist(self.rows, pa.schema(fields))


def hourly_sums(rows):
    sums = collections.Counter()
    for row in rows:
        sums[row["job"], row["time"] + -row["time"] % HOUR_MS] += row["value"]
    times = [time // 1000 for _, time in sums]
    source = f"promql('sum by (job) (sum_over_time(requests_total[1h]))', {min(times)}, {max(times)}, '1h')"
    return Table(source, [{"job": job, "time": time, "value": value} for (job, time), value in sums.items()])


def expected_tables(rows):
    def of(*names):
        return [row for row in rows if row["__name__"] in names]

    metrics = [Table(f'"{name}"', of(name), ["__name__"]) for name in ("requests_total", "room:Temperature", "latency")]
    without_errors = [row for row in of("requests_total", "latency") if not row.get("code", "").startswith("5")]
    return metrics * 2 + [
        Table("dense", of("dense"), ["__name__"]),
        Table("""samples('{job="api"}')""", [row for row in rows if row.get("job") == "api"]),
        Table("""samples('{__name__=~"req.*|latency",code!~"5.."}')""", without_errors),
        Table("""series('{job!=""}')""", [row for row in rows if "job" in row], SAMPLE_COLUMNS),
        hourly_sums(of("requests_total")),
    ]


def ask_varve(url, query, pushdown):
    form = urllib.parse.urlencode({"query": query, "pushdown": pushdown, "format": "arrow"})
    try:
        with urllib.request.urlopen(f"{url}/api/v1/sql", form.encode(), timeout=120) as response:
            return pa.ipc.open_stream(response.read()).read_all()
    except urllib.error.HTTPError as error:
        raise RuntimeError(error.read().decode()) from error


def rows_of(table, is_ordered):
    def cells(column):
        if pa.types.is_temporal(column.type):
            column = column.cast(pa.timestamp("us")).cast(pa.int64())
        return [float(cell) if isinstance(cell, decimal.Decimal) else cell for cell in column.to_pylist()]

    rows = list(zip(*map(cells, table.columns)))
    return rows if is_ordered else sorted(rows, key=lambda row: [(cell is None, cell) for cell in row])


def difference(found, expected, query):
    # Values are multiples of 1/8, so only a variance depends on the order of the additions.
    def is_close(a, b):
        return a == b or "var_pop" in query and type(a) is type(b) is float and math.isclose(a, b, abs_tol=1e-9)

    pairs = (pair for pair in zip(found, expected) if not all(is_close(*cells) for cells in zip(*pair, strict=True)))
    first = next(pairs, None)
    if first or len(found) != len(expected):
        return f"{len(found)} rows, DuckDB has {len(expected)}; first difference: {first}"
    return None


def check(seed, tables, database, url):
    """Returns whether the query has rows, and its differences."""
    query, reference = dialects(REGRESSIONS[seed] if seed < len(REGRESSIONS) else Generator(seed).query(tables))
    is_ordered = " ORDER BY c0" in query
    expected = rows_of(database.cursor().execute(reference).fetch_arrow_table(), is_ordered)
    differences = []
    for pushdown in ("true", "false"):
        try:
            problem = difference(rows_of(ask_varve(url, query, pushdown), is_ordered), expected, query)
        except Exception as error:
            problem = repr(error)
        if problem:
            differences.append(f"seed {seed}, pushdown={pushdown}: {query}\n  {problem}")
    return bool(expected), differences


def main(path, first, count, *urls):
    with open(path, encoding="utf-8") as file:
        tables = expected_tables(json.load(file))
    database = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})
    database.execute("""CREATE MACRO date_bin(width, t) AS time_bucket(width, t, TIMESTAMP '1970-01-01'),
        (width, t, origin) AS time_bucket(width, t, origin)""")
    for table in set(tables):
        database.from_arrow(table.arrow()).create(table.name)
    seeds = range(int(first), int(first) + int(count))
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        results = list(pool.map(lambda seed: check(seed, tables, database, urls[seed % len(urls)]), seeds))
    differences = [line for _, lines in results for line in lines]
    with_rows = sum(has_rows for has_rows, _ in results)
    print(*differences, f"{count} queries, {with_rows} with rows, {len(differences)} differences", sep="\n")
    sys.exit(bool(differences) or len(seeds) >= 100 and with_rows < len(seeds) / 2)


if __name__ == "__main__":
    main(*sys.argv[1:])
