// The silences page: lists them, and lets a user create, edit and expire one.

import { useState } from "preact/hooks";
import { withParameters } from "../../api/request";
import { useAnswer } from "../../api/use_answer";
import { Bounded } from "../../parts/bounded";
import { Confirmation, type Question } from "../../parts/dialog";
import { ParameterSwitch, Search } from "../../parts/fields";
import { Badge, Empty } from "../../parts/layout";
import { Loaded } from "../../parts/notice";
import { AnnotationList, Chips, Time } from "../../parts/values";
import { useParameter } from "../../shell/address";
import { formatMatcher, formatMatchers } from "../../text/labels";
import { isFound } from "../../text/search";
import type { Silence } from "./answers";
import { SilenceForm } from "./silence_form";

const TONES = { active: "info", pending: "warn", expired: "plain" } as const;

export function SilencesPage() {
  const [isNew, filter, edited] = [useParameter("new") !== "", useParameter("filter"), useParameter("edit")];
  const comment = useParameter("comment");
  if (edited) return <Edit id={edited} />;
  return isNew ? <SilenceForm key={filter} filter={filter} comment={comment} /> : <SilenceList />;
}

function Edit({ id }: { id: string }) {
  const asked = useAnswer<Silence[]>("api/v2/silences");
  return (
    <Loaded asked={asked}>
      {(all) => {
        const old = all.find((silence) => silence.id === id);
        if (!old)
          return (
            <div class="card">
              <Empty>
                This silence does not exist. <a href="silences">Show all</a>
              </Empty>
            </div>
          );
        return <SilenceForm key={id} old={old} filter={formatMatchers(old.matchers)} comment={old.comment} />;
      }}
    </Loaded>
  );
}

function SilenceList() {
  const asked = useAnswer<Silence[]>("api/v2/silences", { everyMs: 5000 });
  const [search, state, id] = [useParameter("search"), useParameter("state"), useParameter("id")];
  const [question, setQuestion] = useState<Question>();
  const isWanted = (silence: Silence) =>
    (id ? silence.id === id : (silence.status.state === "expired") === (state === "expired")) &&
    isFound(search, formatMatchers(silence.matchers), silence.comment, silence.createdBy, silence.id);
  const list = (all: Silence[]) => (
    <div class="card">
      {!all.some(isWanted) && <Empty>{all.length > 0 ? "No silence matches." : "There are no silences."}</Empty>}
      <Bounded items={all.filter(isWanted)} portion={50} noun="silences">
        {(silence) => <Entry key={silence.id} silence={silence} onExpire={() => setQuestion(expiry(silence))} />}
      </Bounded>
    </div>
  );
  return (
    <>
      <div class="row">
        <Search label="Search matchers, authors and comments" />
        {id ? (
          <a href="silences">Show all</a>
        ) : (
          <ParameterSwitch
            name="state"
            label="State"
            options={[
              ["", "Active and pending"],
              ["expired", "Expired"],
            ]}
          />
        )}
        <a class="button primary" href="silences?new=1">
          New silence
        </a>
      </div>
      <Loaded asked={asked}>{list}</Loaded>
      {question && <Confirmation question={question} onClose={() => setQuestion(undefined)} />}
    </>
  );
}

function expiry({ id, matchers }: Silence): Question {
  return {
    title: "Expire this silence?",
    consequence: (
      <>
        Notifications resume for the alerts that match <Chips texts={matchers.map(formatMatcher)} />
      </>
    ),
    verb: "Expire",
    method: "DELETE",
    path: `api/v2/silence/${encodeURIComponent(id)}`,
  };
}

function Entry({ silence, onExpire }: { silence: Silence; onExpire: () => void }) {
  const {
    id,
    status: { state },
    matchers,
    startsAt,
    endsAt,
    createdBy,
    comment,
    annotations,
  } = silence;
  const filter = formatMatchers(matchers);
  return (
    <div class={`entry ${TONES[state]}`}>
      <div class="row apart">
        <div class="row">
          <Badge tone={TONES[state]}>{state}</Badge>
          <span class="muted">
            <Time at={startsAt} /> to <Time at={endsAt} /> (<Time at={endsAt} isRelative />)
          </span>
        </div>
        <div class="row">
          <a href={withParameters("alerts", { filter })}>Show alerts</a>
          {state === "expired" ? (
            <a class="button" href={withParameters("silences", { new: 1, filter, comment })}>
              Recreate
            </a>
          ) : (
            <>
              <a class="button" href={withParameters("silences", { edit: id })}>
                Edit
              </a>
              <button onClick={onExpire}>Expire</button>
            </>
          )}
        </div>
      </div>
      <Chips texts={matchers.map(formatMatcher)} />
      <AnnotationList annotations={{ ...annotations, "created by": createdBy, comment }} />
    </div>
  );
}
