// Turns what a user has typed into a silence for Alertmanager's API.

import { parseDuration } from "../../text/duration";
import { parseMatchers } from "../../text/labels";
import { formatTime, parseTime, type Zone } from "../../text/time";
import type { Silence } from "./answers";

export interface SilenceDraft {
  matchers: string;
  /** A time, or empty for now. */
  start: string;
  /** A time, or a duration from the start. */
  end: string;
  createdBy: string;
  comment: string;
}

type PostedSilence = Omit<Silence, "id" | "status"> & { id?: string };

/** Returns the silence, or a sentence about the first mistake. */
export function readDraft(draft: SilenceDraft, zone: Zone, nowMs: number, old?: Silence): PostedSilence | string {
  const matchers = parseMatchers(draft.matchers);
  if (!matchers?.length) return 'Enter matchers such as {alertname="TargetDown", job=~"node.*"}.';
  let startMs = ["", "now"].includes(draft.start.trim()) ? nowMs : parseTime(draft.start, zone);
  if (startMs === undefined) return "Enter the start as 2026-01-31 12:00, or leave it empty for now.";
  // The field has no milliseconds, and another start would make it another silence.
  if (old && draft.start === formatTime(Date.parse(old.startsAt), zone)) startMs = Date.parse(old.startsAt);
  const endMs = parseTime(draft.end, zone) ?? startMs + (parseDuration(draft.end) ?? NaN);
  if (Number.isNaN(endMs)) return "Enter a duration such as 2h, or an end such as 2026-01-31 12:00.";
  if (endMs <= Math.max(startMs, nowMs)) return "The end must be after the start, and in the future.";
  const [startsAt, endsAt] = [new Date(startMs).toISOString(), new Date(endMs).toISOString()];
  return {
    id: old?.id,
    annotations: old?.annotations,
    matchers,
    startsAt,
    endsAt,
    createdBy: draft.createdBy,
    comment: draft.comment,
  };
}
