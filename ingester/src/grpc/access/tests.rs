//! The table, row by row, over real sockets and with real certificates.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::routing::post;
use chassis::Context;
use chassis::grpc::authority::{Authority, Signed};
use chassis::grpc::certificates::{AUTHORITY_FILE, CERTIFICATE_FILE, KEY_FILE};
use chassis::grpc::{Certificates, Dialer, GrpcServer, MutualTls};
use futures::stream;
use proto::archive::archive_client::ArchiveClient;
use proto::ha_pairs::ha_pairs_client::HaPairsClient;
use proto::ingester::ingester_client::IngesterClient;
use proto::ingester::querier_client::QuerierClient;
use proto::meta::meta_client::MetaClient;
use proto::raft::raft_client::RaftClient;
use proto::records::records_client::RecordsClient;
use proto::scrapers::scrapers_client::ScrapersClient;
use tonic::Code;
use tonic::transport::Channel;

use super::*;

const SOON: Duration = Duration::from_secs(20);
const ROLES: [&str; 6] = ["gateway", "ingester", "querier", "ruler", "compactor", "all"];

/// A server whose services only count what reaches them.
struct Guarded {
    context: Context,
    server: GrpcServer,
    metrics: MessageMetrics,
    reached: Arc<AtomicU64>,
}

fn certificates(authority: &Authority, role: &str) -> Certificates {
    let folder = tempfile::tempdir().unwrap();
    let Signed { certificate, key } = authority.sign(&[role], true).unwrap();
    let files = [
        (AUTHORITY_FILE, authority.certificate()),
        (CERTIFICATE_FILE, &*certificate),
        (KEY_FILE, &*key),
    ];
    for (name, text) in files {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    Certificates::load(folder.path()).unwrap()
}

impl Guarded {
    async fn start(certificates: Option<&Certificates>) -> Self {
        let context = Context::system();
        let address = "127.0.0.1:0".parse().unwrap();
        let (metrics, reached) = (MessageMetrics::default(), Arc::new(AtomicU64::new(0)));
        let tls = certificates.map(|certificates| MutualTls {
            certificates: certificates.clone(),
            refused: metrics.unproven(),
        });
        let server = GrpcServer::bind(address, tls, &context).await.unwrap();
        let count = Arc::clone(&reached);
        let service = post(move || {
            count.fetch_add(1, Ordering::Relaxed);
            std::future::ready(Status::aborted("reached").into_http::<Body>())
        });
        server.install(guard(Router::new().route("/{service}/{method}", service), &metrics));
        Self { context, server, metrics, reached }
    }

    fn channel(&self, certificates: Option<Certificates>) -> Channel {
        let dialer = Dialer::new(self.context.tasks.clone(), certificates);
        dialer.channel(&self.server.local_address().to_string()).unwrap()
    }

    async fn stop(self) {
        self.server.drain(SOON).await;
        self.context.tasks.drain(SOON).await.unwrap();
    }
}

/// What the server says to a call of `method`, by the client that the protocol's definition makes.
async fn call(channel: Channel, method: &str) -> Status {
    let mut raft = RaftClient::new(channel.clone());
    let mut ingester = IngesterClient::new(channel.clone());
    let said = match method.rsplit_once("v1.").unwrap().1 {
        "Raft/Control" => raft.control(stream::empty()).await.err(),
        "Raft/Append" => raft.append(stream::empty()).await.err(),
        "Raft/Replicate" => raft.replicate(stream::empty()).await.err(),
        "Raft/Kept" => raft.kept(proto::raft::KeptRequest::default()).await.err(),
        "Raft/Install" => raft.install(stream::empty()).await.err(),
        other if other.starts_with("Meta/") => return call_meta(channel, other).await,
        "Ingester/Append" => ingester.append(proto::ingester::AppendRequest::default()).await.err(),
        "Ingester/AppendStream" => ingester.append_stream(stream::empty()).await.err(),
        "Ingester/Run" => ingester.run(proto::ingester::RunRequest::default()).await.err(),
        "Ingester/Ask" => ingester.ask(proto::ingester::AskRequest::default()).await.err(),
        "Ingester/Locate" => ingester.locate(proto::ingester::LocateRequest::default()).await.err(),
        "Ingester/Watch" => ingester.watch(proto::ingester::LocateRequest::default()).await.err(),
        other => return call_enlisted(channel, other).await,
    };
    said.expect("nobody answers")
}

async fn call_meta(channel: Channel, method: &str) -> Status {
    let mut meta = MetaClient::new(channel);
    let said = match method {
        "Meta/Hello" => meta.hello(proto::meta::HelloRequest::default()).await.err(),
        "Meta/Join" => meta.join(proto::meta::JoinRequest::default()).await.err(),
        "Meta/Execute" => meta.execute(proto::meta::ExecuteRequest::default()).await.err(),
        "Meta/Report" => meta.report(proto::meta::ReportRequest::default()).await.err(),
        "Meta/Overview" => meta.overview(proto::meta::OverviewRequest::default()).await.err(),
        "Meta/AnnounceMerge" => {
            meta.announce_merge(proto::meta::AnnounceMergeRequest::default()).await.err()
        }
        "Meta/Deletes" => meta.deletes(proto::meta::DeletesRequest::default()).await.err(),
        "Meta/DeleteProgress" => {
            meta.delete_progress(proto::meta::DeleteProgressRequest::default()).await.err()
        }
        other => panic!("{other}"),
    };
    said.expect("nobody answers")
}

/// The same for the archive, for what gateways and rulers enlist with, and for queriers.
async fn call_enlisted(channel: Channel, method: &str) -> Status {
    let mut archive = ArchiveClient::new(channel.clone());
    let mut scrapers = ScrapersClient::new(channel.clone());
    let mut ha_pairs = HaPairsClient::new(channel.clone());
    let mut querier = QuerierClient::new(channel.clone());
    let mut records = RecordsClient::new(channel);
    let said = match method {
        "Archive/Read" => archive.read(proto::archive::ReadRequest::default()).await.err(),
        "Archive/List" => archive.list(proto::archive::ListRequest::default()).await.err(),
        "Archive/Stage" => archive.stage(proto::archive::StageRequest::default()).await.err(),
        "Scrapers/Enlist" => scrapers.enlist(stream::empty()).await.err(),
        "Scrapers/Ask" => scrapers.ask(proto::questions::AskRequest::default()).await.err(),
        "Records/Read" => records.read(proto::records::ReadRequest::default()).await.err(),
        "Records/Write" => records.write(proto::records::WriteRequest::default()).await.err(),
        "Records/Follow" => records.follow(proto::records::FollowRequest::default()).await.err(),
        "Records/Lease" => records.lease(stream::empty()).await.err(),
        "Records/Ask" => records.ask(proto::questions::AskRequest::default()).await.err(),
        "Records/ReadUsage" => {
            records.read_usage(proto::records::ReadRequest::default()).await.err()
        }
        "Records/WriteUsage" => {
            records.write_usage(proto::records::WriteRequest::default()).await.err()
        }
        "HaPairs/Report" => ha_pairs.report(proto::ha_pairs::ReportRequest::default()).await.err(),
        "HaPairs/List" => ha_pairs.list(proto::ha_pairs::ListRequest::default()).await.err(),
        "HaPairs/Compare" => {
            ha_pairs.compare(proto::ha_pairs::CompareRequest::default()).await.err()
        }
        "Querier/RunShard" => {
            querier.run_shard(proto::ingester::RunShardRequest::default()).await.err()
        }
        "Querier/RegisterQuerier" => {
            querier.register_querier(proto::ingester::RegisterQuerierRequest::default()).await.err()
        }
        "Querier/ListQueriers" => {
            querier.list_queriers(proto::ingester::ListQueriersRequest::default()).await.err()
        }
        other => panic!("{other}"),
    };
    said.expect("nobody answers")
}

#[tokio::test]
async fn each_role_may_call_what_it_has_a_use_for_and_nothing_else() {
    let authority = Authority::create("c-1".to_owned()).unwrap();
    let guarded = Guarded::start(Some(&certificates(&authority, "all"))).await;
    let (mut reached, mut denied) = (0, 0);
    for role in ROLES {
        let channel = guarded.channel(Some(certificates(&authority, role)));
        for (method, wanted) in TABLE {
            let said = call(channel.clone(), method).await;
            if role == "all" || wanted.contains(&role) {
                assert_eq!((said.code(), said.message()), (Code::Aborted, "reached"), "{role}");
                reached += 1;
                continue;
            }
            let expected = format!(
                "{method} is for {}, and the caller's certificate is for {role}; create a new one with `varve \
                 cluster certificates`",
                wanted.join(", ")
            );
            assert_eq!((said.code(), said.message()), (Code::PermissionDenied, &*expected));
            let failure = grpc::failure(&said).unwrap();
            assert_eq!(failure.id, "err-varve-role-not-allowed");
            assert!(failure.is_retryable(), "samples are kept until there is a certificate");
            denied += 1;
        }
    }
    assert_eq!(guarded.reached.load(Ordering::Relaxed), reached);
    assert_eq!(
        (guarded.metrics.count("role"), reached + denied),
        (denied, (ROLES.len() * TABLE.len()) as u64)
    );
    guarded.stop().await;
}

#[tokio::test]
async fn an_authority_of_another_cluster_is_not_heard() {
    let [ours, theirs] = ["c-1", "c-1"].map(|name| Authority::create(name.to_owned()).unwrap());
    let guarded = Guarded::start(Some(&certificates(&ours, "all"))).await;
    let channel = guarded.channel(Some(certificates(&theirs, "all")));
    let said = call(channel, TABLE[0].0).await;
    assert_eq!(grpc::failure(&said), None, "the connection says so, and not the node");
    assert_eq!(guarded.reached.load(Ordering::Relaxed), 0);
    guarded.stop().await;
}

#[tokio::test]
async fn without_certificates_everybody_may_call_everything() {
    let guarded = Guarded::start(None).await;
    let channel = guarded.channel(None);
    for (method, _) in TABLE {
        assert_eq!(call(channel.clone(), method).await.message(), "reached");
    }
    guarded.stop().await;
}

#[test]
fn every_method_is_in_the_table() {
    let protos = [
        ("varve.raft.v1.Raft", include_str!("../../../../proto/protos/raft.proto")),
        ("varve.meta.v1.Meta", include_str!("../../../../proto/protos/meta.proto")),
        ("varve.ingester.v1.Ingester", include_str!("../../../../proto/protos/ingester.proto")),
        ("varve.archive.v1.Archive", include_str!("../../../../proto/protos/archive.proto")),
        ("varve.scrapers.v1.Scrapers", include_str!("../../../../proto/protos/scrapers.proto")),
        ("varve.records.v1.Records", include_str!("../../../../proto/protos/records.proto")),
        ("varve.ha_pairs.v1.HaPairs", include_str!("../../../../proto/protos/ha_pairs.proto")),
        ("varve.ingester.v1.Querier", include_str!("../../../../proto/protos/querier.proto")),
    ];
    let methods = protos.into_iter().flat_map(|(service, text)| {
        let declared = text.lines().filter_map(|line| line.trim().strip_prefix("rpc "));
        declared.map(move |rest| format!("/{service}/{}", rest.split('(').next().unwrap()))
    });
    assert_eq!(methods.collect::<Vec<_>>(), TABLE.map(|(method, _)| method));
}
