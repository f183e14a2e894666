// Links that come from elsewhere: those in annotations, and those that notifications have to an Alertmanager.

/** Whether a text may become a link. Other schemes, such as `javascript:`, stay text. */
export function isWebUrl(text: string): boolean {
  return /^https?:\/\/\S+$/i.test(text) && URL.canParse(text);
}

/** Splits a text so that each http(s) URL is a part of its own, without the punctuation behind it. */
export function splitAtUrls(text: string): string[] {
  return text.split(/(\bhttps?:\/\/[^\s<>"']*[^\s<>"'.,;:!?)\]])/i).filter((part) => part !== "");
}

/** The page for a fragment of Alertmanager's, such as `#/alerts?receiver=team`. */
export function pageOfFragment(fragment: string): string | undefined {
  const [, page, id, action, search] =
    /^#\/(alerts|silences|status)(?:\/([\w-]+))?(\/edit)?\/?(?:\?(.*))?$/.exec(fragment) ?? [];
  if (!page) return undefined;
  const parameters = new URLSearchParams(search);
  if (page === "alerts") parameters.set("by", "receiver");
  if (id === "new") parameters.set("new", "1");
  else if (id) parameters.set(action ? "edit" : "id", id);
  return parameters.size > 0 ? `${page}?${parameters}` : page;
}
