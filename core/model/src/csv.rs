//! Text as a field of CSV (RFC 4180), for everything that writes CSV. `ui/src/text/csv.ts` escapes the same texts.
//!
//! Label values come from anybody who can write samples, so none may become a formula in a spreadsheet. The `csv` crate
//! cannot quote single fields on request, which that needs, as does telling an empty text from a missing one.

/// Spreadsheets evaluate a cell that starts with one of these.
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// Appends `text` as one field. A formula gets a leading `'`; numbers such as `le="+Inf"` are harmless, and get none.
pub fn put_field(out: &mut Vec<u8>, text: &str) {
    let is_formula = text.starts_with(['\t', '\r', '\n'])
        || (text.trim_start().starts_with(FORMULA_STARTS) && text.parse::<f64>().is_err());
    // Some spreadsheets also split at semicolons and tabs.
    let has_separator =
        text.bytes().any(|byte| matches!(byte, b',' | b';' | b'"' | b'\t' | b'\r' | b'\n'));
    if is_formula || has_separator || text.is_empty() {
        out.push(b'"');
        out.extend(is_formula.then_some(b'\''));
        out.extend_from_slice(text.replace('"', "\"\"").as_bytes());
        out.push(b'"');
    } else {
        out.extend_from_slice(text.as_bytes());
    }
}

/// Appends `fields` with commas between them, and no line end. `None` is a missing value.
pub fn put_fields<T: AsRef<str>>(out: &mut Vec<u8>, fields: impl IntoIterator<Item = Option<T>>) {
    for (index, field) in fields.into_iter().enumerate() {
        out.extend((index > 0).then_some(b','));
        if let Some(text) = field {
            put_field(out, text.as_ref());
        }
    }
}
