//! What a node does, by what its peers say.

use super::*;

const BOOT: u64 = 7;

fn peers(names: &[&str]) -> Peers {
    let names = names.iter().map(|name| (*name).to_owned()).collect();
    let dialer = Dialer::new(chassis::Context::system().tasks, None);
    Peers { names, dialer, channels: Mutex::default(), boot: BOOT }
}

fn empty(boot: u64, peers: &[&str]) -> Option<HelloAnswer> {
    let peers = peers.iter().map(|name| (*name).to_owned()).collect();
    Some(HelloAnswer { boot, peers, ..HelloAnswer::default() })
}

fn member(cluster: u8) -> Option<HelloAnswer> {
    Some(HelloAnswer { cluster: vec![cluster; 16].into(), node: 1, ..HelloAnswer::default() })
}

fn wait(text: &str) -> Next {
    Next::Wait(text.to_owned())
}

#[test]
fn only_the_first_founds_and_only_when_all_are_there() {
    let names = ["a:1", "b:1", "c:1"];
    let (first, own, other) = (empty(BOOT, &names), empty(BOOT, &names), empty(1, &names));
    let next = |answers: &[Option<HelloAnswer>]| peers(&names).next(answers).unwrap();
    assert_eq!(next(&[first.clone(), other.clone(), other.clone()]), Next::Found);
    let expected = wait(
        "waiting for c:1 to form a cluster: no response; check that --cluster.peers lists each node's --cluster.listen-address, that no firewall blocks it, and the log for certificate errors",
    );
    assert_eq!(next(&[first, other.clone(), None]), expected);
    let expected = wait("waiting for a:1 to create the cluster");
    assert_eq!(next(&[other.clone(), own, other.clone()]), expected);
    let Next::Wait(text) = next(&[other.clone(), other.clone(), other]) else { panic!() };
    assert!(text.starts_with("this node is not among --cluster.peers"), "{text}");
}

#[test]
fn a_node_that_lost_its_disk_joins_whoever_is_left() {
    let names = ["a:1", "b:1", "c:1"];
    let answers = [empty(BOOT, &names), None, member(1)];
    assert_eq!(peers(&names).next(&answers).unwrap(), Next::Join(2));
}

#[test]
fn contradictions_are_named() {
    let names = ["a:1", "b:1"];
    let answers = [empty(BOOT, &names), empty(1, &["b:1", "a:1"])];
    let Next::Wait(text) = peers(&names).next(&answers).unwrap() else { panic!() };
    assert!(text.starts_with("b:1 was started with different --cluster.peers"), "{text}");
    let error = peers(&names).next(&[member(1), member(2)]).unwrap_err().to_string();
    assert!(error.starts_with("a:1 and b:1 belong to different clusters"), "{error}");
}

#[test]
fn a_node_alone_founds_at_once() {
    assert_eq!(peers(&[]).next(&[]).unwrap(), Next::Found);
}

#[tokio::test]
async fn each_peer_gets_a_new_channel_after_a_disconnect() {
    let peers = peers(&["127.0.0.1:1", "127.0.0.1:2"]);
    for _ in 0..2 {
        assert_eq!([peers.channels().len(), peers.channels().len()], [2, 2]);
        peers.disconnect();
        assert!(peers.channels.lock().is_empty());
    }
}
