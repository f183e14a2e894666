//! URLs below a configured `api_url`, which may have a query of its own.

/// Appends `path`, escaped as Go escapes paths, and `query`, which is already encoded and may be empty.
pub(super) fn endpoint(api_url: &str, path: &str, query: &str) -> String {
    let (base, own_query) = split(api_url);
    let escape = |byte: u8| match byte.is_ascii_alphanumeric() || b"-_.~$&+,/:;=@".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    let path: String = path.bytes().map(escape).collect();
    match (own_query, query) {
        ("", "") => format!("{base}/{path}"),
        ("", only) | (only, "") => format!("{base}/{path}?{only}"),
        _ => format!("{base}/{path}?{own_query}&{query}"),
    }
}

/// A URL up to the end of its path, without trailing slashes, and its query.
pub(super) fn split(url: &str) -> (&str, &str) {
    let url = url.split_once('#').map_or(url, |(url, _)| url);
    let (base, query) = url.split_once('?').unwrap_or((url, ""));
    (base.trim_end_matches('/'), query)
}
