//! The keys that the code reads, for the sections whose errors do not list them.

use alerting::config::global::Global as ReceiverDefaults;
use alerting::config::receiver::{
    Receiver, email, jira, mattermost, opsgenie, pagerduty, pushover, rocketchat, slack,
};
use alerting::config::route::Route;
use chassis::limits::TenantLimits;
use chassis::limits::blocked_queries::BlockedQuery;
use chassis::server::web_config::TlsServerConfig;
use config::inline::Inline;
use config::sections::alerting::Alertmanager;
use config::sections::client::{HttpClient, OAuth2, TlsConfig};
use config::sections::discovery::{aws, cloud, docker, kubernetes, lists, registry};
use config::sections::global::Global;
use config::sections::scrape::{JobSettings, Targets};
use config::sections::{otlp, query, remote, runtime, storage, tracing};
use serde::de::{self, DeserializeOwned, Deserializer, Visitor};

/// These two readers have their keys in private constants.
const RULE_READER: &str = include_str!("../../../../ruler/alerting/src/rule_file/reader.rs");
const UNUSED_LIMITS: &str = include_str!("../../../../core/chassis/src/limits/unused.rs");

/// The keys of a section of the reference.
pub(super) fn keys(section: &str) -> Vec<&'static str> {
    match section {
        "global-settings" => fields::<Global>(),
        "scrape-job" => with::<Targets, JobSettings>(),
        "external-alertmanager" => with::<Targets, Alertmanager>(),
        "remote-write-endpoint" => with::<HttpClient, remote::RemoteWrite>(),
        "remote-read-endpoint" => with::<HttpClient, remote::RemoteRead>(),
        "otlp" => fields::<otlp::Otlp>(),
        "query-source" => with::<Targets, query::SourceSection>(),
        "http" => with::<HttpClient, lists::HttpList>(),
        "kubernetes" => with::<HttpClient, kubernetes::Kubernetes>(),
        "consul" => with::<HttpClient, registry::Consul>(),
        "azure" => with::<HttpClient, cloud::Azure>(),
        "docker" => with::<HttpClient, docker::Docker>(),
        "ec2" => with::<HttpClient, aws::Ec2>(),
        "http-client" => HttpClient::keys().concat(),
        "oauth-20" => fields::<OAuth2>(),
        "tls" => fields::<TlsConfig>(),
        "rule-file" => strings_after(RULE_READER, r#""rulefmt.RuleGroups","#),
        "rule-group" => strings_after(RULE_READER, r#""rulefmt.RuleGroup","#),
        "rule" => strings_after(RULE_READER, r#""rulefmt.Rule","#),
        "global-defaults" => fields::<ReceiverDefaults>(),
        "route" => fields::<Route>(),
        "receiver" => fields::<Receiver>(),
        "email" => fields::<email::Email>(),
        "jira" => fields::<jira::Jira>(),
        "mattermost" => fields::<mattermost::Mattermost>(),
        "mattermost-attachment" => fields::<mattermost::MattermostAttachment>(),
        "opsgenie" => fields::<opsgenie::Opsgenie>(),
        "pagerduty" => fields::<pagerduty::PagerDuty>(),
        "pushover" => fields::<pushover::Pushover>(),
        "rocketchat" => fields::<rocketchat::RocketChat>(),
        "slack" => fields::<slack::Slack>(),
        "server-tls" => fields::<TlsServerConfig>(),
        "blocked-query" => fields::<BlockedQuery>(),
        "kubernetes-resources" => {
            with::<HttpClient, config::sections::kubernetes::KubernetesResources>()
        }
        "limits-file" => {
            [vec!["overrides"], strings_after(UNUSED_LIMITS, "SECTIONS: &[&str]")].concat()
        }
        "tenant-limits" => {
            [TenantLimits::NAMES.to_vec(), strings_after(UNUSED_LIMITS, "LIMITS: &[&str]")].concat()
        }
        _ => unreachable!("add the type that reads the section {section:?}"),
    }
}

/// The keys inside a key that has no effect, apart from those of the HTTP client.
pub(super) fn ignored_keys(key: &str) -> Vec<&'static str> {
    match key {
        "tracing" => fields::<tracing::Tracing>(),
        "runtime" => fields::<runtime::Runtime>(),
        "chunk_encoding" => fields::<storage::ChunkEncoding>(),
        _ => unreachable!("add the type that reads the key {key:?}"),
    }
}

/// The strings of the first array after `marker` in Rust source code.
fn strings_after(source: &'static str, marker: &str) -> Vec<&'static str> {
    let (_, rest) = source.split_once(marker).expect(marker);
    let (array, _) = rest.split_once(']').expect(marker);
    array.split('"').skip(1).step_by(2).collect()
}

/// The keys of a `With<I, T>`.
fn with<I: Inline, T: DeserializeOwned>() -> Vec<&'static str> {
    [fields::<T>(), I::keys().concat()].concat()
}

/// The keys of a struct, as its `Deserialize` declares them.
fn fields<T: DeserializeOwned>() -> Vec<&'static str> {
    let mut names = Vec::new();
    assert!(T::deserialize(FieldNames(&mut names)).is_err());
    names
}

/// Records the fields that a struct asks for, and then fails.
struct FieldNames<'a>(&'a mut Vec<&'static str>);

impl<'de> Deserializer<'de> for FieldNames<'_> {
    type Error = de::value::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        self.0.extend_from_slice(fields);
        self.deserialize_any(visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, _visitor: V) -> Result<V::Value, Self::Error> {
        Err(de::Error::custom("there are no values"))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}
