// The text panel: Markdown, code, or the words of HTML.

import { Markdown } from "../markdown";
import { wordsOf } from "../model/html";
import { type Bindings, interpolate } from "../model/interpolation";
import { type PanelOptions, text } from "../model/schema";
import { Scrolling } from "./parts";

export function TextPanel({ options, bindings }: { options: PanelOptions; bindings: Bindings }) {
  const { content, mode = "markdown" } = options;
  if (text(content).trim() === "") return null;
  const paragraphs = () =>
    wordsOf(text(content))
      .split(/\n\s*\n/)
      .filter((it) => it.trim())
      .map((it) => <p>{interpolate(it.trim(), bindings)}</p>);
  return (
    <Scrolling label="Text">
      {mode === "markdown" ? (
        <Markdown source={text(content)} bindings={bindings} />
      ) : mode === "html" ? (
        <div class="markdown">{paragraphs()}</div>
      ) : (
        <pre>{interpolate(content, bindings)}</pre>
      )}
    </Scrolling>
  );
}
