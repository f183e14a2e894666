// What a panel shows until it has an expression: a hint, and example queries.

import { useAnswer } from "../../api/use_answer";
import { Empty } from "../../parts/layout";
import { examplesFor } from "./example_queries";
import type { PanelState } from "./panel_state";

export function EmptyPanel({ onRun }: { onRun: (expr: string, view: Partial<PanelState>) => void }) {
  const { answer } = useAnswer<string[]>("api/v1/label/__name__/values?limit=10000");
  const examples = examplesFor(answer?.value ?? []);
  return (
    <>
      <Empty>
        Enter runs the expression, and Shift+Enter inserts a line break. <a href="explore">Explore</a> lists all
        metrics.
      </Empty>
      {examples.length > 0 && (
        <div class="choices" role="group" aria-label="Example queries">
          {examples.map(({ title, expr, view }) => (
            <button onClick={() => onRun(expr, view)}>
              <small>{title}</small>
              <code>{expr}</code>
            </button>
          ))}
        </div>
      )}
    </>
  );
}
