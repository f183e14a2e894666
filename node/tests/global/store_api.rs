//! The StoreAPI that queriers serve, read by a gRPC client and by another Varve.

use std::fs;

use model::chunk::xor;
use proto::thanos::info::ComponentInfo;
use proto::thanos::series_response::Result as SeriesResult;
use proto::thanos::{self as pb, Aggregate};
use testkit::clock::now_ms;
use testkit::ports::free_address;
use testkit::varve::Varve;
use tokio::runtime::Runtime;
use tonic::client::Grpc;
use tonic::transport::Endpoint;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

use crate::fixtures::{Server, T0_MS};

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;

const SERIES: &str = "/thanos.Store/Series";

/// Each token is the login's name.
const LOGINS: &str = r#"logins:
- {name: alpha, token_sha256: 8ed3f6ad685b959ead7022518e1af76cd816f8e8ec7ccdda1ed4018e8f2223f8, tenants: [a, b], matchers: '{team="alpha"}', rights: [read]}
- {name: bravo, token_sha256: f144a6907dc4284d1f9fe6a7d9b9ff53c02c1d07ba68f24d413d7ff7f757a782, all_tenants: true, rights: [write]}
"#;

/// A client that sends `metadata` with each call.
struct StoreClient<'a> {
    address: &'a str,
    metadata: &'a [(&'static str, &'static str)],
}

impl StoreClient<'_> {
    /// All messages of the response.
    fn call<Q, R>(&self, method: &'static str, message: Q) -> Result<Vec<R>, Status>
    where
        Q: prost::Message + 'static,
        R: prost::Message + Default + 'static,
    {
        let mut request = Request::new(message);
        for (name, value) in self.metadata {
            request.metadata_mut().insert(*name, value.parse().expect("it is ASCII"));
        }
        let endpoint = Endpoint::from_shared(format!("http://{}", self.address)).expect("a URL");
        Runtime::new().expect("a runtime").block_on(async {
            let mut grpc = Grpc::new(endpoint.connect().await.expect("the port is open"));
            grpc.ready().await.expect("the connection is open");
            let (path, codec) = (method.parse().expect("a path"), ProstCodec::<Q, R>::default());
            let mut stream = grpc.server_streaming(request, path, codec).await?.into_inner();
            let mut messages = vec![];
            while let Some(message) = stream.message().await? {
                messages.push(message);
            }
            Ok(messages)
        })
    }

    /// The series and the warnings.
    fn series(&self, request: pb::SeriesRequest) -> Result<(Vec<pb::Series>, Vec<String>), Status> {
        let (mut series, mut warnings) = (vec![], vec![]);
        for response in self.call::<_, pb::SeriesResponse>(SERIES, request)? {
            match response.result {
                Some(SeriesResult::Series(one)) => series.push(one),
                Some(SeriesResult::Warning(warning)) => warnings.push(warning),
                other => return Err(Status::unknown(format!("{other:?}"))),
            }
        }
        Ok((series, warnings))
    }

    /// The label values of each series.
    fn labels(&self, request: pb::SeriesRequest) -> Result<Vec<String>, Code> {
        let text = |series: pb::Series| {
            Vec::from_iter(series.labels.into_iter().map(|label| label.value)).join(" ")
        };
        let (series, _) = self.series(request).map_err(|status| status.code())?;
        Ok(series.into_iter().map(text).collect())
    }

    fn values(&self, label: &str) -> Vec<String> {
        let request =
            pb::LabelValuesRequest { label: label.to_owned(), end: i64::MAX, ..Default::default() };
        let responses = self.call::<_, pb::LabelsResponse>("/thanos.Store/LabelValues", request);
        responses.expect("the call succeeds").remove(0).items
    }
}

fn select(name: &str, value: &str) -> pb::SeriesRequest {
    let r#type = pb::label_matcher::Type::Eq.into();
    let matcher = pb::LabelMatcher { r#type, name: name.to_owned(), value: value.to_owned() };
    pb::SeriesRequest { matchers: vec![matcher], max_time: i64::MAX, ..Default::default() }
}

#[test]
fn series_and_labels_are_sorted_as_thanos_sees_them_and_come_from_no_source() {
    let (address, down) = (free_address(), free_address());
    let node = Server::varve_with(
        &format!(
            "global: {{external_labels: {{cluster: eu}}}}\n\
             query: {{sources: [{{name: down, type: thanos_store, urls: ['{down}']}}]}}"
        ),
        &[&format!("--thanos.grpc.listen-address={address}")],
    );
    let stored = ["replica=a zone=2", "replica=b zone=1", "replica=b zone=2", "cluster=us"];
    node.write(&stored.map(|labels| format!("__name__=x {labels} 1@{T0_MS}")));
    let client = StoreClient { address: &address, metadata: &[] };
    let info: Vec<ComponentInfo> =
        client.call("/thanos.info.Info/Info", pb::InfoRequest {}).unwrap();
    assert_eq!(info[0].label_sets[0].labels[0].value, "eu");
    assert!(info[0].store.as_ref().unwrap().supports_without_replica_labels);

    assert_eq!(
        client.labels(select("cluster", "eu")).unwrap(),
        ["x eu a 2", "x eu b 1", "x eu b 2"]
    );
    let labels = |skip_chunks, limit| {
        let without_replica_labels = vec!["replica".to_owned()];
        let all = select("__name__", "x");
        client
            .labels(pb::SeriesRequest { without_replica_labels, skip_chunks, limit, ..all })
            .unwrap()
    };
    assert_eq!(labels(false, 0), ["x eu 1", "x eu 2", "x eu 2", "x us"]);
    assert_eq!(labels(false, 2), ["x eu 1", "x eu 2", "x eu 2"]);
    assert_eq!(labels(true, 0), ["x eu 1", "x eu 2", "x us"]);
    assert_eq!(client.values("cluster"), ["eu", "us"]);
    let request = pb::LabelNamesRequest { end: i64::MAX, limit: 3, ..Default::default() };
    let names: Vec<pb::LabelsResponse> = client.call("/thanos.Store/LabelNames", request).unwrap();
    assert_eq!(names[0].items, ["__name__", "cluster", "replica"]);
}

#[test]
fn logins_rights_matchers_and_tenants_apply() {
    let (address, folder) = (free_address(), tempfile::tempdir().unwrap());
    let logins = folder.path().join("logins.yml");
    fs::write(&logins, LOGINS).unwrap();
    let port = format!("--thanos.grpc.listen-address={address}");
    let logins = format!("--web.logins.file={}", logins.display());
    let node = Server::varve_with("", &[&port, &logins, "--tenancy.enabled"]);
    for tenant in ["a", "b", "c"] {
        let series =
            ["alpha", "other"].map(|it| format!("__name__=x of={tenant} team={it} 1@{T0_MS}"));
        node.write_as(&[("Authorization", "Bearer bravo"), ("X-Scope-OrgID", tenant)], &series);
    }
    let read = |metadata: &[(&'static str, &'static str)]| {
        let client = StoreClient { address: &address, metadata };
        client.labels(select("__name__", "x")).map(|series| series.join(", "))
    };
    let alpha = ("authorization", "Bearer alpha");
    assert_eq!(read(&[]), Err(Code::Unauthenticated));
    assert_eq!(read(&[("authorization", "Bearer bravo")]), Err(Code::PermissionDenied));
    assert_eq!(read(&[alpha, ("thanos-tenant", "default-tenant")]).unwrap(), "x a alpha");
    assert_eq!(read(&[alpha, ("thanos-tenant", "b")]).unwrap(), "x b alpha");
    assert_eq!(
        read(&[alpha, ("thanos-tenant", "b"), ("x-scope-orgid", "a")]).unwrap(),
        "x a alpha"
    );
    assert_eq!(read(&[alpha, ("thanos-tenant", "c")]), Err(Code::PermissionDenied));
    assert_eq!(StoreClient { address: &address, metadata: &[alpha] }.values("team"), ["alpha"]);
}

/// The samples of an aggregate, or the raw ones of chunks without it.
fn samples(
    series: &pb::Series,
    aggregate: fn(&pb::TimedChunk) -> &Option<pb::Chunk>,
) -> Vec<(i64, f64)> {
    let (mut times, mut values) = (vec![], vec![]);
    for chunk in &series.chunks {
        let chunk = aggregate(chunk).as_ref().or(chunk.raw.as_ref()).expect("it has samples");
        xor::decode(&chunk.data, &mut times, &mut values).expect("it is valid");
    }
    times.into_iter().zip(values).collect()
}

#[test]
fn downsampled_days_keep_their_maxima_counts_and_increases() {
    let (address, folder) = (free_address(), tempfile::tempdir().unwrap());
    let variables = [
        ("VARVE_THANOS_GRPC_LISTEN_ADDRESS", address.as_str()),
        ("VARVE_WEB_ENABLE_ADMIN_API", "true"),
    ];
    let node = Varve::new(folder.path()).with_variables(&variables).started();
    // A day each of 1h rollups, 5m rollups and raw samples. The counter is reset every 22 minutes.
    let midnight_ms = now_ms() / DAY_MS * DAY_MS;
    let day = |age: i64| {
        (0..1_440).map(move |i| (midnight_ms - age * DAY_MS + i * 60_000 + 7_000, i % 22))
    };
    let lines = [80, 30, 3].into_iter().flat_map(day).map(|(t, value)| format!("x {value} {t}\n"));
    let file = folder.path().join("history.txt");
    fs::write(&file, String::from_iter(lines)).unwrap();
    node.command(&["import", "text", file.to_str().unwrap(), "--yes"]).unwrap();

    let client = StoreClient { address: &address, metadata: &[] };
    let read = |aggregate: Aggregate, max_resolution_window| {
        let (aggregates, all) = (vec![aggregate.into()], select("__name__", "x"));
        client.series(pb::SeriesRequest { aggregates, max_resolution_window, ..all }).unwrap()
    };
    for (window_ms, windows, warnings) in
        [(0, 24 + 288, 1), (300_000, 24 + 288, 1), (HOUR_MS, 48, 0)]
    {
        let (series, warned) = read(Aggregate::Max, window_ms);
        let maxima = samples(&series[0], |chunk| &chunk.max);
        assert_eq!((maxima.len(), warned.len()), (windows + 1_440, warnings), "{warned:?}");
        assert_eq!(maxima[0], (midnight_ms - 80 * DAY_MS + HOUR_MS - 1, 21.0));
    }
    let (series, _) = read(Aggregate::Count, HOUR_MS);
    assert_eq!(samples(&series[0], |chunk| &chunk.count).len(), 3 * 1_440);
    let (series, _) = read(Aggregate::Counter, HOUR_MS);
    let counter = samples(&series[0], |chunk| &chunk.counter);
    let steps = counter.windows(2).filter(|it| it[0].0 < it[1].0).map(|it| (it[0].1, it[1].1));
    let increase: f64 = steps.map(|(from, to)| if to < from { to } else { to - from }).sum();
    assert_eq!(increase.round(), 3.0 * (65.0 * 21.0 + 9.0));

    let source = format!("{{name: old, type: thanos_store, urls: ['{address}']}}");
    let global = Server::varve(&format!("query: {{sources: [{source}]}}"));
    for (function, expected) in [("max_over_time", "21"), ("count_over_time", "4320")] {
        let response = global.query(&format!("{function}(x[90d])"), midnight_ms);
        assert_eq!(response.rows(), [expected]);
        assert_eq!(response.warnings(), [""; 0]);
    }
}
