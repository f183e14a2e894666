// What takes a while in the cluster, with its progress: drains, splits, copies and merges.

import { useState } from "preact/hooks";
import { useAnswer } from "../api/use_answer";
import { counted, formatBytes, formatCount } from "../text/number";
import { Dialog } from "./dialog";
import { Empty } from "./layout";
import { Loaded } from "./notice";
import { Time } from "./values";

interface Task {
  task: string;
  unit: string;
  done: number;
  total: number;
  since?: string;
}

const PATH = "api/v1/status/tasks";

export function Tasks() {
  const asked = useAnswer<Task[]>(PATH, { everyMs: 2000 });
  return (
    <Loaded asked={asked}>
      {(tasks) => (tasks.length > 0 ? tasks.map((task) => <Progress {...task} />) : <Empty>No task is running.</Empty>)}
    </Loaded>
  );
}

function Progress({ task, unit, done, total, since }: Task) {
  const amount =
    unit === "bytes"
      ? `${formatBytes(done)} of ${formatBytes(total)}`
      : `${formatCount(done)} of ${formatCount(total)} ${unit}`;
  return (
    <div>
      <p class="row apart">
        <span>{task}</span>
        <span class="muted">
          {amount}
          {since && (
            <>
              , started <Time at={since} isRelative />
            </>
          )}
        </span>
      </p>
      <progress aria-label={task} value={done} max={total || 1} />
    </div>
  );
}

/** Appears on every page while a task runs. */
export function TasksButton() {
  const { answer, failure } = useAnswer<Task[]>(PATH, { everyMs: 10_000 });
  const count = failure ? 0 : (answer?.value.length ?? 0);
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      {count > 0 && (
        <button class="busy" onClick={() => setOpen(true)}>
          {counted(count, "task")} running
        </button>
      )}
      {isOpen && (
        <Dialog title="Running tasks" onClose={() => setOpen(false)}>
          <Tasks />
        </Dialog>
      )}
    </>
  );
}
