// Finds the place in an expression that a parse error names.

export interface ErrorPlace {
  /** The line, in three parts. `at` is one character, or a space at the end of the line. */
  before: string;
  at: string;
  after: string;
}

/** So much of a long line is shown on each side. */
const CONTEXT_CHARS = 80;

export function errorPlace(expr: string, message: string): ErrorPlace | undefined {
  // Prometheus' error envelope has the position only in the message.
  const [, line, column] = /(\d+):(\d+): parse error/.exec(message) ?? [];
  const text = expr.split("\n")[Number(line) - 1];
  if (text === undefined) return undefined;
  // The node counts columns in bytes, as Prometheus does.
  const before = new TextDecoder().decode(new TextEncoder().encode(text).slice(0, Number(column) - 1));
  const [at = " "] = text.slice(before.length);
  return {
    before: before.slice(-CONTEXT_CHARS),
    at,
    after: text.slice(before.length + at.length).slice(0, CONTEXT_CHARS),
  };
}
