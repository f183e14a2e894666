//! A server on loopback with one bucket, which follows the documentation of the XML API of Google Cloud Storage: generations,
//! `x-goog-if-generation-match`, listings in pages, and multipart uploads. It ignores the conditions of S3.
//!
//! Tests get the URL and the key from here, so that neither Google nor a metadata server can be contacted.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use model::Day;
use parking_lot::Mutex;
use url::form_urlencoded;

use crate::clock::{now_ms, pause};
use crate::listener::serve_forever;

const BUCKET: &str = "my-metrics";

/// Entries of a listing's page. Google may return fewer than were asked for.
const PAGE_ENTRIES: usize = 3;

/// The smallest part of an upload, except for its last one.
const PART_BYTES_MIN: usize = 5 << 20;

/// It runs until the test ends.
pub struct GcsServer {
    /// Where it listens.
    pub address: SocketAddr,
    bucket: Arc<Mutex<Bucket>>,
}

/// A failure of one request.
#[derive(Debug, Clone, Copy)]
pub enum GcsFault {
    /// The response has this status and this error code.
    Refuse(u16, &'static str),
    /// The connection is closed without a response.
    Close,
    /// The connection stays open without a response.
    Hang,
    /// The request's body is read at this many bytes per second.
    Slow(usize),
}

type FaultRule = Box<dyn FnMut(&str) -> Option<GcsFault> + Send>;

#[derive(Default)]
struct Bucket {
    faults: Option<FaultRule>,
    objects: BTreeMap<String, Object>,
    /// The parts of each upload, by their numbers.
    uploads: BTreeMap<String, BTreeMap<u32, Vec<u8>>>,
    generation: u64,
    /// The IDs of the keys that have lost their permissions.
    denied: BTreeSet<String>,
}

#[derive(Debug)]
struct Object {
    bytes: Vec<u8>,
    generation: u64,
    modified_seconds: i64,
}

struct Request {
    method: String,
    /// Decoded.
    path: String,
    query: BTreeMap<String, String>,
    /// By their names in lower case.
    headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

struct Response {
    status: u16,
    /// Lines, each with its line break.
    headers: String,
    body: Vec<u8>,
}

impl GcsServer {
    /// Starts it with an empty bucket.
    pub fn start() -> Self {
        let bucket = Arc::<Mutex<Bucket>>::default();
        let shared = Arc::clone(&bucket);
        Self { address: serve_forever(move |stream| serve(stream, &shared)), bucket }
    }

    /// The URL of an archive below `prefix`.
    pub fn url(&self, prefix: &str) -> String {
        format!("gs://{BUCKET}/{prefix}?endpoint=http://{}", self.address)
    }

    /// The key file of a service account, with this key ID.
    pub fn key(id: &str) -> String {
        let key = serde_json::json!({
            "type": "service_account",
            "client_email": "varve@project.example",
            "private_key_id": id,
            "private_key": include_str!("../../../core/client/src/tests/rsa.pem"),
        });
        format!("{key:#}\n")
    }

    /// From now on, exactly the keys with these IDs are denied access.
    pub fn deny(&self, ids: &[&str]) {
        self.bucket.lock().denied = ids.iter().map(ToString::to_string).collect();
    }

    /// From now on, `rule` chooses the fault of each request from its method and path, such as `PUT /my-metrics/a`.
    pub fn set_faults(&self, rule: impl FnMut(&str) -> Option<GcsFault> + Send + 'static) {
        self.bucket.lock().faults = Some(Box::new(rule));
    }
}

impl fmt::Debug for GcsServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GcsServer").field("address", &self.address).finish_non_exhaustive()
    }
}

fn serve(mut stream: &TcpStream, bucket: &Mutex<Bucket>) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    while let Some(mut request) = Request::read_head(&mut reader) {
        let line = format!("{} {}", request.method, request.path);
        let fault = bucket.lock().faults.as_mut().and_then(|rule| rule(&line));
        request.read_body(&mut reader, fault)?;
        let is_head = request.method == "HEAD";
        let is_last = request.headers.get("connection").is_some_and(|value| value == "close");
        let Response { status, mut headers, body } = match fault {
            Some(GcsFault::Refuse(status, code)) => error(status, code, ""),
            Some(GcsFault::Close) => break,
            Some(GcsFault::Hang) => return reader.read_to_end(&mut Vec::new()).map(drop),
            Some(GcsFault::Slow(_)) | None => bucket.lock().answer(request),
        };
        headers += if is_last { "connection: close\r\n" } else { "" };
        let head = format!("HTTP/1.1 {status} \r\ncontent-length: {}\r\n{headers}\r\n", body.len());
        let body: &[u8] = if is_head { &[] } else { &body };
        stream.write_all(&[head.as_bytes(), body].concat())?;
        if is_last {
            break;
        }
    }
    Ok(())
}

impl Request {
    /// `None` when the client has closed the connection.
    fn read_head(reader: &mut BufReader<&TcpStream>) -> Option<Self> {
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let lines: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let mut words = lines.first().map_or("", String::as_str).split(' ');
        let method = words.next()?;
        let target = words.next()?;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let headers = lines.iter().filter_map(|line| line.split_once(": "));
        let headers: BTreeMap<String, String> =
            headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
        let length = headers.get("content-length").and_then(|length| length.parse().ok());
        let body = vec![0; length.unwrap_or(0)];
        let query = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        Some(Self { method: method.to_owned(), path: decoded(path), query, headers, body })
    }

    fn read_body(&mut self, reader: &mut impl Read, fault: Option<GcsFault>) -> io::Result<()> {
        let Some(GcsFault::Slow(bytes_per_second)) = fault else {
            return reader.read_exact(&mut self.body);
        };
        for piece in self.body.chunks_mut(bytes_per_second / 10) {
            reader.read_exact(piece)?;
            pause(Duration::from_millis(100));
        }
        Ok(())
    }

    fn parameter(&self, name: &str) -> &str {
        self.query.get(name).map_or("", String::as_str)
    }

    /// The ID of the key that has signed its token.
    fn key_id(&self) -> Option<String> {
        const DIGITS: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
        let token = self.headers.get("authorization")?.strip_prefix("Bearer ")?;
        let digits = token.chars().map_while(|digit| DIGITS.find(digit));
        let bits: String =
            digits.flat_map(|digit| format!("{digit:06b}").into_bytes()).map(char::from).collect();
        let bytes = (0..bits.len() / 8).map(|at| u8::from_str_radix(&bits[8 * at..][..8], 2).ok());
        let bytes: Vec<u8> = bytes.collect::<Option<_>>()?;
        let header: serde_json::Value = serde_json::from_slice(&bytes).ok()?;
        header["kid"].as_str().map(str::to_owned)
    }
}

impl Bucket {
    fn answer(&mut self, request: Request) -> Response {
        // The Security Token Service issues the subject's own token.
        if request.path == "/token" {
            let mut form = form_urlencoded::parse(&request.body);
            let subject = form.find(|(name, _)| name == "subject_token").unwrap_or_default().1;
            return xml(200, serde_json::json!({"access_token": subject}).to_string());
        }
        let Some(key) = request.key_id() else { return error(401, "AuthenticationRequired", "") };
        if self.denied.contains(&key) {
            return error(403, "AccessDenied", &format!("{key} does not have storage.objects.get"));
        }
        let path = request.path[1..].to_owned();
        let (bucket, name) = path.split_once('/').unwrap_or((&path, ""));
        if bucket != BUCKET {
            return error(404, "NoSuchBucket", "");
        }
        let has_body = matches!(request.method.as_str(), "PUT" | "POST");
        if has_body && !request.headers.contains_key("content-length") {
            return error(411, "MissingContentLength", "");
        }
        if request.query.contains_key("uploads") || request.query.contains_key("uploadId") {
            return self.upload(name, request);
        }
        // An object that does not exist has the generation 0.
        let generation = self.objects.get(name).map_or(0, |object| object.generation);
        let wanted = request.headers.get("x-goog-if-generation-match");
        if wanted.is_some_and(|wanted| wanted.parse::<u64>() != Ok(generation)) {
            return error(412, "PreconditionFailed", "");
        }
        match (request.method.as_str(), request.headers.get("x-goog-copy-source")) {
            ("GET", _) if name.is_empty() => self.list(&request),
            ("PUT", None) => self.store(name, request.body),
            ("PUT", Some(source)) => match self.objects.get(&decoded(source)[BUCKET.len() + 1..]) {
                Some(object) => self.store(name, object.bytes.clone()),
                None => error(404, "NoSuchKey", ""),
            },
            _ if generation == 0 => error(404, "NoSuchKey", ""),
            ("GET" | "HEAD", _) => self.objects[name].read(request.headers.get("range")),
            ("DELETE", _) => {
                self.objects.remove(name);
                xml(204, String::new())
            }
            _ => error(405, "MethodNotAllowed", ""),
        }
    }

    fn store(&mut self, name: &str, bytes: Vec<u8>) -> Response {
        self.generation += 1;
        let (generation, modified_seconds) = (self.generation, now_ms() / 1_000);
        let object = Object { bytes, generation, modified_seconds };
        let headers = object.headers();
        self.objects.insert(name.to_owned(), object);
        Response { status: 200, headers, body: Vec::new() }
    }

    fn upload(&mut self, name: &str, request: Request) -> Response {
        if request.query.contains_key("uploads") {
            self.generation += 1;
            self.uploads.insert(self.generation.to_string(), BTreeMap::new());
            let id = element("UploadId", &self.generation.to_string());
            return xml(200, element("InitiateMultipartUploadResult", &id));
        }
        let id = request.parameter("uploadId").to_owned();
        let Some(mut parts) = self.uploads.remove(&id) else {
            return error(404, "NoSuchUpload", "");
        };
        match (request.method.as_str(), request.parameter("partNumber").parse::<u32>()) {
            ("PUT", Ok(number)) => {
                parts.insert(number, request.body);
                self.uploads.insert(id, parts);
                Response { headers: format!("etag: \"{number}\"\r\n"), ..xml(200, String::new()) }
            }
            ("DELETE", _) => xml(204, String::new()),
            _ if parts.values().rev().skip(1).any(|part| part.len() < PART_BYTES_MIN) => {
                error(400, "EntityTooSmall", "")
            }
            _ => {
                let stored = self.store(name, parts.into_values().collect::<Vec<_>>().concat());
                let tag = element("ETag", &format!("\"{}\"", self.generation));
                Response { body: element("CompleteMultipartUploadResult", &tag).into(), ..stored }
            }
        }
    }

    fn list(&self, request: &Request) -> Response {
        let (prefix, delimiter) = (request.parameter("prefix"), request.parameter("delimiter"));
        let is_listed =
            |name: &str| name.starts_with(prefix) && name > request.parameter("start-after");
        let mut entries = BTreeMap::new();
        for (name, object) in self.objects.iter().filter(|(name, _)| is_listed(name)) {
            match name[prefix.len()..].find(delimiter).filter(|_| !delimiter.is_empty()) {
                Some(at) => entries.insert(&name[..=prefix.len() + at], None),
                None => entries.insert(name.as_str(), Some(object)),
            };
        }
        let token = request.parameter("continuation-token");
        let rest: Vec<_> = entries.into_iter().filter(|(name, _)| *name > token).collect();
        let (mut objects, mut folders) = (String::new(), String::new());
        for (name, object) in rest.iter().take(PAGE_ENTRIES) {
            match object {
                Some(object) => objects += &object.entry(name),
                None => folders += &element("CommonPrefixes", &element("Prefix", &escaped(name))),
            }
        }
        let mut page = element("IsTruncated", &(rest.len() > PAGE_ENTRIES).to_string());
        if rest.len() > PAGE_ENTRIES {
            page += &element("NextContinuationToken", &escaped(rest[PAGE_ENTRIES - 1].0));
        }
        xml(200, element("ListBucketResult", &format!("{page}{objects}{folders}")))
    }
}

impl Object {
    fn read(&self, range: Option<&String>) -> Response {
        let (size, headers) = (self.bytes.len(), self.headers());
        let Some((first, last)) = range.and_then(|it| it.strip_prefix("bytes=")?.split_once('-'))
        else {
            return Response { status: 200, headers, body: self.bytes.clone() };
        };
        let (start, end) = match (first.parse::<usize>(), last.parse::<usize>()) {
            (Ok(first), last) => (first, last.map_or(size, |last| size.min(last + 1))),
            (Err(_), suffix) => (size.saturating_sub(suffix.unwrap_or(0)), size),
        };
        if start >= end {
            return error(416, "InvalidRange", "");
        }
        let headers = format!("{headers}content-range: bytes {start}-{}/{size}\r\n", end - 1);
        Response { status: 206, headers, body: self.bytes[start..end].to_vec() }
    }

    fn headers(&self) -> String {
        const MONTHS: &str = "JanFebMarAprMayJunJulAugSepOctNovDec";
        let ((date, time), generation) = (self.modified(), self.generation);
        let month: usize = date[5..7].parse().expect("it is a date");
        let modified = [&date[8..], &MONTHS[3 * month - 3..][..3], &date[..4], &time].join(" ");
        format!(
            "etag: \"{generation}\"\r\nx-goog-generation: {generation}\r\nlast-modified: {modified} GMT\r\n"
        )
    }

    fn entry(&self, name: &str) -> String {
        let (date, time) = self.modified();
        let fields = [
            element("Key", &escaped(name)),
            element("Generation", &self.generation.to_string()),
            element("LastModified", &format!("{date}T{time}.000Z")),
            element("ETag", &format!("\"{}\"", self.generation)),
            element("Size", &self.bytes.len().to_string()),
        ];
        element("Contents", &fields.concat())
    }

    /// As `2026-11-22` and `08:05:00`.
    fn modified(&self) -> (String, String) {
        let seconds = self.modified_seconds % 86_400;
        let time = format!("{:02}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60);
        (Day(self.modified_seconds / 86_400).to_string(), time)
    }
}

/// A path in which everything but letters, digits and slashes is percent-encoded.
fn decoded(path: &str) -> String {
    form_urlencoded::parse(path.as_bytes()).map(|(text, _)| text).collect()
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

fn element(name: &str, content: &str) -> String {
    format!("<{name}>{content}</{name}>")
}

fn xml(status: u16, body: String) -> Response {
    Response { status, headers: String::new(), body: body.into() }
}

/// Google's `Message` is the same for each code; the cause is in `Details`.
fn error(status: u16, code: &str, details: &str) -> Response {
    let fields =
        [element("Code", code), element("Message", "Failed."), element("Details", details)];
    xml(status, element("Error", &fields.concat()))
}
