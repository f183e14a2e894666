// Keeps the answer to a request up to date while a component is shown.

import { useEffect, useState } from "preact/hooks";
import { useStore } from "../store";
import { asFailure, type Failure } from "./failure";
import { type Answer, request } from "./request";
import { revision, tenant } from "./session";

export interface Asked<T> {
  /** The last good answer. It stays when a later request for the same thing fails. */
  answer?: Answer<T>;
  failure?: Failure;
  isLoading: boolean;
}

interface Asking {
  /** The pause between an answer and the next request. */
  everyMs?: number;
  /** Sends the parameters as a form, since proxies limit the length of URLs. */
  asForm?: boolean;
  /** A new number asks again. */
  round?: number;
}

/** Asks nothing without a path. A request that nobody waits for any more is aborted. */
export function useAnswer<T>(path: string | undefined, { everyMs, asForm, round }: Asking = {}): Asked<T> {
  const subject = `${useStore(tenant)} ${path}`;
  const attempt = `${subject} ${useStore(revision)} ${round}`;
  const [known, setKnown] = useState<{ subject?: string; attempt?: string; answer?: Answer<T>; failure?: Failure }>({});

  useEffect(() => {
    if (path === undefined) return;
    const ending = new AbortController();
    const { signal } = ending;
    const [route = "", search] = path.split("?");
    let timer: number | undefined;
    const askLater = () => {
      if (everyMs) timer = window.setTimeout(() => (document.hidden ? askLater() : ask()), everyMs);
    };
    const ask = async () => {
      try {
        const answer = await (asForm
          ? request<T>(route, { method: "POST", body: new URLSearchParams(search), signal })
          : request<T>(path, { signal }));
        if (signal.aborted) return;
        setKnown({ subject, attempt, answer });
      } catch (error) {
        if (signal.aborted) return;
        const failure = asFailure(error);
        setKnown((old) => ({ subject, attempt, failure, answer: old.subject === subject ? old.answer : undefined }));
        if (failure.isLasting) return;
      }
      askLater();
    };
    void ask();
    return () => {
      ending.abort();
      clearTimeout(timer);
    };
  }, [attempt, everyMs]);

  const isLoading = path !== undefined && known.attempt !== attempt;
  return known.subject === subject ? { answer: known.answer, failure: known.failure, isLoading } : { isLoading };
}
