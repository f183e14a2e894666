//! Asks the machine's name servers for records.
//!
//! A resolver library would not do: it takes a failure of some servers for *no such name*, and that would remove targets.
//! Here a name has no records only if every name that it may stand for is known not to exist.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use chassis::blocking;
use chassis::open_files::OpenFileLimit;
use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, Record, RecordType};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

/// The longest answer that fits into one packet on most networks, in fragments at worst.
const UDP_BYTES_MAX: u16 = 4_096;

/// The longest name with all its dots.
const NAME_BYTES_MAX: usize = 255;

/// Looks names up as the machine's own resolver does: with the servers, search list and options of a file.
#[derive(Debug)]
pub(super) struct Resolver {
    /// Read anew each time: it changes when a machine changes its network.
    pub(super) settings: PathBuf,
    pub(super) port: u16,
}

/// What `resolv.conf` says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ResolvConf {
    pub(super) servers: Vec<IpAddr>,
    pub(super) search: Vec<String>,
    /// A name with that many dots is tried first as it is, and last otherwise.
    pub(super) ndots: usize,
    /// Until another server is asked.
    pub(super) timeout: Duration,
    /// How often all servers are asked.
    pub(super) attempts: u32,
}

impl Resolver {
    /// All records of the answer. There are none if the name does not exist.
    pub(super) async fn look_up(
        &self,
        name: &str,
        record_type: RecordType,
    ) -> Result<Vec<Record>, String> {
        let path = self.settings.clone();
        let text = blocking::run(move || fs::read_to_string(path)).await;
        let text = text.map_err(|error| error.to_string())?;
        let text =
            text.map_err(|error| format!("cannot read {}: {error}", self.settings.display()))?;
        let settings = ResolvConf::parse(&text);
        if settings.servers.is_empty() {
            return Err(format!("{} lists no name server", self.settings.display()));
        }
        let mut failure = None;
        for full_name in settings.names(name) {
            match self.ask_any(&settings, &full_name, record_type).await {
                Ok(answer) if answer.metadata.response_code == ResponseCode::NoError => {
                    return Ok(answer.answers);
                }
                // This name does not exist. Another one may.
                Ok(_) => {}
                Err(reason) => failure = Some(reason),
            }
        }
        failure.map_or(Ok(Vec::new()), |reason| Err(format!("cannot resolve {name:?}: {reason}")))
    }

    /// The first answer that says whether the name exists.
    async fn ask_any(
        &self,
        settings: &ResolvConf,
        name: &str,
        record_type: RecordType,
    ) -> Result<Message, String> {
        let name = Name::from_ascii(name).map_err(|error| format!("{name:?}: {error}"))?;
        let mut question = Message::new(0, MessageType::Query, OpCode::Query);
        question.metadata.recursion_desired = true;
        question.add_query(Query::query(name, record_type));
        let mut failure = String::new();
        for _ in 0..settings.attempts {
            for server in &settings.servers {
                let server = SocketAddr::new(*server, self.port);
                let asking = ask(server, &question);
                let answer = match tokio::time::timeout(settings.timeout, asking).await {
                    Ok(answer) => answer,
                    Err(_) => Err(format!("no response within {:?}", settings.timeout)),
                };
                match answer {
                    Ok(answer) => match answer.metadata.response_code {
                        ResponseCode::NoError | ResponseCode::NXDomain => return Ok(answer),
                        code => failure = format!("{server}: {code}"),
                    },
                    Err(reason) => failure = format!("{server}: {reason}"),
                }
            }
        }
        Err(failure)
    }
}

impl Default for Resolver {
    fn default() -> Self {
        Self { settings: PathBuf::from("/etc/resolv.conf"), port: 53 }
    }
}

/// Asks one server by UDP, and by TCP if the answer does not fit into a packet.
async fn ask(server: SocketAddr, question: &Message) -> Result<Message, String> {
    let text = |error: std::io::Error| error.to_string();
    let mut question = question.clone();
    question.metadata.id = Message::query().metadata.id;
    let mut edns = Edns::new();
    edns.set_max_payload(UDP_BYTES_MAX);
    question.set_edns(edns);

    let any: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).await.map_err(text)?;
    OpenFileLimit::current().check_outgoing(&socket).map_err(text)?;
    socket.connect(server).await.map_err(text)?;
    socket.send(&encoded(&question)?).await.map_err(text)?;
    let mut packet = vec![0; usize::from(UDP_BYTES_MAX)];
    loop {
        let length = socket.recv(&mut packet).await.map_err(text)?;
        match answer_to(&question, &packet[..length]) {
            Some(Ok(answer)) if answer.metadata.truncation => break,
            // A cut may lie anywhere, so that the rest cannot be read.
            Some(Err(_)) if is_truncated(&packet[..length]) => break,
            Some(answer) => return answer,
            // A late answer to somebody else.
            None => {}
        }
    }

    // Its descriptor, which was checked, is free for the next socket.
    drop(socket);
    question.edns = None;
    let bytes = encoded(&question)?;
    let mut stream = TcpStream::connect(server).await.map_err(text)?;
    let length = u16::try_from(bytes.len()).map_err(|error| error.to_string())?;
    stream.write_all(&[&length.to_be_bytes()[..], &bytes].concat()).await.map_err(text)?;
    let length = stream.read_u16().await.map_err(text)?;
    let mut bytes = vec![0; usize::from(length)];
    stream.read_exact(&mut bytes).await.map_err(text)?;
    answer_to(&question, &bytes)
        .unwrap_or_else(|| Err("response does not match the query".to_owned()))
}

fn encoded(question: &Message) -> Result<Vec<u8>, String> {
    question.to_vec().map_err(|error| error.to_string())
}

/// Reads an answer; `None` if it is one to another question.
fn answer_to(question: &Message, bytes: &[u8]) -> Option<Result<Message, String>> {
    let is_ours = bytes.starts_with(&question.metadata.id.to_be_bytes());
    is_ours.then(|| Message::from_vec(bytes).map_err(|error| error.to_string()))
}

/// Whether the header says that something is missing.
fn is_truncated(bytes: &[u8]) -> bool {
    bytes.get(2).is_some_and(|flags| flags & 0b10 != 0)
}

impl ResolvConf {
    pub(super) fn parse(text: &str) -> Self {
        let mut settings = Self::default();
        for line in text.lines() {
            let mut words = line.split_whitespace();
            match words.next() {
                Some("nameserver") => {
                    settings.servers.extend(words.next().and_then(|ip| ip.parse::<IpAddr>().ok()));
                }
                // The last one of these counts.
                Some("search" | "domain") => settings.search = words.map(str::to_owned).collect(),
                Some("options") => words.for_each(|option| settings.set(option)),
                _ => {}
            }
        }
        settings
    }

    /// The limits are those of the system's own resolver.
    fn set(&mut self, option: &str) {
        let Some((name, value)) = option.split_once(':') else { return };
        let Ok(value) = value.parse::<u32>() else { return };
        match name {
            "ndots" => self.ndots = value.min(15) as usize,
            "timeout" => self.timeout = Duration::from_secs(value.clamp(1, 30).into()),
            "attempts" => self.attempts = value.clamp(1, 5),
            _ => {}
        }
    }

    /// The full names that a name may stand for, in the order in which they are tried.
    pub(super) fn names(&self, name: &str) -> Vec<String> {
        if name.ends_with('.') {
            return vec![name.to_owned()];
        }
        let whole = format!("{name}.");
        let has_dots = name.matches('.').count() >= self.ndots;
        let longer = self.search.iter().map(|domain| match domain.trim_matches('.') {
            "" => whole.clone(),
            domain => format!("{name}.{domain}."),
        });
        let longer = longer.filter(|name| name.len() <= NAME_BYTES_MAX);
        let whole = std::iter::once(whole.clone());
        if has_dots { whole.chain(longer).collect() } else { longer.chain(whole).collect() }
    }
}

impl Default for ResolvConf {
    fn default() -> Self {
        Self {
            servers: Vec::new(),
            search: Vec::new(),
            ndots: 1,
            timeout: Duration::from_secs(5),
            attempts: 2,
        }
    }
}
