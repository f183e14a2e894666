//! Reads the calls of `tests/api/*.txt`.
//!
//! ```text
//!  # what is shown                  one call begins
//!  POST /api/v1/query               method and path
//!  x-dashboard-uid: abc             headers
//!  ? dedup=true                     a parameter of the URL; here and below it is not escaped yet
//!  | query=«sum(»*10000 up          a field of the form; «…»*N is repeated so often
//!  > query=%zz                      … or the body as it is
//!  ~ __name__=up job=a 1@5 2@10     … or a series of a write request: labels, then value@milliseconds
//!  => 200                           the status
//!  < vary: Origin                   headers that the answer must have
//!  {"status":"success",…            the body; … stands for whatever else there is
//! ```

use proto::remote_write::WriteRequest;
use testkit::http::{HttpResponse, send};
use testkit::samples;

/// A request, and what must come back.
#[derive(Debug, Default)]
pub(crate) struct Call {
    pub(crate) title: String,
    /// Method and path.
    start: String,
    headers: Vec<String>,
    parameters: Vec<String>,
    body: Vec<String>,
    write: WriteRequest,
    status: u16,
    answer_headers: Vec<(String, String)>,
    answer: String,
}

/// All calls of a file.
pub(crate) fn read(text: &str) -> Vec<Call> {
    text.split("\n# ").skip(1).map(Call::read).collect()
}

impl Call {
    fn read(text: &str) -> Self {
        let mut lines = text.lines().filter(|line| !line.is_empty());
        let mut next = || lines.next().unwrap_or_default().to_owned();
        let mut call = Self { title: next(), start: next(), ..Self::default() };
        for line in lines {
            match line.split_once(' ') {
                _ if call.status > 0 && !line.starts_with("< ") => {
                    call.answer += line;
                    call.answer.push('\n');
                }
                Some(("=>", status)) => call.status = status.parse().expect("a status"),
                Some(("<", header)) => {
                    let (name, value) = header.split_once(": ").expect("name: value");
                    call.answer_headers.push((name.to_owned(), value.to_owned()));
                }
                Some(("?", parameter)) => call.parameters.push(escaped(parameter)),
                Some(("|", field)) => call.body.push(escaped(field)),
                Some((">", body)) => call.body.push(repeated(body)),
                Some(("~", series)) => call.write.timeseries.push(samples::read(series)),
                _ => call.headers.push(repeated(line)),
            }
        }
        call
    }

    /// The request as it goes over the network.
    fn request(&self) -> Vec<u8> {
        let (method, path) = self.start.split_once(' ').expect("method and path");
        let parameters = self.parameters.join("&");
        let is_write = !self.write.timeseries.is_empty();
        let body = match is_write {
            true => samples::compressed(&self.write),
            false => self.body.join("&").into_bytes(),
        };
        let mark = if parameters.is_empty() { "" } else { "?" };
        let mut head = format!("{method} {path}{mark}{parameters} HTTP/1.1\r\nHost: varve\r\n");
        if method == "POST" {
            head += &format!("Content-Length: {}\r\n", body.len());
            if !is_write && !self.headers.iter().any(|header| header.starts_with("content-type:")) {
                head += "Content-Type: application/x-www-form-urlencoded\r\n";
            }
        }
        self.headers.iter().for_each(|header| head += &format!("{header}\r\n"));
        head += "Connection: close\r\n\r\n";
        [head.into_bytes(), body].concat()
    }

    /// Calls; says what is wrong with the answer.
    pub(crate) fn check(&self, address: &str) -> Result<(), String> {
        let HttpResponse { status, headers, body } = &send(address, &self.request());
        let text = String::from_utf8_lossy(body);
        let lacking = self.answer_headers.iter().filter(|header| !headers.contains(header));
        let lacking: Vec<_> = lacking.collect();
        if *status == self.status
            && lacking.is_empty()
            && is_like(text.trim_end(), self.answer.trim_end())
        {
            return Ok(());
        }
        let shown: String = text.chars().take(2_000).collect();
        Err(format!("{}: {status}, without {lacking:?}: {shown}", self.title))
    }
}

/// Whether `text` is `pattern`, in which `…` stands for anything.
fn is_like(text: &str, pattern: &str) -> bool {
    let Some((first, others)) = pattern.split_once('…') else { return text == pattern };
    let (middle, last) = others.rsplit_once('…').unwrap_or(("", others));
    let inside = text.strip_prefix(first).and_then(|text| text.strip_suffix(last));
    let Some(mut rest) = inside else { return false };
    middle.split('…').all(|part| {
        let found = rest.find(part);
        rest = found.map_or("", |at| &rest[at + part.len()..]);
        found.is_some()
    })
}

/// `name=value` as Go's `url.Values` writes it.
fn escaped(parameter: &str) -> String {
    let (name, value) = parameter.split_once('=').expect("name=value");
    let escape = |text: &str| {
        let mut escaped = String::with_capacity(text.len());
        for byte in text.bytes() {
            match byte {
                b' ' => escaped.push('+'),
                b'-' | b'_' | b'.' | b'~' => escaped.push(char::from(byte)),
                _ if byte.is_ascii_alphanumeric() => escaped.push(char::from(byte)),
                _ => escaped += &format!("%{byte:02X}"),
            }
        }
        escaped
    };
    format!("{}={}", escape(name), escape(&repeated(value)))
}

/// `a«bc»*2` is `abcbc`.
fn repeated(text: &str) -> String {
    let mut parts = text.split('«');
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (unit, rest) = part.split_once("»*").expect("«…»*N");
        let digits = rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len());
        out += &unit.repeat(rest[..digits].parse().expect("a number of times"));
        out += &rest[digits..];
    }
    out
}
