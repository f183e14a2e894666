//! What a node says of itself, and which flags it refuses.

use chassis::grpc::authority::{Authority, Signed};
use chassis::grpc::certificates::{AUTHORITY_FILE, CERTIFICATE_FILE, KEY_FILE};
use uuid::Uuid;

use super::*;
use crate::status::health::hello;

const SOON: Duration = Duration::from_secs(20);

/// Settings of a node that listens on `address`.
fn listening(address: &str) -> ClusterConfig {
    let listen_address = Some(address.parse().unwrap());
    ClusterConfig { listen_address, insecure_internal: true, ..ClusterConfig::default() }
}

#[test]
fn an_address_is_what_was_said_or_what_others_can_use() {
    let bound = |address: &str| address.parse().unwrap();
    let all = Advertised { configured: None, bound: bound("0.0.0.0:9095") };
    assert_eq!(all.resolve(Some("a:1")).unwrap(), "a:1");
    assert!(all.resolve(None).unwrap_err().to_string().contains("--cluster.advertise-address"));
    let one = Advertised { configured: None, bound: bound("10.0.0.1:9095") };
    assert_eq!(one.resolve(None).unwrap(), "10.0.0.1:9095");
    let said = Advertised { configured: Some("b:2"), ..one };
    assert_eq!(said.resolve(Some("a:1")).unwrap(), "b:2");
}

#[tokio::test]
async fn flags_that_do_not_go_together_are_named_with_what_to_do() {
    let (alone, one) = (ClusterConfig::default(), listening("127.0.0.1:0"));
    let (context, metrics) = (Context::system(), MessageMetrics::default());
    for (config, expected) in [
        (
            ClusterConfig { peers: vec!["a:1".to_owned()], ..alone.clone() },
            "--cluster.peers needs --cluster.listen-address, where other nodes reach this one",
        ),
        (
            ClusterConfig { advertise_address: Some("a:1".to_owned()), ..alone.clone() },
            "--cluster.advertise-address needs --cluster.listen-address, where other nodes reach this one",
        ),
        (
            ClusterConfig { zone: Some("rack-1".to_owned()), ..alone },
            "--cluster.zone needs --cluster.listen-address, where other nodes reach this one",
        ),
        (
            listening("0.0.0.0:9095"),
            "the node listens on 0.0.0.0:9095 and is not among --cluster.peers, so the others do \
             not know how to reach it; set --cluster.advertise-address",
        ),
        (
            ClusterConfig { peers: vec!["a".to_owned()], ..one.clone() },
            "\"a\" is not an address like node-2:9095; check --cluster.peers",
        ),
        (
            ClusterConfig { certificates: Some("certificates".into()), ..one.clone() },
            "--cluster.certificates and --insecure-internal cannot be used together",
        ),
        (
            ClusterConfig { insecure_internal: false, ..one },
            "nodes need certificates to identify each other: create them with `varve cluster \
             certificates DIR` and set --cluster.certificates to that directory, or use \
             --insecure-internal on a network that only the cluster's nodes can reach",
        ),
    ] {
        let refused = ClusterMembership::listen(&config, None, &context, &metrics).await;
        assert_eq!(refused.unwrap_err().to_string(), expected);
    }
    assert!(context.tasks.drain(SOON).await.is_ok(), "nobody listens");
}

#[tokio::test]
async fn a_member_says_so_from_its_first_answer_on() {
    let member = NodeIdentity { cluster: Uuid::from_bytes([7; 16]), node: 3 };
    let (context, metrics) = (Context::system(), MessageMetrics::default());
    for (known, cluster) in [(Some(member), &[7_u8; 16][..]), (None, &[])] {
        let config = listening("127.0.0.1:0");
        let membership = ClusterMembership::listen(&config, known, &context, &metrics).await;
        let membership = membership.unwrap().expect("it is to have others");
        let address = membership.server.local_address().to_string();
        let answer = hello(membership.dialer.channel(&address).unwrap(), SOON).await.unwrap();
        assert_eq!(*answer.cluster, *cluster);
        membership.leave(SOON).await;
    }
    context.tasks.drain(SOON).await.unwrap();
}

#[tokio::test]
async fn who_proves_nothing_is_not_heard_and_counted() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::create("c-1".to_owned()).unwrap();
    let Signed { certificate, key } = authority.sign(&["all"], true).unwrap();
    for (name, text) in [
        (AUTHORITY_FILE, authority.certificate()),
        (CERTIFICATE_FILE, &*certificate),
        (KEY_FILE, &*key),
    ] {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    let certificates = Some(folder.path().to_owned());
    let config =
        ClusterConfig { certificates, insecure_internal: false, ..listening("127.0.0.1:0") };
    let (context, metrics) = (Context::system(), MessageMetrics::default());
    let membership = ClusterMembership::listen(&config, None, &context, &metrics).await;
    let membership = membership.unwrap().expect("it is to have others");
    let address = membership.server.local_address().to_string();
    let member = membership.dialer.channel(&address).unwrap();
    assert!(hello(member, SOON).await.is_some());
    assert_eq!(metrics.count("certificate"), 0);
    let stranger = Dialer::new(context.tasks.clone(), None).channel(&address).unwrap();
    assert!(hello(stranger, SOON).await.is_none());
    membership.leave(SOON).await;
    drop(membership);
    context.tasks.drain(SOON).await.unwrap();
    assert!(metrics.count("certificate") > 0);
}
