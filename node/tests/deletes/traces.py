"""Prints the Parquet files below a directory in which DuckDB finds a trace of deleted samples.

    python3 traces.py DIRECTORY TEXT VALUE

A trace is TEXT in any column, or a sample or rollup of at least VALUE. Files that no table lists are read too.
"""

import sys
from pathlib import Path

import duckdb

directory, text, value = Path(sys.argv[1]), sys.argv[2], float(sys.argv[3])
connection = duckdb.connect()
connection.execute("SET enable_progress_bar = false")
for path in sorted(directory.rglob("*.parquet")):
    try:
        rows = connection.read_parquet(str(path)).set_alias("r")
        conditions = [f"contains(r::VARCHAR, '{text}')"]
        if "ints" in rows.columns:
            conditions += [f"list_max(ints) * mul / div >= {value}", f"list_max(floats) >= {value}"]
        else:
            conditions += [f'"{name}" >= {value}' for name, kind in zip(rows.columns, rows.types) if kind == "DOUBLE"]
        if rows.filter(" OR ".join(conditions)).count("*").fetchone()[0]:
            print(path.relative_to(directory))
    except duckdb.Error:
        # Running nodes remove files.
        if path.exists():
            raise
