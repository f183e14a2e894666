// Buttons that take something out of a page: into the clipboard, or into a file.

import { useRef, useState } from "preact/hooks";
import { tenant } from "../api/session";
import { type Cell, formatCsv } from "../text/csv";

const COPIED_SHOWN_MS = 2000;

export function CopyButton({ label, text }: { label: string; text: () => string }) {
  const [outcome, setOutcome] = useState("");
  const timer = useRef<number | undefined>(undefined);
  const copyAndConfirm = async () => {
    setOutcome((await copy(text())) ? "Copied" : "Not copied");
    // An effect would cancel the earlier timer only after the next paint, so that timer could erase this outcome.
    clearTimeout(timer.current);
    timer.current = window.setTimeout(() => setOutcome(""), COPIED_SHOWN_MS);
  };
  return (
    <button class="quiet" aria-live="polite" onClick={copyAndConfirm}>
      {outcome || label}
    </button>
  );
}

/** Copies the URL of the page, with the tenant. */
export function CopyLinkButton() {
  return <CopyButton label="Copy link" text={sharedLink} />;
}

function sharedLink(): string {
  const url = new URL(location.pathname + location.search, location.origin);
  if (tenant.get()) url.searchParams.set("tenant", tenant.get());
  return url.href;
}

async function copy(text: string): Promise<boolean> {
  try {
    await navigator.clipboard.writeText(text);
    return true;
  } catch {
    // Browsers offer the clipboard only with HTTPS or on localhost. The old command works everywhere.
    const fill = (event: ClipboardEvent) => {
      event.clipboardData?.setData("text/plain", text);
      event.preventDefault();
    };
    document.addEventListener("copy", fill);
    const isCopied = document.execCommand("copy");
    document.removeEventListener("copy", fill);
    return isCopied;
  }
}

/** The browser has long begun to save the file by then. */
const FILE_KEPT_MS = 60_000;

export function CsvButton({ name, rows }: { name: string; rows: () => Cell[][] }) {
  const save = () => {
    const link = document.createElement("a");
    link.href = URL.createObjectURL(new Blob([formatCsv(rows())], { type: "text/csv;charset=utf-8" }));
    link.download = `${name}.csv`;
    link.click();
    setTimeout(() => URL.revokeObjectURL(link.href), FILE_KEPT_MS);
  };
  return (
    <button class="quiet" onClick={save}>
      Download CSV
    </button>
  );
}
