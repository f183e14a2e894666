"""Reads each format from the node at the given URL, as users of pyarrow and pandas do."""

import http.client
import io
import json
import math
import sys
import unittest
import urllib.parse
import urllib.request

import pandas as pd
import pyarrow as pa
import pyarrow.csv
import pyarrow.parquet

URL = sys.argv.pop()
JSON, CSV = "application/json", "text/csv"
ARROW, PARQUET = "application/vnd.apache.arrow.stream", "application/vnd.apache.parquet"


def pandas_json(file):
    data = json.load(file)["data"]
    return pd.DataFrame(data["rows"], columns=[column["name"] for column in data["columns"]])


def pyarrow_csv(file):
    parse = pa.csv.ParseOptions(newlines_in_values=True)
    convert = pa.csv.ConvertOptions(strings_can_be_null=True)
    return pa.csv.read_csv(file, parse_options=parse, convert_options=convert).to_pandas()


READERS = {
    JSON: [pandas_json],
    CSV: [pd.read_csv, pyarrow_csv],
    ARROW: [lambda file: pa.ipc.open_stream(file).read_pandas()],
    PARQUET: [pd.read_parquet, lambda file: pa.parquet.ParquetFile(file).read().to_pandas()],
}


def download(query, media_type):
    form = urllib.parse.urlencode({"query": query}).encode()
    request = urllib.request.Request(f"{URL}/api/v1/sql", form, {"Accept": media_type})
    with urllib.request.urlopen(request, timeout=120) as response:
        assert response.headers.get_content_type() == media_type, response.headers
        return response.read()


def frames(query, media_type):
    body = download(query, media_type)
    return [read(io.BytesIO(body)) for read in READERS[media_type]]


def for_each_format(check):
    def test(self):
        for media_type in READERS:
            with self.subTest(media_type):
                check(self, media_type)

    return test


class Formats(unittest.TestCase):
    @for_each_format
    def test_samples_are_unchanged(self, media_type):
        times = pd.date_range("2026-01-01", periods=6, freq="ms", tz="UTC")
        values = [0.1, -sys.float_info.max, math.inf, -math.inf, math.nan, 5e-324]
        formula = "'=1+1" if media_type == CSV else "=1+1"
        for frame in frames("SELECT *, 9007199254740993 AS big FROM readings ORDER BY time", media_type):
            self.assertEqual(list(frame), ["time", "value", "histogram", "note", "big"])
            self.assertEqual(list(pd.to_datetime(frame.time)), list(times))
            self.assertEqual(repr([float(value) for value in frame.value]), repr(values))
            self.assertEqual(list(frame.note.fillna("absent")), ["küche", 'a,"b"\nc', formula, "<b>\\", "007", "absent"])
            self.assertEqual(int(frame.big[0]), 2**53 + 1)
            self.assertTrue(frame.histogram.isna().all())

    @for_each_format
    def test_an_empty_result_has_columns(self, media_type):
        for frame in frames("SELECT time, note FROM readings WHERE note = 'unknown'", media_type):
            self.assertEqual((list(frame), len(frame)), (["time", "note"], 0))

    @for_each_format
    def test_a_streamed_result_has_all_rows(self, media_type):
        for frame in frames("SELECT value, random() AS noise FROM range(150000)", media_type):
            self.assertTrue(list(frame.value) == list(range(150_000)))

    @for_each_format
    def test_an_error_after_the_first_byte_fails_transfer_and_readers(self, media_type):
        # Parquet sends nothing until a row group is full.
        rows = 1_500_000 if media_type == PARQUET else 150_000
        query = f"SELECT random() AS a, random() AS b, 1 / (value - {rows}) AS quotient FROM range({rows + 1})"
        with self.assertRaises(http.client.IncompleteRead) as broken:
            download(query, media_type)
        body = broken.exception.partial
        self.assertIn(b"err-varve-sql-execution", body[-1000:])
        for read in READERS[media_type]:
            self.assertRaises((ValueError, OSError), read, io.BytesIO(body))


unittest.main()
