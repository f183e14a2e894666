//! Reports warnings about accepted writes in the response, the log and the cluster status. Few senders show a successful
//! response to anybody, so the response alone is not enough.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::http::HeaderMap;
use chassis::form::Form;
use chassis::problems::{ProblemHandle, ProblemKind, Problems};
use chassis::status::{WARNING, printable};
use chassis::{Context, tenant};
use cluster::client::HaPairsClient;
use cluster::origins::OriginSample;
use model::{Clock, TenantId};
use parking_lot::Mutex;

use super::WriteApi;
use super::rejection_log::Sender;
use super::response::TEXT_BYTES_MAX;
use crate::origins::Subject;
use crate::warnings::{Warning, WarningKind};

/// How long the status shows a warning after its last request: longer than the intervals of senders.
const SHOWN_FOR: Duration = Duration::from_mins(5);

/// Gateways sample the start of each interval. It is aligned to the clock, so that they sample the same moments, and it drifts
/// against the intervals of senders, so that each of them gets a turn.
const COMPARISON_INTERVAL_MS: i64 = 4_637;

const PAUSE_AFTER_ERROR: Duration = Duration::from_mins(1);

/// Shows the latest warning of each kind as a problem of this process. Clones share their state.
#[derive(Debug, Clone)]
pub(super) struct WarningStatus {
    problems: Problems,
    handles: Arc<Mutex<BTreeMap<ProblemKind, ProblemHandle>>>,
}

impl WriteApi {
    /// The warning about a tenant header that has no effect.
    pub(super) fn tenant_warning(&self, request: &Request) -> Option<Warning> {
        let has_tenancy = self.config.tenancy_enabled;
        let text = tenant::ignored_header(request, has_tenancy).or_else(|| {
            let value = request.headers().get("x-scope-orgid").filter(|_| !has_tenancy)?;
            let value = String::from_utf8_lossy(value.as_bytes());
            (!value.is_empty() && value != TenantId::anonymous().as_str()).then(|| {
                format!(
                    "the header X-Scope-OrgID: {value:.150} is ignored, because tenancy is disabled, so all its values share the \
                     same series; use --tenancy.enabled, replace the header with a label, or remove it"
                )
            })
        })?;
        Some(Warning { kind: WarningKind::TenantHeaderIgnored, text })
    }

    /// Compares samples of the input with those of other gateways, forever. It sends nothing while there are none.
    pub(crate) async fn compare_origins(&self, client: &HaPairsClient, clock: &dyn Clock) {
        let cache = self.distributor.cache();
        let origins = &cache.origins;
        loop {
            origins.sampled.notified().await;
            let pause_ms =
                COMPARISON_INTERVAL_MS - clock.now_ms().rem_euclid(COMPARISON_INTERVAL_MS);
            tokio::time::sleep(Duration::from_millis(pause_ms.unsigned_abs())).await;
            let pending = origins.take();
            if pending.is_empty() {
                continue;
            }
            let samples: Vec<OriginSample> = pending.iter().map(|it| it.sample).collect();
            let Ok(conflicts) = client.compare(origins.gateway, &samples).await else {
                // Without a leader, or with an older one, the samples are discarded.
                tokio::time::sleep(PAUSE_AFTER_ERROR).await;
                continue;
            };
            let conflicts: HashSet<u64> = conflicts.into_iter().collect();
            for it in pending.into_iter().filter(|it| conflicts.contains(&it.sample.key)) {
                if it.subject == Subject::Spelling {
                    cache.remove(origins.mark_changed(it.sample.key).as_slice());
                } else {
                    origins.add_conflict(it.sender);
                }
                let warning = it.subject.warning(&it.example);
                self.report_warnings(&Sender::of_tenant(it.tenant), warning.as_slice());
            }
        }
    }

    /// Logs the warnings about a request, and shows them in the status.
    pub(super) fn report_warnings(&self, sender: &Sender, warnings: &[Warning]) {
        for Warning { kind, text } in warnings {
            let text = format!("{text} (sent by {sender})");
            self.rejections.warn(sender, kind.name(), &text);
            if let Some(problem) = kind.problem() {
                let minutes = SHOWN_FOR.as_secs() / 60;
                let text = format!("{text}; after that, wait {minutes} minutes for this to clear");
                self.warning_status.show(problem, text);
            }
        }
    }
}

impl WarningStatus {
    pub(super) fn new(context: &Context) -> Self {
        Self { problems: context.problems.clone(), handles: Arc::default() }
    }

    fn show(&self, kind: ProblemKind, message: String) {
        let create = || self.problems.handle(kind).with_expiry(SHOWN_FOR);
        self.handles.lock().entry(kind).or_insert_with(create).report(Some(message));
    }
}

/// The warning about `extra_label` in remote write or OTLP. Adding the label would rename the series of existing senders.
pub(super) fn extra_label(request: &Request) -> Option<Warning> {
    let is_absent = Form::of_url(request).extra_labels().is_ok_and(|labels| labels.is_empty());
    let text = "the parameter extra_label has no effect on remote write and OTLP, so series are stored without the label; set it \
                in the sender, such as with external_labels or vmagent's -remoteWrite.label";
    (!is_absent).then(|| Warning { kind: WarningKind::ExtraLabelIgnored, text: text.to_owned() })
}

/// The response headers for `warnings`.
pub(super) fn headers(warnings: &[Warning]) -> HeaderMap {
    warnings.iter().map(|warning| (WARNING, printable(&warning.text, TEXT_BYTES_MAX))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_status_shows_a_warning_until_it_is_no_longer_repeated() {
        let (context, kind) = (Context::system(), ProblemKind::HaPairDuplicated);
        let status = WarningStatus::new(&context);
        let shown = || context.problems.current().remove(&kind);
        for _ in 0..2 {
            for message in ["first", "second"] {
                status.show(kind, message.to_owned());
                tokio::time::sleep(SHOWN_FOR * 3 / 4).await;
                assert_eq!(shown().as_deref(), Some(message));
            }
            tokio::time::sleep(SHOWN_FOR / 2).await;
            assert_eq!(shown(), None);
        }
    }
}
