// The queries that were run in this browser, newest first.

import { Dialog } from "../../parts/dialog";
import { Empty } from "../../parts/layout";
import { keptStore, useStore } from "../../store";

const QUERIES_MAX = 50;
const QUERY_CHARS_MAX = 10_000;

const kept = keptStore("history");

function parse(text: string): string[] {
  try {
    return (JSON.parse(text) as unknown[]).filter((entry) => typeof entry === "string");
  } catch {
    return [];
  }
}

export function remember(expr: string): void {
  if (expr.trim() === "" || expr.length > QUERY_CHARS_MAX) return;
  kept.set(JSON.stringify([...new Set([expr, ...parse(kept.get())])].slice(0, QUERIES_MAX)));
}

export function HistoryDialog({ onChoose, onClose }: { onChoose: (expr: string) => void; onClose: () => void }) {
  const queries = parse(useStore(kept));
  const choose = (expr: string) => {
    onClose();
    onChoose(expr);
  };
  return (
    <Dialog title="History" isWide onClose={onClose}>
      {queries.length === 0 && <Empty>This browser has not run a query yet.</Empty>}
      <div class="choices">
        {queries.map((expr) => (
          <button class="code" onClick={() => choose(expr)}>
            {expr}
          </button>
        ))}
      </div>
      {queries.length > 0 && (
        <div class="row end">
          <button onClick={() => kept.set("")}>Clear history</button>
        </div>
      )}
    </Dialog>
  );
}
