//! What no node would send: foreign, stale, too large, damaged, out of order, or nonsense.
//!
//! Messages go out as bytes, so that they can also be none. Calls of the wrong roles are in `access`, a
//! checkpoint that does not come is in `raft`.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use chassis::grpc::Dialer;
use chassis::{Context, Readiness};
use consensus::repair::state_ids;
use consensus::storage::seal;
use futures::stream;
use head::testing::digest;
use prost::Message;
use proto::ingester as pb;
use proto::meta::{ExecuteRequest, JoinRequest, OverviewRequest, ReportRequest};
use proto::raft::answer::Answer;
use proto::raft::call::Question;
use proto::raft::snapshot_piece::Piece;
use proto::raft::{
    Answers, AppendRequest, Call, Calls, Entry, KeptRequest, SnapshotHead, SnapshotPiece,
    SnapshotRows, Vote, VoteRequest, Way,
};
use tempfile::TempDir;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::config::{ClusterConfig, Config};
use crate::meta::table::Table;
use crate::role::Ingester;

const SOON: Duration = Duration::from_secs(30);

const CONTROL: &str = "/varve.raft.v1.Raft/Control";
const APPEND: &str = "/varve.raft.v1.Raft/Append";
const KEPT: &str = "/varve.raft.v1.Raft/Kept";
const INSTALL: &str = "/varve.raft.v1.Raft/Install";
const JOIN: &str = "/varve.meta.v1.Meta/Join";
const EXECUTE: &str = "/varve.meta.v1.Meta/Execute";
const WRITE: &str = "/varve.ingester.v1.Ingester/Append";

/// The replica of partition 0, and that of partition 1.
const OWN: u64 = 2;
const OTHER: u64 = 3;
/// One that the table has not given out yet, as far as this node knows.
const NEWER: u64 = 99;

/// Of a checkpoint before the first entry: its version, no entry, no members and no entry that named them.
const NOTHING_APPLIED: [u8; 7] = [1, 0, 0, 0, 0, 0, 0];

const FOREIGN: &str = "this node belongs to another cluster";
const FOREIGN_CALL: &str =
    "the request is for a different cluster than this node's; check the caller's peers";

/// A cluster of one node, which others could join.
struct Node {
    context: Context,
    ingester: Arc<Ingester>,
    address: String,
    channel: Channel,
    _folder: TempDir,
}

/// A call that is not taken.
struct Wrong {
    method: &'static str,
    messages: Vec<Vec<u8>>,
    code: Code,
    text: String,
    /// The metric's label.
    reason: &'static str,
    /// What its messages are compressed with, by its head.
    encoding: Option<&'static str>,
}

/// How a node refuses a call.
#[derive(Debug, Clone, Copy)]
struct Refusal<'a> {
    code: Code,
    text: &'a str,
    /// The metric's label.
    reason: &'static str,
}

/// Takes bytes for messages.
#[derive(Debug, Clone, Copy)]
struct Raw;

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = Vec<u8>;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        into.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining()).into()))
    }
}

impl Wrong {
    fn new(method: &'static str, message: &impl Message, refusal: Refusal<'_>) -> Self {
        let messages = vec![message.encode_to_vec()];
        let Refusal { code, text, reason } = refusal;
        Self { method, messages, code, text: text.to_owned(), reason, encoding: None }
    }

    /// What the node says to it: the status with which the call ends, or what it refuses among its answers.
    async fn call(self, channel: &Channel) -> Status {
        let mut grpc = Grpc::new(channel.clone());
        grpc.ready().await.unwrap();
        let path = PathAndQuery::from_static(self.method);
        let mut request = Request::new(stream::iter(self.messages));
        if let Some(encoding) = self.encoding {
            request.metadata_mut().insert("grpc-encoding", encoding.parse().unwrap());
        }
        let mut answers = match grpc.streaming(request, path, Raw).await {
            Ok(answers) => answers.into_inner(),
            Err(status) => return status,
        };
        match answers.message().await {
            Ok(Some(answer)) if self.method == CONTROL => {
                let answer = Answers::decode(&*answer).unwrap().answers.remove(0).answer;
                let Some(Answer::Refusal(text)) = answer else { panic!("it is taken") };
                Status::new(Code::Ok, text)
            }
            Ok(answer) => panic!("{}: {answer:?}", self.method),
            Err(status) => status,
        }
    }
}

/// What calls could change: the table, how far each log is with a digest of what it made, and the checkpoints on disk.
type Holdings = (Table, Vec<(Option<u64>, u64)>, Vec<u64>);

impl Node {
    async fn start() -> Self {
        let (context, folder) = (Context::system(), tempfile::tempdir().unwrap());
        let cluster = ClusterConfig {
            listen_address: Some("127.0.0.1:0".parse().unwrap()),
            // It has nothing to tell the cluster but its address.
            replication_factor: 1,
            insecure_internal: true,
            ..ClusterConfig::default()
        };
        // Longer than the test: no partition writes a checkpoint meanwhile.
        let checkpoint_interval_ms = 600_000;
        let config = Config { partitions: 4, checkpoint_interval_ms, cluster, ..Config::default() };
        let ingester = Ingester::start(config, &context, folder.path(), Readiness::new()).await;
        let ingester = ingester.unwrap();
        let topology = ingester.topology();
        let known = async {
            loop {
                if let Some(place) = topology.current().nodes.get(&1) {
                    return place.address.clone();
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        let address = tokio::time::timeout(SOON, known).await.unwrap();
        let channel = Dialer::new(context.tasks.clone(), None).channel(&address).unwrap();
        Self { context, ingester, address, channel, _folder: folder }
    }

    /// How many messages were refused for one reason, as `/metrics` shows it.
    fn refused(&self, reason: &str) -> u64 {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &self.context.metrics.lock()).unwrap();
        let start = format!("varve_ingester_refused_messages_total{{reason=\"{reason}\"}} ");
        let count = text.lines().find_map(|line| line.strip_prefix(&start));
        count.expect("each reason is there from the start").parse().unwrap()
    }

    fn holdings(&self) -> Holdings {
        let partitions = self.ingester.partitions();
        let groups = partitions.iter().map(|local| &local.group);
        let groups = groups.map(|group| (group.applied_index(), digest(group.machine())));
        let table = self.ingester.meta().group.machine().table();
        (table, groups.collect(), state_ids(self.ingester.state()).unwrap())
    }

    fn cluster(&self) -> Bytes {
        Bytes::copy_from_slice(&self.ingester.topology().current().cluster)
    }

    fn way(&self, from: u64, to: u64) -> Way {
        Way { cluster: self.cluster(), partition: 0, from, to }
    }

    /// To replicas.
    fn wrong_messages(&self) -> Vec<Wrong> {
        let way = self.way(NEWER, OWN);
        let entries = |index| AppendRequest {
            way: Some(way.clone()),
            vote: Some(Vote::default()),
            entries: vec![Entry { index, header: Bytes::from_static(b"cut"), ..Entry::default() }],
            ..AppendRequest::default()
        };
        let cut = "the message is malformed: entry 0 cannot be read: it is truncated";
        let gap = "the message is malformed: received entry 7, expected 0";
        let mut all = vec![
            Wrong::new(APPEND, &entries(0), malformed(cut)),
            Wrong::new(APPEND, &entries(7), malformed(gap)),
            Wrong::new(KEPT, &KeptRequest::default(), foreign(FOREIGN)),
        ];
        let not_here = Refusal {
            code: Code::Unavailable,
            text: "partition 0 (replica 3) is not running on this node",
            reason: "not_here",
        };
        let stranger = Refusal {
            code: Code::InvalidArgument,
            text: "partition 0 (replica 3) is not, or is no longer, a replica of this cluster",
            reason: "stranger",
        };
        for (way, refusal) in [
            (Way { cluster: vec![6; 16].into(), ..way.clone() }, foreign(FOREIGN)),
            (self.way(NEWER, OTHER), not_here),
            (self.way(OTHER, OWN), stranger),
            (way, malformed("the message is malformed: it has no vote")),
        ] {
            let question = Some(Question::Vote(VoteRequest::default()));
            let calls = vec![Call { way: Some(way.clone()), number: 1, question }];
            // One stream carries the calls of all groups, and goes on.
            let in_answer = Refusal { code: Code::Ok, ..refusal };
            all.push(Wrong::new(CONTROL, &Calls { calls, heartbeat: None }, in_answer));
            let request = AppendRequest { way: Some(way), ..AppendRequest::default() };
            all.push(Wrong::new(APPEND, &request, refusal));
        }
        all
    }

    /// To a replica that waits for a checkpoint.
    fn wrong_checkpoints(&self) -> Vec<Wrong> {
        const LACKS_END: &str = "the message is malformed: it has no end";
        let applied = seal(b"applied", NOTHING_APPLIED.to_vec()).into();
        let (way, vote) = (Some(self.way(NEWER, OWN)), Some(Vote::default()));
        let head = Piece::Head(SnapshotHead { way, vote, applied, resumes: None });
        let rows = Bytes::from_static(b"rows");
        let rows = |checksum, before| {
            let (column, rows) = ("meta".to_owned(), rows.clone());
            Piece::Rows(SnapshotRows { column, rows, checksum, before })
        };
        let right = crc32c::crc32c(b"rows");
        let calls = [
            (vec![rows(right, 0)], "the message is malformed: it has no head"),
            (vec![head.clone()], LACKS_END),
            (vec![head.clone(), head.clone()], LACKS_END),
            (vec![head.clone(), rows(0, 0)], "a piece is damaged: its checksum does not match"),
            (vec![head.clone(), rows(right, 5)], "a piece is damaged: rows before it are missing"),
            (vec![head.clone(), rows(right, 0)], "a piece is damaged: a row is truncated"),
            (vec![head, Piece::RowsTotal(3)], "received 0 of 3 rows"),
        ];
        let wrong = |(pieces, text): (Vec<Piece>, &str)| {
            let is_malformed = text.starts_with("the message is malformed");
            let message = |piece| SnapshotPiece { piece: Some(piece) }.encode_to_vec();
            Wrong {
                method: INSTALL,
                messages: pieces.into_iter().map(message).collect(),
                code: if is_malformed { Code::InvalidArgument } else { Code::Unavailable },
                text: text.to_owned(),
                reason: "malformed",
                encoding: None,
            }
        };
        calls.into_iter().map(wrong).collect()
    }

    /// To the cluster.
    fn wrong_requests(&self) -> Vec<Wrong> {
        let foreign = foreign(FOREIGN);
        let unknown =
            ExecuteRequest { cluster: self.cluster(), command: vec![1, 99].into(), node: 0 };
        let mut all = vec![
            Wrong::new("/varve.meta.v1.Meta/Report", &ReportRequest::default(), foreign),
            Wrong::new("/varve.meta.v1.Meta/Overview", &OverviewRequest::default(), foreign),
            Wrong::new(EXECUTE, &ExecuteRequest::default(), foreign),
            Wrong::new(
                EXECUTE,
                &unknown,
                malformed("the command cannot be read: its kind 99 is unknown"),
            ),
            Wrong::new(JOIN, &JoinRequest::default(), malformed("the ident is not 16 bytes")),
        ];
        for (address, text) in [
            (
                // As after a copy of this node's flags: whoever joins at its address would take its place.
                &*self.address,
                format!(
                    "another node responds at {}; give this one a unique address with --cluster.advertise-address",
                    self.address
                ),
            ),
            (
                "127.0.0.1:1",
                "no response from 127.0.0.1:1, the address that this node advertises to other nodes; check its \
                 --cluster.advertise-address"
                    .to_owned(),
            ),
            (
                "nowhere",
                "\"nowhere\" is not an address like node-2:9095; check the --cluster.advertise-address of this node"
                    .to_owned(),
            ),
        ] {
            let (ident, address) = (vec![7; 16].into(), address.to_owned());
            let request = JoinRequest { ident, address, ..JoinRequest::default() };
            let code = Code::FailedPrecondition;
            let refusal = Refusal { code, text: &text, reason: "not_taken_in" };
            all.push(Wrong::new(JOIN, &request, refusal));
        }
        all
    }

    /// As gateways and queriers make them.
    fn wrong_calls(&self) -> Vec<Wrong> {
        let foreign = foreign(FOREIGN_CALL);
        let stale_routes = |text| Refusal { code: Code::Unavailable, text, reason: "stale_routes" };
        let route_epoch = self.ingester.routes().current().regions.epoch();
        let stale = format!(
            "the request used routing epoch {}, this node has {route_epoch}; please retry",
            route_epoch - 1
        );
        let frame = pb::AppendRequest {
            cluster: self.cluster(),
            route_epoch,
            partition: 0,
            generation: 1,
            frame: Bytes::from_static(b"nonsense"),
            newest_ms: None,
            covered_ms: None,
            uses_reserve: false,
            round_ms: 0,
        };
        let elsewhere = pb::AppendRequest { partition: 77, ..frame.clone() };
        let late = pb::AppendRequest { route_epoch: route_epoch - 1, ..frame.clone() };
        let locate = pb::LocateRequest { cluster: vec![6; 16].into(), partitions: vec![] };
        vec![
            Wrong::new(WRITE, &pb::AppendRequest::default(), foreign),
            Wrong::new("/varve.ingester.v1.Ingester/Run", &pb::RunRequest::default(), foreign),
            Wrong::new("/varve.ingester.v1.Ingester/Ask", &pb::AskRequest::default(), foreign),
            Wrong::new("/varve.ingester.v1.Ingester/Locate", &locate, foreign),
            Wrong::new("/varve.ingester.v1.Ingester/Watch", &locate, foreign),
            Wrong::new(WRITE, &late, stale_routes(&stale)),
            Wrong::new(
                WRITE,
                &elsewhere,
                stale_routes("partition 77 is not on this node; retry with fresh routes"),
            ),
            Wrong::new(
                WRITE,
                &frame,
                malformed("frame of 8 bytes is malformed: header is truncated"),
            ),
        ]
    }

    async fn stop(self) {
        let Self { context, ingester, channel, .. } = self;
        drop(channel);
        ingester.drain().await.unwrap();
        drop(ingester);
        context.tasks.drain(SOON).await.unwrap();
    }
}

/// What a node answers whose cluster is another one.
const fn foreign(text: &str) -> Refusal<'_> {
    Refusal { code: Code::InvalidArgument, text, reason: "other_cluster" }
}

const fn malformed(text: &str) -> Refusal<'_> {
    Refusal { code: Code::InvalidArgument, text, reason: "malformed" }
}

/// What is no message of ours, whatever it is sent to.
fn unreadable() -> Vec<Wrong> {
    let wrong = |method, message: Option<Vec<u8>>, code, text| Wrong {
        method,
        messages: message.into_iter().collect(),
        code,
        text,
        reason: "unreadable",
        encoding: None,
    };
    let nonsense = "failed to decode Protobuf message: invalid tag value: 0";
    let nonsense = |method| wrong(method, Some(vec![0; 9]), Code::Internal, nonsense.to_owned());
    let mut all: Vec<Wrong> = [CONTROL, APPEND, KEPT, INSTALL, JOIN, WRITE].map(nonsense).into();
    // A few bytes could become gigabytes.
    all.extend([CONTROL, APPEND, KEPT, INSTALL, JOIN, WRITE].map(|method| {
        let text = "Content is compressed with `gzip` which isn't supported".to_owned();
        let compressed = wrong(method, Some(vec![]), Code::Unimplemented, text);
        Wrong { encoding: Some("gzip"), ..compressed }
    }));
    for (method, limit) in [(APPEND, 34 << 20), (JOIN, 64 << 10), (WRITE, 32 << 20)] {
        let text = format!(
            "Error, decoded message length too large: found {} bytes, the limit is: {limit} bytes",
            limit + 1
        );
        all.push(wrong(method, Some(vec![0; limit + 1]), Code::OutOfRange, text));
    }
    all.push(wrong(JOIN, None, Code::Internal, "Missing request message.".to_owned()));
    for method in ["/", "/nothing", "/varve.raft.v1.Raft/Nothing", "/varve.raft.v2.Raft/Append"] {
        let text = "no such method on this node".to_owned();
        let unknown = wrong(method, Some(vec![]), Code::Unimplemented, text);
        all.push(Wrong { reason: "unknown_method", ..unknown });
    }
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn what_no_node_would_send_is_refused_and_counted_and_changes_nothing() {
    let node = Node::start().await;
    let before = node.holdings();
    let all = [
        node.wrong_messages(),
        node.wrong_checkpoints(),
        node.wrong_requests(),
        node.wrong_calls(),
        unreadable(),
    ];
    for wrong in all.into_iter().flatten() {
        let (method, reason, count) = (wrong.method, wrong.reason, node.refused(wrong.reason));
        let (code, text) = (wrong.code, wrong.text.clone());
        let said = wrong.call(&node.channel).await;
        assert_eq!((said.code(), said.message()), (code, &*text), "{method}");
        assert_eq!(node.refused(reason), count + 1, "{method}: {text}");
        assert!(node.holdings() == before, "{method}: {text}: it has changed something");
    }
    node.stop().await;
}
