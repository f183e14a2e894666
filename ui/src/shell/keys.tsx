// The keys that work on all pages, and the dialog that lists them.

import { Dialog } from "../parts/dialog";
import { Facts } from "../parts/layout";
import { Store, useStore } from "../store";
import { go } from "./address";
import { PAGES } from "./pages";

export const areKeysShown = new Store(false);

export function listenToKeys(): void {
  let previous = "";
  addEventListener("keydown", (event) => {
    // The editor is in a shadow root, which hides it from `event.target`.
    const target = event.composedPath()[0] as HTMLElement;
    const isTyping = target.isContentEditable || target.matches?.("input, textarea, select");
    if (isTyping || event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog[open]")) return;
    const page = previous === "g" && PAGES.find(({ key }) => key === event.key);
    previous = event.key;
    if (page) go(page.path);
    else if (event.key === "?") areKeysShown.set(true);
    else if (event.key === "/") focusSearch();
    else return;
    event.preventDefault();
  });
}

function focusSearch(): void {
  const field = document.querySelector<HTMLElement>("main [data-search]");
  (field?.shadowRoot?.querySelector<HTMLElement>("[contenteditable]") ?? field)?.focus();
}

const KEYS: [string, string][] = [
  ["/", "Go to the expression or the search field"],
  ["Enter", "Run the query"],
  ["Shift Enter", "Insert a line break"],
  ["Ctrl Space", "Show completions"],
];

export function KeysDialog() {
  if (!useStore(areKeysShown)) return null;
  const keys = [...KEYS, ...PAGES.map(({ key, title }) => [`g ${key}`, title] as const)];
  return (
    <Dialog title="Keyboard shortcuts" onClose={() => areKeysShown.set(false)}>
      <Facts facts={keys.map(([names, effect]) => [effect, names.split(" ").map((name) => <kbd>{name}</kbd>)])} />
    </Dialog>
  );
}
