//! Series, labels, metadata and exemplars of a store. A request has one selector, so several take a call each.

use cluster::client::node::{IndexQuery, IndexQueryKind};
use cluster::client::{FamilyMetadata, SeriesExemplars};
use model::exemplar::Exemplar;
use model::matcher::satisfies;
use model::metadata::FAMILY_KINDS;
use model::{Labels, Matcher, Tier, TimeRange};
use promql::account::Account;
use promql::roster::labels_bytes;
use proto::thanos as pb;
use proto::thanos::exemplars_response::Result as ExemplarsPart;
use proto::thanos::metadata_response::Result as MetadataPart;

use super::call::Call;
use super::info::StoreDescription;
use super::{ABORT, ThanosStoreClient, clamp, label_set, unknown_message};
use crate::charge::Charge;
use crate::query_api::selector::NameSyntax;
use crate::{Endpoint, FetchedList, SampleRequest, SourceApi, SourceError};

/// Collects the responses to one query.
struct Listing<'a> {
    endpoint: &'a Endpoint,
    account: &'a Account,
    store: &'a StoreDescription,
    range: TimeRange,
    /// 0 for all.
    limit: usize,
    found: FetchedList,
    charge: Charge,
}

pub(super) async fn list(
    client: &ThanosStoreClient,
    endpoint: &Endpoint,
    query: &IndexQuery,
    account: &Account,
) -> Result<FetchedList, SourceError> {
    let mut selectors: Vec<_> = query.request.matcher_sets.iter().map(Vec::as_slice).collect();
    if selectors.is_empty() || matches!(query.subject, IndexQueryKind::Metadata(_)) {
        selectors = vec![&[]];
    }
    let store = &*client.info.get(endpoint, account).await?;
    let (range, charge) = (clamp(query.request.range), Charge::new(account));
    let (found, limit) = (FetchedList::default(), query.request.limit);
    let mut listing = Listing { endpoint, account, store, range, limit, found, charge };
    selectors.retain(|matchers| store.may_match(matchers));
    for (i, matchers) in selectors.iter().enumerate() {
        match &query.subject {
            IndexQueryKind::Series => listing.series(client, matchers).await?,
            IndexQueryKind::LabelNames => listing.labels(None, matchers).await?,
            IndexQueryKind::LabelValues(name) => listing.labels(Some(name), matchers).await?,
            IndexQueryKind::Metadata(family) if store.advertised.serves(SourceApi::Metadata) => {
                listing.metadata(family.as_deref()).await?;
            }
            IndexQueryKind::Exemplars if store.advertised.serves(SourceApi::Exemplars) => {
                listing.exemplars(matchers, &selectors[..i]).await?;
            }
            _ => {}
        }
    }
    let FetchedList { answer, warnings, .. } = listing.found;
    Ok(FetchedList::new(answer, warnings, limit))
}

impl Listing<'_> {
    async fn series(
        &mut self,
        client: &ThanosStoreClient,
        matchers: &[Matcher],
    ) -> Result<(), SourceError> {
        let request = SampleRequest {
            matchers,
            range: self.range,
            reads_samples: false,
            resolution: Tier::Raw,
            account: self.account,
        };
        let fetched = client.series(self.endpoint, request, self.limit).await?;
        self.charge.grow(fetched.labels().iter().map(labels_bytes).sum())?;
        self.found.answer.series.extend_from_slice(fetched.labels());
        self.warn(fetched.warnings.clone())
    }

    /// The values of the label `name`, or else the label names.
    async fn labels(
        &mut self,
        name: Option<&str>,
        matchers: &[Matcher],
    ) -> Result<(), SourceError> {
        if !self.store.may_have(matchers, self.range) {
            return Ok(());
        }
        let matchers = if matchers.is_empty() { vec![] } else { self.store.matchers(matchers) };
        let TimeRange { start_ms: start, end_ms: end } = self.range;
        let limit = i64::try_from(self.limit).unwrap_or(0);
        let mut call = if let Some(name) = name {
            let sent = pb::LabelValuesRequest {
                label: name.to_owned(),
                partial_response_disabled: true,
                partial_response_strategy: ABORT,
                start,
                end,
                matchers,
                limit,
                ..Default::default()
            };
            Call::start(self.endpoint, "/thanos.Store/LabelValues", &sent, self.account).await?
        } else {
            let sent = pb::LabelNamesRequest {
                partial_response_disabled: true,
                partial_response_strategy: ABORT,
                start,
                end,
                matchers,
                limit,
                ..Default::default()
            };
            Call::start(self.endpoint, "/thanos.Store/LabelNames", &sent, self.account).await?
        };
        let pb::LabelsResponse { items, warnings } = call.single().await?;
        drop(call);
        self.charge.grow(texts_bytes(&items))?;
        self.found.answer.texts.extend(items);
        self.warn(warnings)
    }

    async fn metadata(&mut self, family: Option<&str>) -> Result<(), SourceError> {
        let metric = family.unwrap_or_default().to_owned();
        let sent = pb::MetadataRequest { metric, limit: -1, partial_response_strategy: ABORT };
        let method = "/thanos.Metadata/MetricMetadata";
        let mut call = Call::start(self.endpoint, method, &sent, self.account).await?;
        while let Some(pb::MetadataResponse { result }) = call.next().await? {
            match result.ok_or_else(unknown_message)? {
                MetadataPart::Metadata(families) => self.add_families(families)?,
                MetadataPart::Warning(warning) => self.warn(vec![warning])?,
            }
        }
        Ok(())
    }

    fn add_families(&mut self, received: pb::Families) -> Result<(), SourceError> {
        for (family, pb::Descriptions { descriptions }) in received.families {
            let Some(pb::Description { r#type, help, unit }) = descriptions.into_iter().next()
            else {
                continue;
            };
            self.charge.grow(texts_bytes([&family, &help, &unit]))?;
            let kind = FAMILY_KINDS.into_iter().find(|kind| *kind == r#type).unwrap_or("unknown");
            self.found.answer.families.push(FamilyMetadata { family, kind, help, unit });
        }
        Ok(())
    }

    /// Skips the series of `earlier` selectors.
    async fn exemplars(
        &mut self,
        matchers: &[Matcher],
        earlier: &[&[Matcher]],
    ) -> Result<(), SourceError> {
        // A sidecar passes the query to Prometheus unchanged, where no series has the external labels.
        let stored = self.store.stored_matchers(matchers);
        let sent = pb::ExemplarsRequest {
            query: NameSyntax::Quoted.selectors(&[stored]).concat(),
            start: self.range.start_ms,
            end: self.range.end_ms,
            partial_response_strategy: ABORT,
        };
        let method = "/thanos.Exemplars/Exemplars";
        let mut call = Call::start(self.endpoint, method, &sent, self.account).await?;
        while let Some(pb::ExemplarsResponse { result }) = call.next().await? {
            match result.ok_or_else(unknown_message)? {
                ExemplarsPart::Series(series) => {
                    let labels = label_set(series.labels.unwrap_or_default())?;
                    let is_known = earlier.iter().any(|it| satisfies(&labels, it));
                    if satisfies(&labels, matchers) && !is_known {
                        self.add_exemplars(labels, series.exemplars)?;
                    }
                }
                ExemplarsPart::Warning(warning) => self.warn(vec![warning])?,
            }
        }
        Ok(())
    }

    fn add_exemplars(
        &mut self,
        labels: Labels,
        received: Vec<pb::Exemplar>,
    ) -> Result<(), SourceError> {
        let mut exemplars = vec![];
        for it in received.into_iter().filter(|it| self.range.contains(it.timestamp)) {
            let labels = label_set(it.labels.unwrap_or_default())?;
            self.charge.grow(size_of::<Exemplar>() + labels_bytes(&labels))?;
            exemplars.push(Exemplar { labels, value: it.value, timestamp_ms: it.timestamp });
        }
        if !exemplars.is_empty() {
            self.charge.grow(size_of::<SeriesExemplars>() + labels_bytes(&labels))?;
            self.found.answer.exemplars.push(SeriesExemplars { labels, exemplars });
        }
        Ok(())
    }

    fn warn(&mut self, warnings: Vec<String>) -> Result<(), SourceError> {
        self.charge.grow(texts_bytes(&warnings))?;
        self.found.warnings.extend(warnings);
        Ok(())
    }
}

fn texts_bytes<'a>(texts: impl IntoIterator<Item = &'a String>) -> usize {
    texts.into_iter().map(|text| size_of::<String>() + text.len()).sum()
}
