// The controls for a dashboard's variables. Choices go into the URL as `var-NAME`, as in Grafana.

import { useEffect, useState } from "preact/hooks";
import { Bounded } from "../../parts/bounded";
import { TextField } from "../../parts/fields";
import { Badge } from "../../parts/layout";
import { Loading } from "../../parts/notice";
import { isFound } from "../../text/search";
import { Menu } from "./menu";
import { ALL, type Binding, type Option, urlValues } from "./model/interpolation";
import { HIDDEN, list, text } from "./model/schema";
import { loadOptions, refersTo } from "./model/variables";
import { type Scope, setLists, toggled, useList } from "./scope";

/** The variables that have a control, with their titles and values. */
export function shownVariables({ dashboard, bindings }: Scope) {
  return dashboard.variables
    .filter(
      ({ type, hide }) => hide !== HIDDEN && ["query", "custom", "interval", "textbox", "switch"].includes(text(type)),
    )
    .map(({ name, label, type }) => {
      const binding = bindings.get(name)!;
      const value = binding.isAll ? "All" : binding.selected.map((option) => option.text).join(" + ");
      return { name, type, binding, title: text(label) || name, value };
    });
}

export function VariablePickers({ scope }: { scope: Scope }) {
  const filters = scope.dashboard.variables.flatMap((it) => list(it.filters));
  return (
    <div class="row">
      {shownVariables(scope).map(({ name, type, binding, title, value }) =>
        type === "textbox" ? (
          <TextField label={title} value={value} size={14} onCommit={(typed) => choose(scope, name, [typed])} />
        ) : (
          <Menu key={name} label={title} text={value || "None"}>
            {(close) => <Options binding={binding} scope={scope} close={close} />}
          </Menu>
        ),
      )}
      {filters.map(({ key, operator, value, values }) => (
        <Badge tone="plain">{[key, operator, ...list(values ?? [value])].map(text).join(" ")}</Badge>
      ))}
    </div>
  );
}

/** Variables that depend on this one return to their defaults, because their values may no longer exist. */
function choose({ dashboard, bindings }: Scope, name: string, values: string[]): void {
  const affected = new Set([name]);
  for (const changed of affected) {
    for (const variable of dashboard.variables) if (refersTo(variable, changed)) affected.add(variable.name);
  }
  const reset = [...affected].filter((it) => it === name || !bindings.get(it)?.isAll);
  setLists(reset.map((it) => [`var-${it}`, it === name ? values : []]));
}

function Options({ binding, scope, close }: { binding: Binding; scope: Scope; close: () => void }) {
  const { name, multi, includeAll } = binding.variable;
  const [search, setSearch] = useState("");
  const [loaded, setLoaded] = useState<Option[] | Error | undefined>(binding.options);
  useEffect(() => void (loaded ?? loadOptions(binding.variable, scope.bindings, scope).then(setLoaded, setLoaded)), []);
  const listed = useList(`var-${name}`);
  const chosen = listed.length > 0 ? listed : urlValues(binding);
  const options = Array.isArray(loaded) ? loaded : [];
  const unlisted = multi ? binding.selected.filter(({ value }) => !options.some((it) => it.value === value)) : [];
  const all = [...(includeAll ? [{ text: "All", value: ALL }] : []), ...unlisted, ...options];
  const found = all.filter((option) => isFound(search, option.text));
  const pick = (value: string) => {
    const values = multi && value !== ALL ? toggled(chosen, value).filter((it) => it !== ALL) : [value];
    choose(scope, name, values.length === 0 && includeAll ? [ALL] : values);
    if (!multi) close();
  };
  const pickFirst = (event: KeyboardEvent) => {
    if (event.key !== "Enter" || !found[0]) return;
    event.preventDefault();
    pick(found[0].value);
  };
  return (
    <>
      <input
        type="search"
        aria-label="Search values"
        placeholder="Search"
        value={search}
        onInput={(event) => setSearch(event.currentTarget.value)}
        onKeyDown={pickFirst}
      />
      {loaded instanceof Error && <p class="mistake">{loaded.message}</p>}
      {loaded ? (
        <Bounded items={found} portion={200} noun="values">
          {(option) => (
            <button
              key={option.value}
              class={multi ? "option multiple" : "option"}
              aria-pressed={chosen.includes(option.value)}
              onClick={() => pick(option.value)}
            >
              {option.text || "(empty)"}
            </button>
          )}
        </Bounded>
      ) : (
        <Loading />
      )}
      {found.length === 0 && <p class="empty">No values</p>}
    </>
  );
}
