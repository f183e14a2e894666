// The form for a silence. It shows which alerts the matchers select before anything is silenced.

import { useEffect, useState } from "preact/hooks";
import { withParameters } from "../../api/request";
import { useAnswer } from "../../api/use_answer";
import { Bounded } from "../../parts/bounded";
import { useChange } from "../../parts/dialog";
import { Card, Empty } from "../../parts/layout";
import { FailureNotice, Loaded, Notice } from "../../parts/notice";
import { LabelChips } from "../../parts/values";
import { go } from "../../shell/address";
import { useZone } from "../../shell/preferences";
import { keptStore } from "../../store";
import { formatMatcher, parseMatchers } from "../../text/labels";
import { counted } from "../../text/number";
import { formatTime, type Zone } from "../../text/time";
import type { PostedAlert, Silence } from "./answers";
import { readDraft, type SilenceDraft } from "./silence_draft";

const author = keptStore("author");

/** The preview waits for a pause in typing. */
const PREVIEW_AFTER_MS = 400;

export function SilenceForm({ old, filter, comment }: { old?: Silence; filter: string; comment: string }) {
  // The times in the fields keep their meaning if the user switches the zone meanwhile.
  const [zone] = useState(useZone());
  const [draft, setDraft] = useState<SilenceDraft>({
    matchers: filter,
    start: old ? formatTime(Date.parse(old.startsAt), zone) : "",
    end: old ? formatTime(Date.parse(old.endsAt), zone) : "2h",
    createdBy: old?.createdBy ?? author.get(),
    comment,
  });
  const [mistake, setMistake] = useState("");
  const { isBusy, failure, change } = useChange();
  const submit = async (event: Event) => {
    event.preventDefault();
    const silence = readDraft(draft, zone, Date.now(), old);
    setMistake(typeof silence === "string" ? silence : "");
    if (typeof silence === "string" || isBusy) return;
    author.set(draft.createdBy);
    const init = { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(silence) };
    if (await change("api/v2/silences", init)) go("silences");
  };
  return (
    <div class="columns">
      <Card title={old ? "Edit silence" : "New silence"}>
        <form class="stack" onSubmit={submit}>
          <Fields draft={draft} zone={zone} onChange={(typed) => setDraft((now) => ({ ...now, ...typed }))} />
          {mistake ? <Notice tone="bad" title={mistake} /> : failure && <FailureNotice failure={failure} />}
          <div class="row end">
            <a class="button" href="silences">
              Cancel
            </a>
            <button class="primary" aria-disabled={isBusy}>
              {old ? "Save" : "Create"}
            </button>
          </div>
        </form>
      </Card>
      <Preview text={draft.matchers} />
    </div>
  );
}

interface FieldsProps {
  draft: SilenceDraft;
  zone: Zone;
  onChange: (typed: Partial<SilenceDraft>) => void;
}

function Fields({ draft, zone, onChange }: FieldsProps) {
  const field = (name: keyof SilenceDraft) => ({
    value: draft[name],
    onInput: (event: Event) => onChange({ [name]: (event.currentTarget as HTMLInputElement).value }),
  });
  const zoneName = zone === "utc" ? "UTC" : "local time";
  return (
    <>
      <label>
        Matchers
        <textarea
          class="code"
          rows={3}
          required
          spellcheck={false}
          data-search
          placeholder='{alertname="TargetDown", job=~"node.*"}'
          {...field("matchers")}
        />
      </label>
      <label>
        Start ({zoneName})<input placeholder="now" {...field("start")} />
      </label>
      <label>
        Duration, or end ({zoneName})<input required {...field("end")} />
      </label>
      <label>
        Created by
        <input required {...field("createdBy")} />
      </label>
      <label>
        Comment
        <textarea rows={3} required {...field("comment")} />
      </label>
    </>
  );
}

function Preview({ text }: { text: string }) {
  const [settled, setSettled] = useState(text);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(text), PREVIEW_AFTER_MS);
    return () => clearTimeout(timer);
  }, [text]);
  const filter = parseMatchers(settled)?.map(formatMatcher) ?? [];
  const asked = useAnswer<PostedAlert[]>(filter.length > 0 ? withParameters("api/v2/alerts", { filter }) : undefined);
  const list = (alerts: PostedAlert[]) => (
    <>
      <p role="status">The matchers select {counted(alerts.length, "alert")} now.</p>
      <Bounded items={alerts} portion={20} noun="alerts">
        {({ labels }) => (
          <div class="entry plain">
            <LabelChips labels={labels} />
          </div>
        )}
      </Bounded>
    </>
  );
  return (
    <Card title="Affected alerts">
      {filter.length > 0 ? (
        <Loaded asked={asked}>{list}</Loaded>
      ) : (
        <Empty>Enter matchers to preview the affected alerts.</Empty>
      )}
    </Card>
  );
}
