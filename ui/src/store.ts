// A value that several parts of a page share. A component that uses it is drawn again when it changes.

import { useLayoutEffect, useState } from "preact/hooks";

export class Store<T> {
  private readonly listeners = new Set<(value: T) => void>();

  constructor(private value: T) {}

  get(): T {
    return this.value;
  }

  set(value: T): void {
    if (value === this.value) return;
    this.value = value;
    for (const listener of this.listeners) listener(value);
  }

  /** Returns what ends the listening. */
  listen(listener: (value: T) => void): () => void {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }
}

export function useStore<T>(store: Store<T>): T {
  const [, setSeen] = useState(store.get());
  useLayoutEffect(() => {
    setSeen(store.get());
    return store.listen(setSeen);
  }, [store]);
  return store.get();
}

/** A text that the browser keeps between visits. Where it keeps nothing, the text lasts as long as the page. */
export function keptStore(name: string): Store<string> {
  const key = `varve.${name}`;
  const store = new Store("");
  try {
    store.set(localStorage.getItem(key) ?? "");
  } catch {
    return store;
  }
  store.listen((value) => {
    try {
      localStorage.setItem(key, value);
    } catch {
      // The storage is full. The page still has the value.
    }
  });
  return store;
}
