//! The state of the certificates that a process uses on all its ports: when they expire, and whether a renewal was rejected.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::server::NoServerSessionStorage;
use tracing::error;

use crate::context::Context;
use crate::problems::{ProblemHandle, ProblemKind, Slots};

/// A certificate file, and when it is valid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CertificateUse {
    /// The value of the label `certificate`.
    name: &'static str,
    /// In seconds since 1970.
    validity: RangeInclusive<i64>,
}

/// Which setting names the files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CertificateSource {
    Cluster,
    Web,
}

/// The last report of each source. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct CertificateReports {
    reports: Arc<Mutex<BTreeMap<CertificateSource, Report>>>,
    expired: ProblemHandle,
    rejected: ProblemHandle,
}

#[derive(Debug)]
struct Report {
    in_use: Vec<CertificateUse>,
    /// Why the newest files are not used.
    rejected: Option<String>,
}

impl CertificateUse {
    /// A chain ends with its first certificate that expires.
    pub(crate) fn of_chain(name: &'static str, pem: &[u8]) -> Option<Self> {
        Self::all(name, pem).min_by_key(|it| *it.validity.end())
    }

    /// A list of authorities ends with its last one: replaced ones often stay in the file.
    pub(crate) fn of_authorities(name: &'static str, pem: &[u8]) -> Option<Self> {
        Self::all(name, pem).max_by_key(|it| *it.validity.end())
    }

    fn all(name: &'static str, pem: &[u8]) -> impl Iterator<Item = Self> + use<> {
        let certificates = x509::certificates(pem).into_iter();
        certificates.filter_map(move |der| Some(Self { name, validity: x509::validity(&der)? }))
    }
}

impl CertificateSource {
    /// Updates the metrics and the problems. Call it periodically, because certificates expire without a change.
    pub(crate) fn report(
        self,
        in_use: &[CertificateUse],
        rejected: Option<String>,
        context: &Context,
    ) {
        let certificates = context.problems.certificates();
        let now_s = context.clock.now_ms().div_euclid(1_000);
        let mut reports = certificates.reports.lock();
        reports.insert(self, Report { in_use: in_use.to_vec(), rejected });
        let all = reports.values().flat_map(|report| &report.in_use);
        let expired = all.filter(|it| *it.validity.end() < now_s).map(|it| {
            format!("the {} certificate expired at {}", it.name, x509::date(*it.validity.end()))
        });
        let expired = message(expired, "renew it; the files are reloaded without a restart");
        if let Some(expired) = &expired
            && !certificates.expired.is_set()
        {
            error!("{expired}");
        }
        certificates.expired.report(expired);
        let rejected = reports.values().filter_map(|report| report.rejected.clone());
        let rejected = message(rejected, "the previous settings still apply; correct the file");
        certificates.rejected.report(rejected);
    }
}

/// `None` without causes.
fn message(causes: impl Iterator<Item = String>, remedy: &str) -> Option<String> {
    let causes: Vec<_> = causes.collect();
    (!causes.is_empty()).then(|| format!("{}; {remedy}", causes.join("; ")))
}

impl CertificateReports {
    pub(crate) fn new(slots: &Slots) -> Self {
        Self {
            reports: Arc::default(),
            expired: slots.add(ProblemKind::CertificateExpired),
            rejected: slots.add(ProblemKind::AccessFilesInvalid),
        }
    }

    fn encode_gauge(
        &self,
        encoder: &mut DescriptorEncoder<'_>,
        name: &str,
        help: &str,
        value: fn(&RangeInclusive<i64>) -> i64,
    ) -> Result<(), fmt::Error> {
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for certificate in self.reports.lock().values().flat_map(|report| &report.in_use) {
            let labels = [("certificate", certificate.name)];
            ConstGauge::new(value(&certificate.validity)).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

impl Collector for CertificateReports {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let name = "varve_certificate_expiry_timestamp_seconds";
        let help = "Unix timestamp at which a certificate in use expires: cluster, cluster_ca, web or web_client_ca";
        self.encode_gauge(&mut encoder, name, help, |validity| *validity.end())?;
        let name = "varve_certificate_lifetime_seconds";
        let help = "Total validity period of a certificate in use";
        self.encode_gauge(&mut encoder, name, help, |validity| validity.end() - validity.start())
    }
}

/// For servers that ask for client certificates: rustls does not verify the certificate of a resumed session.
pub(crate) fn disable_resumption(config: &mut ServerConfig) {
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
}
