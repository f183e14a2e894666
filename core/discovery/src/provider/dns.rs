//! Targets from DNS: a record each.

use std::time::Duration;

use config::sections::discovery::lists::Dns;
use futures::future::join_all;
use hickory_proto::rr::{RData, Record, RecordType};
use model::relabel::LabelMap;

use super::{GroupSender, Provider, every, period};
use crate::group::{ADDRESS, TargetGroup, join_host_port};

mod resolver;

use resolver::Resolver;

/// The names of one section.
#[derive(Debug)]
pub(crate) struct DnsNames {
    names: Vec<String>,
    record_type: RecordType,
    /// For all records but SRV, which have their own.
    port: u16,
    interval: Duration,
    resolver: Resolver,
}

impl DnsNames {
    pub(crate) fn new(settings: &Dns) -> Self {
        let record_type = match settings.r#type.as_deref().map(str::to_ascii_uppercase).as_deref() {
            Some("A") => RecordType::A,
            Some("AAAA") => RecordType::AAAA,
            Some("MX") => RecordType::MX,
            Some("NS") => RecordType::NS,
            _ => RecordType::SRV,
        };
        Self {
            names: settings.names.clone(),
            record_type,
            port: settings.port.unwrap_or(0),
            interval: period(settings.refresh_interval, Duration::from_secs(30)),
            resolver: Resolver::default(),
        }
    }

    async fn refresh(&self, groups: &GroupSender) {
        let look_ups = self.names.iter().map(|name| self.resolver.look_up(name, self.record_type));
        let answers = join_all(look_ups).await;
        let mut failures = Vec::new();
        for (name, answer) in self.names.iter().zip(answers) {
            match answer {
                Ok(records) => groups.replace(self.group(name, &records)),
                Err(reason) => failures.push(reason),
            }
        }
        for reason in &failures {
            groups.fail(reason);
        }
    }

    fn group(&self, name: &str, records: &[Record]) -> TargetGroup {
        let targets = records.iter().filter_map(|record| self.target(name, &record.data)).collect();
        TargetGroup { source: name.to_owned(), labels: LabelMap::new(), targets }
    }

    /// The labels of a record; `None` for one of another kind, such as the CNAME on the way to an address.
    fn target(&self, name: &str, record: &RData) -> Option<LabelMap> {
        let (mut srv, mut srv_port, mut mx, mut ns) = Default::default();
        let (host, port) = match record {
            RData::A(address) => (address.to_string(), self.port),
            RData::AAAA(address) => (address.to_string(), self.port),
            RData::SRV(record) => {
                srv = record.target.to_ascii();
                srv_port = record.port.to_string();
                (srv.clone(), record.port)
            }
            RData::MX(record) => {
                mx = record.exchange.to_ascii();
                (mx.clone(), self.port)
            }
            RData::NS(record) => {
                ns = record.0.to_ascii();
                (ns.clone(), self.port)
            }
            _ => return None,
        };
        let address = join_host_port(host.trim_end_matches('.'), port);
        let labels = [
            (ADDRESS, address),
            ("__meta_dns_name", name.to_owned()),
            ("__meta_dns_srv_record_target", srv),
            ("__meta_dns_srv_record_port", srv_port),
            ("__meta_dns_mx_record_target", mx),
            ("__meta_dns_ns_record_target", ns),
        ];
        Some(labels.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
    }
}

impl Provider for DnsNames {
    async fn run(self, groups: GroupSender) {
        let mut times = every(self.interval);
        loop {
            times.tick().await;
            self.refresh(&groups).await;
        }
    }
}

#[cfg(test)]
mod tests;
