// What every page says when the node starts, stops, is gone, has a problem, or does not know the user any more.

import { readiness } from "../api/readiness";
import { isLoggedOut } from "../api/session";
import { Card } from "../parts/layout";
import { Notice } from "../parts/notice";
import { useStore } from "../store";
import { address } from "./address";
import { ProblemBanner } from "./problems";

export function NodeNotices() {
  const { phase, text, hasWarning } = useStore(readiness);
  const { page } = useStore(address);
  return (
    <>
      {useStore(isLoggedOut) && (
        <Notice tone="bad" title="Your session has ended.">
          <p>The node no longer accepts your credentials. This page shows stale data.</p>
          <button onClick={() => location.reload()}>Log in again</button>
        </Notice>
      )}
      {phase === "silent" && (
        <Notice tone="bad" title="The node is unreachable.">
          This page resumes when the node is back.
        </Notice>
      )}
      {phase === "stopping" && (
        <Notice tone="warn" title="The node is stopping.">
          It is finishing requests in progress.
        </Notice>
      )}
      {phase === "ready" && hasWarning && <Notice tone="warn" title={text} />}
      {phase === "ready" && <ProblemBanner page={page} />}
    </>
  );
}

export function Starting() {
  const { text } = useStore(readiness);
  const [, done, total] = /\((\d+)\/(\d+)\)/.exec(text) ?? [];
  return (
    <Card title="The node is starting">
      <p role="status" class="code">
        {text}
      </p>
      {total ? (
        <progress aria-label="Start" value={Number(done)} max={Number(total)} />
      ) : (
        <progress aria-label="Start" />
      )}
      <p class="muted">This page resumes when the node is ready.</p>
    </Card>
  );
}
