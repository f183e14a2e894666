// Dialogs. The browser's own element keeps the focus inside, and closes on Escape.

import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { asFailure, type Failure } from "../api/failure";
import { request } from "../api/request";
import { askAgain } from "../api/session";
import { FailureNotice } from "./notice";

interface DialogProps {
  title: string;
  isWide?: boolean;
  onClose: () => void;
  children: ComponentChildren;
}

export function Dialog({ title, isWide, onClose, children }: DialogProps) {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  useLayoutEffect(() => {
    const opener = document.activeElement as HTMLElement | null;
    dialog.current?.showModal();
    // The browser gives the focus back when a dialog is closed, but not when it is taken away.
    return () => queueMicrotask(() => document.activeElement === document.body && opener?.focus());
  }, []);
  return (
    <dialog ref={dialog} class={isWide ? "wide" : ""} aria-labelledby={id} onClose={onClose}>
      <div class="card-head">
        <h2 id={id}>{title}</h2>
        <button class="quiet" onClick={() => dialog.current?.close()}>
          Close
        </button>
      </div>
      {children}
    </dialog>
  );
}

/** Sends a request that changes something. When it has worked, the page asks for everything again. */
export function useChange() {
  const [state, setState] = useState<{ isBusy?: boolean; failure?: Failure }>({});
  const change = async (path: string, init: RequestInit): Promise<boolean> => {
    setState({ isBusy: true });
    try {
      await request(path, init);
    } catch (error) {
      setState({ failure: asFailure(error) });
      return false;
    }
    setState({});
    askAgain();
    return true;
  };
  return { ...state, change };
}

/** A change that the user has to confirm. */
export interface Question {
  title: string;
  consequence: ComponentChildren;
  /** The text of the button. */
  verb: string;
  method: "POST" | "DELETE";
  path: string;
}

export function Confirmation({ question, onClose }: { question: Question; onClose: () => void }) {
  const { title, consequence, verb, method, path } = question;
  const { isBusy, failure, change } = useChange();
  return (
    <Dialog title={title} onClose={onClose}>
      <div>{consequence}</div>
      {failure && <FailureNotice failure={failure} />}
      <div class="row end">
        <button onClick={onClose}>Cancel</button>
        <button
          class="danger"
          aria-disabled={isBusy}
          onClick={async () => !isBusy && (await change(path, { method })) && onClose()}
        >
          {verb}
        </button>
      </div>
    </Dialog>
  );
}
