// The label filters, and the dialog that adds one.

import { useId, useState } from "preact/hooks";
import { Dialog } from "../../parts/dialog";
import { Loaded } from "../../parts/notice";
import { escapeLabelName, formatMatcher } from "../../text/labels";
import { changeState, type Scope, useLookup } from "./scope";

const SUGGESTIONS_MAX = 1000;

const OPERATORS = { "=": "is", "!=": "is not", "=~": "matches the regex", "!~": "does not match the regex" };

export function Filters({ scope }: { scope: Scope }) {
  const [isAdding, setAdding] = useState(false);
  const { filters } = scope;
  return (
    <div class="row" role="group" aria-label="Filters">
      {filters.map(formatMatcher).map((text, i) => (
        <button
          key={text}
          class="filter"
          aria-label={`Remove the filter ${text}`}
          title="Remove this filter"
          onClick={() => changeState({ filters: filters.toSpliced(i, 1) })}
        >
          <code>{text}</code>×
        </button>
      ))}
      <button onClick={() => setAdding(true)}>Add filter</button>
      {isAdding && <FilterDialog scope={scope} onClose={() => setAdding(false)} />}
    </div>
  );
}

function FilterDialog({ scope, onClose }: { scope: Scope; onClose: () => void }) {
  // The filters are left out of the lookups, so that they still offer choices when no series matches.
  const unfiltered = { ...scope, filters: [] };
  const labels = useLookup("labels", unfiltered);
  return (
    <Dialog title="Add filter" onClose={onClose}>
      <Loaded asked={labels}>
        {(all) => {
          const names = all.filter((name) => name !== "__name__");
          if (names.length === 0) return <p>No series has labels in this time range.</p>;
          return <FilterForm names={names} scope={scope} onDone={onClose} />;
        }}
      </Loaded>
    </Dialog>
  );
}

function FilterForm({ names, scope, onDone }: { names: string[]; scope: Scope; onDone: () => void }) {
  const [name, setName] = useState(names.includes(scope.by) ? scope.by : names[0]!);
  const [operator, setOperator] = useState("=");
  const [value, setValue] = useState("");
  const others = { ...scope, filters: scope.filters.filter((filter) => filter.name !== name) };
  const values = useLookup(`label/${escapeLabelName(name)}/values`, others, SUGGESTIONS_MAX);
  const list = useId();
  const add = (event: Event) => {
    event.preventDefault();
    const filter = { name, value, isEqual: operator[0] === "=", isRegex: operator[1] === "~" };
    changeState({ filters: [...scope.filters, filter] });
    onDone();
  };
  return (
    <form class="stack" onSubmit={add}>
      <label>
        Label
        <select value={name} onChange={(event) => setName(event.currentTarget.value)}>
          {names.map((it) => (
            <option value={it}>{it}</option>
          ))}
        </select>
      </label>
      <label>
        Condition
        <select value={operator} onChange={(event) => setOperator(event.currentTarget.value)}>
          {Object.entries(OPERATORS).map(([it, text]) => (
            <option value={it}>{text}</option>
          ))}
        </select>
      </label>
      <label>
        Value
        <input list={list} value={value} spellcheck={false} onInput={(event) => setValue(event.currentTarget.value)} />
      </label>
      <datalist id={list}>
        {values.answer?.value.map((it) => (
          <option value={it} />
        ))}
      </datalist>
      <p class="muted">An empty value stands for series without the label.</p>
      <div class="row end">
        <button class="primary">Add</button>
      </div>
    </form>
  );
}
