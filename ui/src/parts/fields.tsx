// Fields and switches.

import { useLayoutEffect, useState } from "preact/hooks";
import { setParameters, useParameter } from "../shell/address";

type Options<T> = readonly (readonly [value: T, text: string])[];

interface ChoiceProps<T> {
  label: string;
  value: T;
  options: Options<T>;
  onChange: (value: T) => void;
}

export function Select<T extends string>(props: ChoiceProps<T> & { isLabelHidden?: boolean }) {
  const { label, value, options, onChange, isLabelHidden } = props;
  return (
    <label class="field">
      {!isLabelHidden && <span aria-hidden="true">{label}</span>}
      <select aria-label={label} value={value} onChange={(event) => onChange(event.currentTarget.value as T)}>
        {options.map(([option, text]) => (
          <option value={option}>{text}</option>
        ))}
      </select>
    </label>
  );
}

/** A few buttons, of which one is pressed. */
export function Switch<T extends string>({ label, value, options, onChange }: ChoiceProps<T>) {
  return (
    <div class="switch" role="group" aria-label={label}>
      {options.map(([option, text]) => (
        <button type="button" aria-pressed={option === value} onClick={() => onChange(option)}>
          {text}
        </button>
      ))}
    </div>
  );
}

/** The tabs of the panel with the id `panel`. The arrow keys move between them. */
export function Tabs<T extends string>({ label, value, options, onChange, panel }: ChoiceProps<T> & { panel: string }) {
  const move = (event: KeyboardEvent, from: number) => {
    const to = { ArrowLeft: from + options.length - 1, ArrowRight: from + 1, Home: 0, End: options.length - 1 }[
      event.key
    ];
    if (to === undefined) return;
    event.preventDefault();
    onChange(options[to % options.length]![0]);
    ((event.currentTarget as Element).parentElement!.children[to % options.length] as HTMLElement).focus();
  };
  return (
    <div class="tabs" role="tablist" aria-label={label}>
      {options.map(([option, text], i) => (
        <button
          role="tab"
          aria-selected={option === value}
          aria-controls={panel}
          tabIndex={option === value ? 0 : -1}
          onClick={() => onChange(option)}
          onKeyDown={(event) => move(event, i)}
        >
          {text}
        </button>
      ))}
    </div>
  );
}

interface TextFieldProps {
  label: string;
  value: string;
  size: number;
  placeholder?: string;
  isSearch?: boolean;
  /** Returns what is wrong with the text, if anything. */
  onCommit: (text: string) => string | void;
}

/** A field whose text counts on Enter, or when the focus leaves it. */
export function TextField({ label, value, size, placeholder, isSearch, onCommit }: TextFieldProps) {
  const [draft, setDraft] = useState(value);
  const [mistake, setMistake] = useState("");
  useLayoutEffect(() => {
    setDraft(value);
    setMistake("");
  }, [value]);
  return (
    <span class="field">
      <label class="field">
        <span>{label}</span>
        <input
          value={draft}
          size={size}
          placeholder={placeholder}
          spellcheck={false}
          aria-invalid={mistake !== ""}
          data-search={isSearch}
          onInput={(event) => setDraft(event.currentTarget.value)}
          onChange={(event) => setMistake(onCommit(event.currentTarget.value) ?? "")}
        />
      </label>
      {mistake && (
        <span class="mistake" role="alert">
          {mistake}
        </span>
      )}
    </span>
  );
}

/** The search field of a page. Its text is the parameter `search`. */
export function Search({ label }: { label: string }) {
  return (
    <input
      type="search"
      class="search"
      data-search
      aria-label={label}
      placeholder={label}
      spellcheck={false}
      value={useParameter("search")}
      onInput={(event) => setParameters({ search: event.currentTarget.value }, "replace")}
    />
  );
}

/** A switch whose choice is a parameter of the page. */
export function ParameterSwitch({ name, label, options }: { name: string; label: string; options: Options<string> }) {
  return (
    <Switch
      label={label}
      value={useParameter(name)}
      options={options}
      onChange={(value) => setParameters({ [name]: value })}
    />
  );
}
