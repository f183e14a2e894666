// Renders headings, lists, emphasis, code and links of Markdown. HTML is reduced to its words, and images become links.

import type { ComponentChildren } from "preact";
import { WebLink } from "../../parts/values";
import { withoutHtml } from "./model/html";
import { type Bindings, interpolate, interpolateUrl } from "./model/interpolation";
import { safeUrl } from "./model/links";

const BLOCK = /(^```[^]*?^```|^#{1,6} .*|(?:^ *(?:[-*+]|\d+\.) .*\n?)+)|\n\s*\n/m;
const INLINE = /(`[^`]+`|\*\*[^*]+\*\*|\*[^*\s][^*]*\*|!?\[[^[\]]*\]\([^\s)]*\)|\bhttps?:\/\/[^\s<>"']*[\w/])/;

/** `url` comes from `safeUrl`. */
export function SafeLink({ url = "", text }: { url: string | undefined; text: string }) {
  return url.startsWith("dashboards?") ? <a href={url}>{text}</a> : <WebLink url={url} text={text} />;
}

/** Variables are replaced after parsing, so a label value cannot add markup. */
export function Markdown({ source, bindings }: { source: string; bindings: Bindings }) {
  const fill = (template: string) => interpolate(template, bindings);
  const span = (part: string): ComponentChildren => {
    if (part.startsWith("`")) return <code>{fill(part.slice(1, -1))}</code>;
    if (part.startsWith("**")) return <strong>{inline(part.slice(2, -2))}</strong>;
    if (part.startsWith("*")) return <em>{inline(part.slice(1, -1))}</em>;
    const [, label, url = part] = /^!?\[(.*?)\]\((.*)\)$/s.exec(part) ?? [];
    return <SafeLink url={safeUrl(interpolateUrl(url, bindings))} text={fill(label || url)} />;
  };
  const inline = (line: string) => line.split(INLINE).map((part, i) => (i % 2 ? span(part) : fill(part)));
  const block = (part: string) => {
    const lines = part.split("\n");
    if (part.startsWith("```")) return <pre>{fill(lines.slice(1, -1).join("\n"))}</pre>;
    const contents = lines.map((line) => inline(line.replace(/^ *\S+ /, "")));
    if (part.startsWith("#")) return <p class="heading">{contents}</p>;
    const items = contents.map((content) => <li>{content}</li>);
    return /^\d/.test(part) ? <ol>{items}</ol> : <ul>{items}</ul>;
  };
  const parts = withoutHtml(source)
    .replaceAll("\r", "")
    .split(BLOCK)
    .map((part = "") => part.trim());
  return <div class="markdown">{parts.map((part, i) => part && (i % 2 ? block(part) : <p>{inline(part)}</p>))}</div>;
}
