// How pages tell of failures, warnings and waiting.

import type { ComponentChildren } from "preact";
import type { Failure } from "../api/failure";
import type { Answer } from "../api/request";
import type { Asked } from "../api/use_answer";
import { annotationText } from "../text/annotations";
import type { Tone } from "./layout";

export function Notice({ tone, title, children }: { tone: Tone; title: string; children?: ComponentChildren }) {
  return (
    <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : "status"}>
      <strong>{title}</strong> {children}
    </div>
  );
}

/** What a failure means for the user. The node's own words follow it. */
function meaning({ status, id }: Failure): [Tone, string] {
  if (id === "err-varve-invalid-tenant") return ["info", "Enter a tenant in the field at the top."];
  if (id === "err-varve-no-such-path")
    return ["info", "This process does not run the required role. Open the page on one that does."];
  if (id === "err-varve-no-leader") return ["bad", "A partition has no leader. A majority of its replicas must be up."];
  if (id === "err-varve-source-failed") return ["bad", "A required source has failed. See the Sources page."];
  if (status === 0) return ["bad", "The node cannot be reached."];
  if (status === 401) return ["warn", "You are not logged in."];
  if (status === 403) return ["warn", "You do not have permission to do this."];
  if (status === 503) return ["bad", "The node is unavailable."];
  return ["bad", status < 500 && status !== 499 ? "The request was rejected." : "The request failed."];
}

export function FailureNotice({ failure, children }: { failure: Failure; children?: ComponentChildren }) {
  const [tone, title] = meaning(failure);
  return (
    <Notice tone={tone} title={title}>
      <p class="text">
        {failure.message} {failure.id && <code class="error-id">{failure.id}</code>}
      </p>
      {children}
    </Notice>
  );
}

export function Annotations({ answer }: { answer: Answer<unknown> }) {
  return (
    <>
      {answer.warnings.map((text) => (
        <Notice tone="warn" title="Warning:">
          {annotationText(text)}
        </Notice>
      ))}
      {answer.infos.map((text) => (
        <Notice tone="info" title="Info:">
          {annotationText(text)}
        </Notice>
      ))}
    </>
  );
}

export function Loading() {
  return (
    <p class="empty loading" role="status">
      Loading…
    </p>
  );
}

/** Shows an answer once it is there, below the reason why it is missing or old. */
export function Loaded<T>({ asked, children }: { asked: Asked<T>; children: (value: T) => ComponentChildren }) {
  const { answer, failure } = asked;
  return (
    <>
      {failure && (
        <FailureNotice failure={failure}>{answer && <p>The last successful response is shown below.</p>}</FailureNotice>
      )}
      {answer && <Annotations answer={answer} />}
      {answer ? children(answer.value) : !failure && <Loading />}
    </>
  );
}
