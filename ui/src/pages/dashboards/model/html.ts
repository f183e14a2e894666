// Reduces HTML to its words. The result is only ever shown as text, so this is no sanitizer.

import { own } from "./schema";

const BLOCKS = "p|div|br|hr|h[1-6]|ul|ol|li|dl|dt|dd|table|thead|tbody|tr|center|section|header|footer|blockquote|pre";
const INLINES = "a|b|i|u|s|em|strong|span|font|small|big|sub|sup|code|img|td|th|details|summary|html|head|body|svg";

const UNSEEN = /<!--[^]*?(?:-->|$)|<(script|style)\b[^]*?(?:<\/\1\s*>|$)/gi;
const TAG = /<(\/?)([a-z][\w-]*)(\s(?:"[^"]*"|'[^']*'|[^<>"'])*)?\/?>/gi;
const BLOCK = new RegExp(`^(${BLOCKS})$`, "i");
const KNOWN = new RegExp(`^(${BLOCKS}|${INLINES})$`, "i");
const CODE = /(^```[^]*?^```|`[^`\n]+`)/m;

const ENTITIES = {
  amp: "&",
  lt: "<",
  gt: ">",
  quot: '"',
  apos: "'",
  nbsp: " ",
  emsp: " ",
  ensp: " ",
  copy: "©",
  ndash: "–",
  mdash: "—",
  middot: "·",
  bull: "•",
  rarr: "→",
  larr: "←",
};

function decoded(source: string): string {
  return source.replace(/&(?:#(\d+|x[\da-f]+)|(\w+));/gi, (whole, digits, name) => {
    if (name) return own(ENTITIES, name) ?? whole;
    const code = Number(`0${digits}`);
    return code <= 0x10ffff ? String.fromCodePoint(code) : whole;
  });
}

/** A block ends a paragraph. A placeholder such as `<pod>` is no tag, and stays. */
export function wordsOf(html: string): string {
  const bare = html.replace(UNSEEN, "").replace(TAG, (whole, slash, name, attributes = "") => {
    if (BLOCK.test(name)) return "\n\n";
    if (/^t[dh]$/i.test(name)) return " ";
    return slash || KNOWN.test(name) || attributes.includes("=") || html.includes(`</${name}>`) ? "" : whole;
  });
  return decoded(bare);
}

/** Markdown can contain HTML, but its code stays as it is. */
export function withoutHtml(markdown: string): string {
  return markdown
    .split(CODE)
    .map((part, i) => (i % 2 ? part : wordsOf(part)))
    .join("");
}
