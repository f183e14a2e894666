// The field for an expression. It is a plain textarea until the editor has come, and stays one if that never happens.

import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { send } from "../../api/request";
import { tenant } from "../../api/session";
import type { Editor } from "../../lazy/editor";
import { useStore } from "../../store";

const PLACEHOLDER = "Type an expression";

interface ExpressionFieldProps {
  /** SQL gets no editor. Must not change while the field is mounted. */
  isSql?: boolean;
  text: string;
  onChange: (text: string) => void;
  onRun: (text: string) => void;
}

export function ExpressionField(props: ExpressionFieldProps) {
  const host = useRef<HTMLDivElement>(null);
  const plain = useRef<HTMLTextAreaElement>(null);
  const editor = useRef<Editor | undefined>(undefined);
  const latest = useRef(props);
  latest.current = props;
  const [bundle, setBundle] = useState<typeof import("../../lazy/editor")>();
  const [hasEditor, setHasEditor] = useState(false);

  useEffect(() => {
    if (!props.isSql) void import("../../lazy/editor").then(setBundle, () => {});
  }, []);
  // Each tenant gets a new editor, since an editor remembers its completions.
  useLayoutEffect(() => {
    if (!bundle) return;
    const field = plain.current;
    const mounted = bundle.mountEditor(host.current!, {
      text: field?.value ?? latest.current.text,
      placeholder: PLACEHOLDER,
      send,
      onChange: (text) => latest.current.onChange(text),
      onRun: (text) => latest.current.onRun(text),
    });
    if (field && document.activeElement === field) mounted.focus(field.selectionStart, field.selectionEnd);
    editor.current = mounted;
    setHasEditor(true);
    return () => mounted.destroy();
  }, [bundle, useStore(tenant)]);
  useLayoutEffect(() => editor.current?.setText(props.text), [props.text]);

  const runOnEnter = (event: KeyboardEvent) => {
    if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
    event.preventDefault();
    props.onRun(plain.current!.value);
  };
  return (
    <div class="editor">
      {!hasEditor && (
        <textarea
          ref={plain}
          data-search
          aria-label={props.isSql ? "SQL query" : "Expression"}
          placeholder={props.isSql ? "Type an SQL query. Shift+Enter inserts a line break." : PLACEHOLDER}
          spellcheck={false}
          rows={Math.max(props.isSql ? 3 : 1, props.text.split("\n").length)}
          value={props.text}
          onInput={(event) => props.onChange(event.currentTarget.value)}
          onKeyDown={runOnEnter}
        />
      )}
      <div ref={host} data-search />
    </div>
  );
}
