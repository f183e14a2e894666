"""Random queries with a single correct result. `«a¦b»` is `a` in Varve's dialect and `b` in DuckDB's.

Literals come from the data, so that conditions fall exactly on samples, and next to them.
"""

import datetime
import random
import re

COMPARISONS = ["=", "!=", "<", "<=", ">", ">="]
DAY_MS = 86_400_000
REGEXES = ["", "^$", ".*", ".+", "^.*$", "^a|b$", "a.", "(?i)API", "[0-9]{3}", "^[^a]", "^(api|db)$", "e.b", r"\.", "^5.."]

REQUESTS = '«"requests_total"¦expected__requests_total_»'
# The first seeds are conditions that are too rare for a short run, and that an optimizer easily gets wrong.
REGRESSIONS = [f"SELECT path, count(*) FROM {REQUESTS} WHERE {condition} GROUP BY path" for condition in (
    r"«path ~ 'k\\s'¦contains(path, 'k\s')»",
    r"«path !~* '^BACK\\'¦NOT starts_with(path, 'back\')»",
    "NOT (code ~ '.*' AND job = 'api')",
    "path LIKE 'line_break'",
    "time < TIMESTAMP '2026-01-02 00:00:00.0005'",
    "time >= TIMESTAMP '2026-01-02 00:00:00.0005'",
)]


def dialects(query):
    return [re.sub("«(.*?)¦(.*?)»", side, query, flags=re.S) for side in (r"\1", r"\2")]


def quoted(text):
    return "'" + text.replace("'", "''") + "'"


class Generator(random.Random):
    def __init__(self, seed):
        super().__init__(seed)
        self.table = None

    def one_of(self, *makers):
        return self.choice(makers)()

    def maybe(self, text):
        return self.choice(["", "", text])

    def label(self):
        return f'"{self.choice(self.table.labels)}"'

    def text(self, name):
        known = self.choice(self.table.rows).get(name, "")
        return self.choice([known] * 7 + ["", "unknown", known.upper()])

    def timestamp(self):
        ms = self.choice(self.table.rows)["time"]
        ms = self.choice([ms, ms, ms - ms % DAY_MS]) + self.choice([0, 0, 0, -1, 1])
        time = datetime.datetime(1970, 1, 1) + datetime.timedelta(milliseconds=ms)
        return self.choice([
            f"TIMESTAMP '{time}'",
            f"«¦TIMESTAMP »'{time.isoformat()}Z'",
            f"«'{(time + datetime.timedelta(hours=2)).isoformat()}+02:00'¦TIMESTAMP '{time}'»",
            f"TIMESTAMP '{time}' - INTERVAL '90 minutes'",
            f"«to_timestamp_millis¦epoch_ms»({ms})",
            f"DATE '{time.date()}'",
        ])

    def like(self, name):
        parts = [re.sub(r"([%_\\])", r"\\\1", character) for character in self.text(name)]
        at = self.randint(0, len(parts))
        parts[at:at + self.choice([0, 1, 1, 9])] = self.choice(["%", "%", "_", ""])
        pattern = quoted(self.maybe("%") + "".join(parts))
        return f"\"{name}\" {self.maybe('NOT ')}{self.maybe('I')}LIKE {pattern}«¦ ESCAPE '\\'»"

    def regex(self, name):
        literal = re.sub(r"([.*|\\])", r"\\\1", self.text(name)[self.randint(0, 1):])
        pattern = quoted(self.choice([self.choice(REGEXES), self.maybe("^") + literal + self.maybe("$")]))
        negation, case = self.maybe("!"), self.maybe("*")
        call = f"regexp_matches(\"{name}\", {pattern}, '{'i' if case else 'c'}')"
        return f"«\"{name}\" {negation}~{case} {pattern}¦{negation and 'NOT '}{call}»"

    def label_condition(self):
        name = self.choice(self.table.labels)
        column, text, negation = f'"{name}"', quoted(self.text(name)), self.maybe("NOT ")
        texts = ", ".join(quoted(self.text(name)) for _ in range(self.randint(1, 5)))
        return self.choice([
            f"{column} = {text}",
            f"{text} != {column}",
            f"{column} {self.choice(COMPARISONS)} {self.choice([text, self.label()])}",
            f"{column} {negation}IN ({texts}{self.maybe(self.maybe(', NULL'))})",
            f"{column} IS {negation}NULL",
            f"{column} IS {negation}DISTINCT FROM {text}",
            f"{column} = {text} OR {column} IS NULL",
            f"coalesce({column}, '') = {text}",
            f"lower({column}) = {text}",
            f"starts_with({column}, {quoted(self.text(name)[:2])})",
            self.like(name),
            self.like(name),
            self.regex(name),
            self.regex(name),
        ])

    def sample_condition(self):
        operator = self.choice(COMPARISONS)
        return self.choice([
            f"time {operator} {self.timestamp()}",
            f"time {operator} {self.timestamp()}",
            f'{self.timestamp()} {operator} "time"',
            f"time {self.maybe('NOT ')}BETWEEN {self.timestamp()} AND {self.timestamp()}",
            f"date_trunc('hour', time) {operator} {self.timestamp()}",
            f"time::date {operator} DATE '2026-01-0{self.randint(1, 3)}'",
            f"date_bin(INTERVAL '7 hours', time) {operator} {self.timestamp()}",
            f"extract(hour FROM time) {operator} {self.randrange(24)}",
            f"value {operator} {self.randint(-40, 200) / 4}",
            f"{self.choice(['value IS NOT', 'histogram IS', 'value IS'])} NULL",
        ])

    def condition(self, depth=2):
        if depth and self.random() < 0.4:
            operator = self.choice(["AND", "AND", "OR"])
            return f"{self.maybe('NOT ')}(({self.condition(depth - 1)}) {operator} ({self.condition(depth - 1)}))"
        return self.sample_condition() if self.table.has_samples and self.random() < 0.45 else self.label_condition()

    def source(self):
        return f"FROM {self.table.sql}" + (f" WHERE ({self.condition()})" if self.random() < 0.85 else "")

    def key(self):
        return self.choice([self.label()] * 6 + [
            f"date_trunc('{self.choice(['minute', 'hour', 'day', 'month'])}', time)",
            f"date_bin(INTERVAL '{self.choice([7, 60, 300])} minutes', time)",
            "date_bin(INTERVAL '6 hours', time, TIMESTAMP '2020-01-01 00:20:00')",
            f"coalesce({self.label()}, 'none')",
            f"substr({self.label()}, 1, 1) || {self.label()}",
            f"length({self.label()})",
            "extract(hour FROM time)",
            "CASE WHEN value > 20 THEN 'high' ELSE 'low' END",
            "time",
        ])

    def aggregate(self):
        # Most queries have only aggregates that a scan can compute for each series.
        if self.random() < 0.8:
            of_values = [f"{name}(value)" for name in ("count", "sum", "min", "max", "avg")]
            return self.choice(of_values + ["count(*)", "min(time)", "max(time)"])
        return self.choice([
            f"count({self.maybe('DISTINCT ')}{self.label()})",
            f"max({self.label()})",
            f"sum(value) FILTER (WHERE {self.condition(0)})",
            "count(histogram)",
            "sum(DISTINCT value)",
            "sum(abs(value) * 2 + 1)",
            "sum(1)",
            "max(value) - min(value)",
            "median(value)",
            "var_pop(value)",
        ])

    def several(self, make, least, most):
        return list(dict.fromkeys(make() for _ in range(self.randint(least, most))))

    def select(self, columns):
        return ", ".join(f"{column} AS c{i}" for i, column in enumerate(columns))

    def rows(self):
        names = [f'"{name}"' for name in self.table.labels + ["time", "value"] * self.table.has_samples]
        columns = self.sample(names, self.randint(1, len(names)))
        query = f"SELECT {self.maybe('DISTINCT ')}{self.select(columns)} {self.source()}"
        order = ", ".join(f"c{i}{self.maybe(' DESC')} NULLS {self.choice(['FIRST', 'LAST'])}" for i in range(len(columns)))
        return query + self.maybe(f" ORDER BY {order} LIMIT {self.randint(1, 50)} OFFSET {self.randrange(3)}")

    def limited(self):
        limit = self.choice([0, 1, 10, 300, 8_500])
        return f"SELECT count(*) FROM (SELECT * {self.source()} LIMIT {limit}{self.maybe(' OFFSET 7')}) t"

    def grouped(self):
        keys = self.several(self.key, 0, 3)
        query = f"SELECT {self.select(keys + self.several(self.aggregate, 1, 3))} {self.source()}"
        return query + (f" GROUP BY {', '.join(keys)}{self.maybe(' HAVING count(*) > 2')}" if keys else "")

    def rolled_up(self):
        keys = ", ".join(self.several(self.label, 1, 2))
        return f"SELECT {keys}, {self.aggregate()} {self.source()} GROUP BY ROLLUP ({keys}) HAVING count(*) > 0"

    def windowed(self):
        function = self.choice(["value - lag(value)", "lead(time)", "row_number()", "first_value(value)"])
        frame = ""
        if self.random() < 0.6:
            function = f"{self.choice(['sum', 'avg', 'max', 'count', 'var_pop'])}(value)"
            frame = self.choice(["", "ROWS 3 PRECEDING", "ROWS BETWEEN 1 FOLLOWING AND 2 FOLLOWING", "RANGE INTERVAL '2 hours' PRECEDING"])
        series = ", ".join(f'"{name}"' for name in self.table.labels)
        inner = f"SELECT *, {function} OVER (PARTITION BY {series} ORDER BY time {frame}) AS w {self.source()}"
        return f"SELECT {self.label()}, time, w FROM ({inner}) t WHERE {self.condition(0)}"

    def nested(self):
        label = self.label()
        condition = self.choice([
            f"{label} {self.maybe('NOT ')}IN (SELECT {label} {self.source()})",
            f"value > (SELECT avg(value) {self.source()})",
            f"time = (SELECT max(time) {self.source()})",
        ])
        return f"SELECT {label}, {self.aggregate()} FROM {self.table.sql} WHERE {condition} GROUP BY 1"

    def combined(self, other):
        def side():
            return f"SELECT job, count(*) AS n, max(value) AS top {self.source()} GROUP BY job, {self.key()} IS NULL"

        left = side()
        self.table = self.choice([self.table, other])
        join = self.choice(["INNER", "LEFT", "RIGHT", "FULL"])
        return f"WITH a AS ({left}), b AS ({side()}) " + self.choice([
            f"SELECT a.job, a.n, b.top FROM a {join} JOIN b ON a.job = b.job{self.maybe(' WHERE b.job IS NULL')}",
            f"SELECT * FROM a {self.choice(['UNION', 'UNION ALL', 'INTERSECT', 'EXCEPT'])} SELECT * FROM b",
            f"SELECT * FROM a WHERE {self.maybe('NOT ')}EXISTS (SELECT 1 FROM b WHERE a.job = b.job)",
        ])

    def query(self, tables):
        self.table = self.choice(tables)
        if not self.table.has_samples:
            return self.one_of(self.rows, self.rows, self.limited)
        other = self.choice([table for table in tables if table.has_samples])
        rare = [self.limited, self.rolled_up, self.windowed, self.nested, lambda: self.combined(other)]
        return self.one_of(*[self.grouped] * 5, *[self.rows] * 2, *rare)
