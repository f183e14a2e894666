// Why a request has failed. The node's APIs refuse in four forms, and the pages see one.

export class Failure extends Error {
  constructor(
    message: string,
    /** 0 if no answer came. */
    readonly status = 0,
    /** The section of docs/errors.md. */
    readonly id = "",
  ) {
    super(message);
  }

  /** Whether asking again is of no use until somebody changes a login or a flag. */
  get isLasting(): boolean {
    return [401, 403, 404].includes(this.status);
  }
}

/** Proxies answer with whole pages. */
const MESSAGE_CHARS_MAX = 2000;

/** The message in Prometheus' envelope, in Alertmanager's two forms, or in plain text. */
export function refusalText(body: string, status: number): string {
  let message: unknown = body;
  try {
    const json = JSON.parse(body);
    message = typeof json === "string" ? json : (json.error ?? json.message ?? body);
  } catch {
    // It is plain text.
  }
  return String(message).trim().slice(0, MESSAGE_CHARS_MAX) || `The response has status ${status}.`;
}

export function asFailure(error: unknown): Failure {
  return error instanceof Failure ? error : new Failure(String(error));
}
