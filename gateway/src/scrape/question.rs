//! Questions about targets that one gateway asks all others: each knows the health of its own targets alone. Questions
//! and answers travel as JSON, which gzip makes a tenth as long.

use std::io::{Read, Write};
use std::sync::Arc;

use bytes::Bytes;
use chassis::form::bad_data;
use cluster::client::FamilyMetadata;
use config::scrape_job::ScrapeJob;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use model::relabel::{LabelMap, RelabelStep, RuleSettings, relabel_steps};
use model::{Failure, FailureKind, Matcher};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Scraper;
use super::paging::{Cursor, PageRequest};
use super::report::{TargetFilter, TargetsReport, TenantFilter};
use super::target_labels::public_labels;

/// The longest answer, unpacked: a hundred thousand targets with long labels.
const ANSWER_BYTES_MAX: u64 = 512 << 20;
/// A page of metadata ends with the target that brings it to so many families.
const PAGE_FAMILIES: usize = 2_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Question {
    Targets(TargetFilter),
    Metadata(MetadataFilter),
    /// The names of all jobs.
    Pools,
    /// A job as YAML.
    Config {
        pool: String,
    },
    /// What each rule of a job makes of labels.
    RelabelSteps {
        pool: String,
        labels: LabelMap,
    },
}

/// Which metric families are asked for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MetadataFilter {
    /// A selector for the labels of targets; all if empty.
    pub(crate) match_target: String,
    /// One family; all if empty.
    pub(crate) metric: String,
    /// No further target is looked at once there are so many families.
    pub(crate) limit: Option<usize>,
    /// Whose targets are looked at.
    #[serde(default)]
    pub(crate) tenants: TenantFilter,
    /// Asks for one page. Older gateways ignore it.
    #[serde(default)]
    pub(crate) after: Option<Cursor>,
}

/// The metric families of some targets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum MetadataReport {
    /// Of all targets, from or for a process that predates pages.
    Whole(Vec<TargetMetadata>),
    Page {
        families: Vec<TargetMetadata>,
        /// Where the page ends, unless it is the last.
        end: Option<Cursor>,
    },
}

/// A metric family of one target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TargetMetadata {
    pub(crate) target: LabelMap,
    /// Left out when one family was asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) metric: Option<String>,
    pub(crate) r#type: String,
    pub(crate) help: String,
    pub(crate) unit: String,
}

/// What one rule makes of labels.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShownStep {
    pub(crate) rule: ShownRule,
    pub(crate) output: LabelMap,
    pub(crate) keep: bool,
}

/// A rule as Prometheus shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShownRule {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    source_labels: Vec<String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    separator: String,
    regex: String,
    #[serde(default, skip_serializing_if = "is_zero")]
    modulus: u64,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    target_label: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    replacement: String,
    action: String,
}

/// There is no job with this name.
pub(crate) fn no_pool(name: &str) -> Failure {
    bad_data(format!("error retrieving scrape config: scrape pool {name:?} not found"))
}

impl Scraper {
    /// Answers a question of another gateway.
    ///
    /// # Errors
    /// When the question is not understood, or names what is not there.
    pub async fn answer(&self, question: Bytes) -> Result<Bytes, Failure> {
        match unpack(&question)? {
            Question::Targets(filter) => Ok(pack(&self.own_targets(&filter)?)),
            Question::Metadata(filter) => Ok(pack(&self.metadata(&filter).await?)),
            Question::Pools => Ok(pack(&self.job_names())),
            Question::Config { pool } => Ok(pack(&self.config(&pool)?)),
            Question::RelabelSteps { pool, labels } => {
                Ok(pack(&self.relabel_steps(&pool, labels)?))
            }
        }
    }

    /// A page of the targets that this gateway has found.
    pub(crate) fn targets(&self, filter: &TargetFilter) -> TargetsReport {
        TargetsReport::new(&self.shared, filter)
    }

    /// Without the active targets of other gateways, which know their health.
    fn own_targets(&self, filter: &TargetFilter) -> Result<TargetsReport, Failure> {
        let mut report = self.targets(filter);
        if filter.after.is_none() && report.end.is_some() {
            return Err(needs_pages());
        }
        report.active_targets.retain(|target| {
            target.owner.as_deref().is_none_or(|owner| owner == &*self.shared.name)
        });
        Ok(report)
    }

    pub(crate) async fn metadata(
        &self,
        filter: &MetadataFilter,
    ) -> Result<MetadataReport, Failure> {
        let matchers = filter.matchers()?;
        let (targets, mut end) =
            PageRequest::new(&self.shared, "", filter.after.as_ref()).active(&filter.tenants);
        let (mut families, mut last) = (Vec::new(), Cursor::default());
        for active in targets {
            let target = active.target;
            let position = Cursor::of_active(&target.job.settings.name, target.url());
            if filter.limit.is_some_and(|limit| families.len() >= limit) {
                end = None;
                break;
            }
            if filter.after.is_some() && families.len() >= PAGE_FAMILIES && position != last {
                end = Some(last);
                break;
            }
            last = position;
            let labels = public_labels(&target.labels);
            let value = |name: &str| labels.get(name).map(String::as_str).unwrap_or_default();
            if matchers.iter().all(|matcher| matcher.matches(value(matcher.name()))) {
                let known = target.metadata().await;
                families.extend(known.into_iter().filter_map(|it| filter.shown(&labels, it)));
            }
        }
        match (filter.after.is_some(), end) {
            (true, end) => Ok(MetadataReport::Page { families, end }),
            (false, None) => Ok(MetadataReport::Whole(families)),
            (false, Some(_)) => Err(needs_pages()),
        }
    }

    /// The jobs of the configuration, sorted.
    pub(crate) fn job_names(&self) -> Vec<String> {
        let pools = self.shared.pools().into_iter();
        pools.filter(|(_, pool)| pool.job().is_some()).map(|(name, _)| name).collect()
    }

    fn job(&self, pool: &str) -> Result<Arc<ScrapeJob>, Failure> {
        let job = self.shared.pools().get(pool).and_then(|pool| pool.job());
        job.ok_or_else(|| no_pool(pool))
    }

    pub(crate) fn config(&self, pool: &str) -> Result<String, Failure> {
        self.job(pool).map(|job| job.shown.clone())
    }

    pub(crate) fn relabel_steps(
        &self,
        pool: &str,
        labels: LabelMap,
    ) -> Result<Vec<ShownStep>, Failure> {
        let job = self.job(pool)?;
        let steps = job.relabel.iter().zip(relabel_steps(&job.relabel, labels));
        let shown = steps.map(|(rule, RelabelStep { output, keep })| ShownStep {
            rule: ShownRule::new(rule.settings()),
            output,
            keep,
        });
        Ok(shown.collect())
    }
}

impl MetadataFilter {
    /// The matchers of `match_target`.
    pub(crate) fn matchers(&self) -> Result<Vec<Matcher>, Failure> {
        if self.match_target.is_empty() {
            return Ok(Vec::new());
        }
        let matchers = promql::parse::parse_selector(&self.match_target);
        matchers.map_err(|error| chassis::form::bad_parameter("match_target", error))
    }

    fn shown(&self, labels: &LabelMap, family: FamilyMetadata) -> Option<TargetMetadata> {
        let FamilyMetadata { family, kind, help, unit } = family;
        let is_wanted = self.metric.is_empty() || self.metric == family;
        is_wanted.then(|| TargetMetadata {
            target: labels.clone(),
            metric: self.metric.is_empty().then_some(family),
            r#type: kind.to_owned(),
            help,
            unit,
        })
    }
}

impl ShownRule {
    fn new(rule: &RuleSettings) -> Self {
        Self {
            source_labels: rule.source_labels.clone(),
            separator: rule.separator.clone(),
            regex: rule.regex.clone(),
            modulus: rule.modulus,
            target_label: rule.target_label.clone(),
            replacement: rule.replacement.clone(),
            action: rule.action.to_string(),
        }
    }
}

fn needs_pages() -> Failure {
    let text = "it has too many targets for one response; upgrade the process that asks";
    Failure::new(FailureKind::Unsupported, "err-varve-newer-call", text)
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde gives a reference")]
const fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// A question or an answer as it travels.
pub(crate) fn pack(message: &impl Serialize) -> Bytes {
    let json = serde_json::to_vec(message).expect("texts and numbers are always JSON");
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(&json).expect("memory takes everything");
    Bytes::from(packed.finish().expect("memory takes everything"))
}

/// Reads what [`pack`] has written.
///
/// # Errors
/// When something else has.
pub(crate) fn unpack<T: DeserializeOwned>(message: &[u8]) -> Result<T, Failure> {
    let mut json = Vec::new();
    let unpacked = GzDecoder::new(message).take(ANSWER_BYTES_MAX).read_to_end(&mut json);
    let read = unpacked
        .map_err(|error| error.to_string())
        .and_then(|_| serde_json::from_slice(&json).map_err(|error| error.to_string()));
    read.map_err(|error| {
        let text =
            format!("cannot decode a targets message from a gateway of another version: {error}");
        Failure::new(FailureKind::Unsupported, "err-varve-newer-call", text)
    })
}
