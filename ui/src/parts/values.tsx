// Labels, annotations, expressions and instants on a page. All of them come from outside, and all stay text.

import { withParameters } from "../api/request";
import { useZone } from "../shell/preferences";
import { formatLabelName, formatSeries, type Labels, quote } from "../text/labels";
import { isWebUrl, splitAtUrls } from "../text/links";
import { formatRelative, formatTime } from "../text/time";
import { Facts } from "./layout";

export function Chips({ texts }: { texts: string[] }) {
  return (
    <span class="chips">
      {texts.map((text) => (
        <code>{text}</code>
      ))}
    </span>
  );
}

export function LabelChips({ labels }: { labels: Labels }) {
  return <Chips texts={Object.entries(labels).map(([name, value]) => `${formatLabelName(name)}=${quote(value)}`)} />;
}

/** A selector in the colours of the editor. */
export function SeriesName({ labels }: { labels: Labels }) {
  const parts = formatSeries(labels).split(/("(?:[^"\\]|\\.)*")/);
  return <code class="series">{parts.map((part, i) => (i % 2 ? <span>{part}</span> : part))}</code>;
}

export function WebLink({ url, text = url }: { url: string; text?: string }) {
  return isWebUrl(url) ? (
    <a href={url} target="_blank" rel="noopener noreferrer">
      {text}
    </a>
  ) : (
    <>{text}</>
  );
}

/** URLs become links, unless they come from a `source`. */
export function AnnotationList({ annotations, source }: { annotations: Labels; source?: string }) {
  const entries = Object.entries(annotations);
  if (entries.length === 0) return null;
  const linked = (text: string) => (
    <span class="text">
      {splitAtUrls(text).map((part) => (
        <WebLink url={source ? "" : part} text={part} />
      ))}
    </span>
  );
  return <Facts facts={entries.map(([name, text]) => [name, linked(text)])} />;
}

export function queryLink(expr: string, tab: "table" | "graph" = "graph"): string {
  return withParameters("query", { "g0.expr": expr, "g0.tab": tab });
}

/** A query may have a mebibyte. */
const EXPRESSION_CHARS_MAX = 2000;

/** The lists of queries have both languages. Hardly any metric is named like an SQL keyword. */
const SQL_START = /^[\s(]*(--\s|\/\*|(select|with|values|explain|show|describe)\s)/i;

/** An expression that opens on the query page. */
export function Expression({ expr }: { expr: string }) {
  const shown = expr.length > EXPRESSION_CHARS_MAX ? `${expr.slice(0, EXPRESSION_CHARS_MAX)}…` : expr;
  const link = SQL_START.test(expr)
    ? `${withParameters("query", { "g0.sql": expr, "g0.tab": "sql" })}&g0.expr=`
    : queryLink(expr);
  return (
    <a class="code expression" href={link}>
      {shown || '""'}
    </a>
  );
}

/** `at` is milliseconds, or RFC 3339. */
export function Time({ at, isRelative }: { at: number | string; isRelative?: boolean }) {
  const ms = new Date(at).getTime();
  const [exact, relative] = [formatTime(ms, useZone()), formatRelative(ms, Date.now())];
  if (!(ms > 0)) return <>never</>;
  return (
    <time dateTime={new Date(ms).toISOString()} title={isRelative ? exact : relative}>
      {isRelative ? relative : exact}
    </time>
  );
}
