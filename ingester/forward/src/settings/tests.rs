//! What a section says, and what it cannot say.

use super::*;
use crate::tests::settings_of;

#[test]
fn a_section_without_settings_has_prometheus_defaults() {
    let settings = settings_of("remote_write: [{url: 'http://a/write'}]", false);
    let [storage] = &settings.storages[..] else { panic!("{settings:?}") };
    assert_eq!(storage.timeout, Duration::from_secs(30));
    let SentContent { version, exemplars, histograms, metadata_interval, metadata_batch_max } =
        storage.content;
    assert_eq!((version, exemplars, histograms), (MessageVersion::V1, false, false));
    assert_eq!((metadata_interval, metadata_batch_max), (Some(Duration::from_secs(60)), 2_000));
    let queue = storage.queue;
    assert_eq!((queue.capacity, queue.batch_max), (10_000, 2_000));
    assert_eq!((queue.shards_min, queue.shards_max), (1, 50));
    let [deadline, backoff_min, backoff_max, age_max] =
        [queue.batch_deadline, queue.backoff_min, queue.backoff_max, queue.age_max]
            .map(|time| time.as_millis());
    assert_eq!([deadline, backoff_min, backoff_max, age_max], [5_000, 30, 5_000, 0]);
    assert!(!queue.repeats_on_429);
}

#[test]
fn a_storage_keeps_its_id_for_as_long_as_its_name_or_url() {
    let ids = |yaml: &str| -> Vec<u64> {
        settings_of(yaml, false).storages.iter().map(|storage| storage.id).collect()
    };
    let first =
        ids("remote_write: [{url: 'http://a'}, {url: 'http://a'}, {url: 'http://b', name: b}]");
    let later = "remote_write: [{url: 'http://c', name: b}, {url: 'http://a', remote_timeout: 1s}, {url: 'http://b'}]";
    let later = ids(later);
    assert_eq!((later[0], later[1]), (first[2], first[0]));
    let all: std::collections::BTreeSet<_> = first.iter().chain(&later).collect();
    assert_eq!(all.len(), 4);
}

#[test]
fn every_change_is_seen_even_of_a_password() {
    let settings = |yaml: &str| settings_of(yaml, false).storages.remove(0);
    let before = settings("remote_write: [{url: 'http://me:s3cret@a'}]");
    for yaml in [
        "remote_write: [{url: 'http://me:other@a', name: a}]",
        "remote_write: [{url: 'http://me:s3cret@a', headers: {x-token: a}}]",
        "remote_write: [{url: 'http://me:s3cret@a', basic_auth: {username: a, password: b}}]",
        "remote_write: [{url: 'http://me:s3cret@a', send_exemplars: true}]",
        "global: {external_labels: {a: b}}\nremote_write: [{url: 'http://me:s3cret@a'}]",
    ] {
        assert!(!before.is_same(&settings(yaml)), "{yaml}");
    }
    assert!(before.is_same(&settings("remote_write: [{url: 'http://me:s3cret@a'}]")));
    assert!(!format!("{before:?}").contains("s3cret"), "{before:?}");
}

#[test]
fn what_cannot_be_had_is_left_out_and_named() {
    let yaml = "
remote_write:
- { url: 'http://a/', sigv4: { region: eu, role_arn: 'arn:r' } }
- { url: 'http://me:secret@b/', azuread: {} }
- { url: 'http://c', headers: { X-Scope-OrgID: team } }
- { url: 'http://d', round_robin_dns: true }
";
    let settings = settings_of(yaml, true);
    assert_eq!(settings.storages.len(), 2);
    let expected = [
        "remote_write to http://me:xxxxx@b/ is ignored: azuread supports only oauth, since Varve does not query instance \
         metadata for an identity: set client_id, client_secret and tenant_id, or point url at a signing proxy",
        "remote_write to http://c is ignored: with --tenancy.enabled, X-Scope-OrgID names the tenant whose samples \
         are sent; remove it from headers",
    ];
    assert_eq!(settings.refused, expected);
    assert_eq!(settings.unused.len(), 1, "{settings:?}");
    assert_eq!(settings_of(yaml, false).storages.len(), 3);
}
