//! What tests of providers share, and the rules for what they tell.

use chassis::Tasks;
use model::relabel::LabelMap;

use super::*;

/// Runs a provider for as long as what it finds is of interest.
pub(crate) fn started(provider: impl Provider) -> watch::Receiver<Found> {
    let (groups, found) = GroupSender::for_test();
    let unwatched = groups.clone();
    Tasks::new().spawn("provider", async move {
        tokio::select! {
            () = provider.run(groups) => {}
            () = unwatched.unwatched() => {}
        }
    });
    found
}

/// An environment with only these `NAME=value` pairs.
pub(crate) fn environment(variables: &str) -> Environment {
    let pairs = variables.split_whitespace().map(|pair| pair.split_once('=').unwrap());
    let variables = Arc::new(pairs.map(|(name, value)| (name.into(), value.into())).collect());
    Environment { variables, ..Environment::new(&Context::system()) }
}

/// Serves routes on this machine, and returns their host and port.
pub(crate) async fn serve(routes: axum::Router) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    Tasks::new().spawn("server", async { axum::serve(listener, routes).await });
    address
}

/// The targets of all groups, each with the group's labels.
pub(crate) fn targets(found: &Found) -> Vec<LabelMap> {
    let targets = found.groups().flat_map(|group| {
        group.targets.iter().map(|target| {
            let labels = group.labels.iter().chain(target);
            labels.map(|(name, value)| (name.clone(), value.clone())).collect()
        })
    });
    targets.collect()
}

/// Waits until there are exactly these addresses.
pub(crate) async fn wait_for(found: &mut watch::Receiver<Found>, addresses: &[&str]) {
    let are_there = |found: &Found| {
        let targets = targets(found);
        targets.iter().map(|target| target["__address__"].as_str()).eq(addresses.iter().copied())
    };
    found.wait_for(are_there).await.unwrap();
}

fn group(source: &str, targets: usize) -> TargetGroup {
    let target = LabelMap::from([("__address__".to_owned(), source.to_owned())]);
    TargetGroup {
        source: source.to_owned(),
        labels: LabelMap::new(),
        targets: vec![target; targets],
    }
}

fn sources(found: &watch::Receiver<Found>) -> Vec<(String, usize)> {
    let found = found.borrow();
    found.groups().map(|group| (group.source.clone(), group.targets.len())).collect()
}

#[test]
fn a_group_takes_the_place_of_the_earlier_one_of_its_source() {
    let (groups, found) = GroupSender::for_test();
    groups.replace_all(vec![group("a", 1), group("b", 2), group("empty", 0)]);
    assert_eq!(sources(&found), [("a".to_owned(), 1), ("b".to_owned(), 2)]);
    groups.replace(group("a", 3));
    groups.replace(group("b", 0));
    assert_eq!(sources(&found), [("a".to_owned(), 3)]);
    groups.replace_all(vec![group("c", 1)]);
    assert_eq!(sources(&found), [("c".to_owned(), 1)]);
    groups.remove("c");
    assert_eq!(sources(&found), []);
}

#[tokio::test]
async fn failures_remove_nothing_and_what_is_the_same_is_no_change() {
    let (groups, mut found) = GroupSender::for_test();
    groups.replace_all(vec![group("a", 1)]);
    found.mark_unchanged();
    groups.fail(&"no route to host");
    groups.replace(group("a", 1));
    groups.replace_all(vec![group("a", 1)]);
    groups.remove("b");
    assert!(!found.has_changed().unwrap());
    assert_eq!(sources(&found), [("a".to_owned(), 1)]);
}

#[tokio::test]
async fn more_targets_than_the_limit_are_refused_by_name_and_number() {
    let (groups, found) = GroupSender::for_test();
    groups.replace(group("a", 1));
    groups.replace_all(vec![
        TargetGroup { targets: vec![LabelMap::new(); TARGETS_MAX], ..group("a", 0) },
        group("b", 1),
    ]);
    assert_eq!(sources(&found), [("a".to_owned(), 1)]);
    let failure = found.borrow().failure().unwrap().to_owned();
    assert!(
        failure.starts_with("found 1000001 targets, but the limit per section is 1000000"),
        "{failure}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_failure_is_initial_until_a_whole_round_has_succeeded() {
    let (groups, found) = GroupSender::for_test();
    for _ in 0..2 {
        groups.confirm();
        groups.fail(&"cut off");
        assert_eq!(found.borrow().initial_failure(), Some("cut off"));
        tokio::time::advance(ROUND_TIME).await;
    }
    groups.confirm();
    tokio::time::advance(ROUND_TIME).await;
    groups.fail(&"cut off");
    assert_eq!(found.borrow().initial_failure(), None);
}

#[tokio::test]
async fn the_success_of_one_part_does_not_hide_that_another_is_missing() {
    let (groups, found) = GroupSender::for_test();
    let pending = groups.expect_part();
    groups.replace(group("a", 1));
    assert!(!found.borrow().is_known());
    groups.fail(&"b failed");
    groups.replace(group("a", 2));
    assert_eq!(found.borrow().initial_failure(), Some("b failed"));
    drop(pending);
    groups.replace(group("b", 1));
    assert_eq!((found.borrow().is_known(), found.borrow().failure()), (true, None));
}
