//! The response to `Series`. As in remote read, each page is a query of its own, so a slow client holds one page but no admission
//! permit. Chunks are encoded when the client takes them.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use model::{Failure, Labels, Tenants, Tier, TimeRange};
use promql::usage::LabelUse;
use prost::Message;
use proto::thanos as pb;
use proto::thanos::series_response::Result as SeriesResult;
use sources::ONLY_ARCHIVE_WARNING;

use super::chunks::ChunkLayout;
use super::request::{LabelView, StoreRead};
use super::{entries_max, label_set};
use crate::engine::read::Pages;
use crate::engine::read::with_rollups::{StoredPage, StoredSeries};
use crate::http::QueryApi;
use crate::query::limiter::QueryLimiter;
use crate::query::waiting::selector_bytes;
use crate::usage::ReaderKind;

/// A message ends after so many bytes of chunks. gRPC clients accept four times as much by default.
const MESSAGE_BYTES: usize = 1 << 20;

type Results = BoxStream<'static, Result<SeriesResult, Failure>>;

/// A response that is being sent.
struct SeriesAnswer {
    api: Arc<QueryApi>,
    tenants: Tenants,
    range: TimeRange,
    view: LabelView,
    pages: Pages,
    layout: ChunkLayout,
    window_ms: i64,
    /// Tiers up to this one need no further warning.
    reported: Tier,
    /// The other warnings that were sent.
    warnings: BTreeSet<String>,
    series_left: usize,
}

/// Finds the series of `read`, and returns their messages in the order of their labels.
pub(super) async fn stream(
    api: Arc<QueryApi>,
    read: StoreRead,
    asked: &pb::SeriesRequest,
) -> Result<Results, Failure> {
    let StoreRead { stored, view, .. } = read;
    let (tenants, range, shown) = (stored.tenants.clone(), stored.range, view.clone());
    let (query_api, engine) = (&*api, &*api.engine);
    let range_ms = range.end_ms.saturating_sub(range.start_ms);
    engine.check_selectors(&tenants, std::slice::from_ref(&stored.matchers), range_ms)?;
    let reader = ReaderKind::RemoteRead.into();
    engine.usage().record(&tenants, &stored.matchers, LabelUse::ALL, &reader);
    let held_bytes = selector_bytes(&stored.matchers);
    let pages = engine.as_query_holding(&tenants, held_bytes, |limiter| async move {
        let pages = engine.pages(stored, move |labels| shown.show(labels), &limiter);
        Ok((query_api.gather_list(pages).await?, take_warnings(&limiter)))
    });
    let (pages, first) = pages.await?;
    let warnings = first.iter().cloned().collect();
    let (layout, window_ms) = (ChunkLayout::of(&asked.aggregates), asked.max_resolution_window);
    let (reported, series_left) = (Tier::Raw, entries_max(asked.limit));
    let answer = SeriesAnswer {
        api,
        tenants,
        range,
        view,
        pages,
        layout,
        window_ms,
        reported,
        warnings,
        series_left,
    };
    let pages = stream::try_unfold(answer, |mut answer| async move {
        Ok::<_, Failure>(Box::pin(answer.next()).await?.map(|page| (page, answer)))
    });
    let first = stream::iter(first.into_iter().map(SeriesResult::Warning).map(Ok));
    Ok(first.chain(pages.try_flatten()).boxed())
}

/// Callers may fail on any warning, and expect a store of the archive to lack recent samples.
fn take_warnings(limiter: &QueryLimiter) -> Vec<String> {
    let mut warnings = limiter.take_warnings();
    warnings.retain(|warning| !warning.starts_with(ONLY_ARCHIVE_WARNING));
    warnings
}

impl SeriesAnswer {
    /// The messages of the next page.
    async fn next(&mut self) -> Result<Option<Results>, Failure> {
        if self.pages.is_done() || self.series_left == 0 {
            return Ok(None);
        }
        let (engine, pages) = (&*self.api.engine, &mut self.pages);
        let (range, window_ms) = (self.range, self.window_ms);
        let page = engine.as_query(&self.tenants, |limiter| async move {
            let page = pages.next_with_rollups(engine, &limiter, range, window_ms).await?;
            Ok((page, take_warnings(&limiter)))
        });
        let (StoredPage { series, coarsest, memory }, mut warnings) = page.await?;
        warnings.retain(|warning| self.warnings.insert(warning.clone()));
        warnings.extend(self.warning(coarsest));
        let warnings = warnings.into_iter().map(SeriesResult::Warning);
        let mut shown = show(series, &self.view);
        let mut names: Vec<&Labels> = shown.iter().map(|(labels, _)| labels).collect();
        names.dedup();
        let first_omitted = names.get(self.series_left).map(|labels| Labels::clone(labels));
        self.series_left = self.series_left.saturating_sub(names.len());
        shown.retain(|(labels, _)| first_omitted.as_ref().is_none_or(|omitted| labels < omitted));
        let layout = self.layout;
        let results = shown.into_iter().flat_map(move |(labels, series)| {
            let _charged_until_sent = &memory;
            messages(label_set(&labels), layout.chunks(series))
        });
        Ok(Some(stream::iter(warnings.chain(results).map(Ok)).boxed()))
    }

    /// A store gateway would omit data that is coarser than requested. It is sent here, and Thanos Query would present
    /// it as raw. A client that reads all aggregates sees their windows itself.
    fn warning(&mut self, tier: Tier) -> Option<String> {
        let is_expected =
            self.layout == ChunkLayout::ALL || tier.resolution_ms() <= Some(self.window_ms);
        if is_expected || tier <= self.reported {
            return None;
        }
        self.reported = tier;
        let name = tier.name();
        Some(format!(
            "Varve has only data that is downsampled to {name} for part of this time range, so the result may be \
             approximate or have gaps; to accept that, set max_source_resolution={name}, and use ranges of at least \
             twice that length"
        ))
    }
}

/// The series with the labels that the client sees, sorted. Replicas stay separate, so that Thanos deduplicates them.
fn show(page: BTreeMap<Labels, StoredSeries>, view: &LabelView) -> Vec<(Labels, StoredSeries)> {
    let mut shown = BTreeMap::new();
    for (stored, series) in page.into_iter().filter(|(_, series)| !series.is_empty()) {
        let Some((labels, replica)) = view.show(&stored).zip(view.external.show(&stored)) else {
            continue;
        };
        match shown.entry((labels.into_owned(), replica.into_owned())) {
            Entry::Vacant(entry) => {
                entry.insert(series);
            }
            // It was stored both with and without the external labels.
            Entry::Occupied(mut entry) => entry.get_mut().merge(series),
        }
    }
    shown.into_iter().map(|((labels, _), series)| (labels, series)).collect()
}

/// One series, in as many messages as its chunks need.
fn messages(
    set: pb::LabelSet,
    chunks: impl Iterator<Item = pb::TimedChunk>,
) -> impl Iterator<Item = SeriesResult> {
    let mut rest = chunks.peekable();
    std::iter::from_fn(move || {
        rest.peek()?;
        let (mut chunks, mut bytes) = (vec![], 0);
        while let Some(chunk) = rest.next_if(|_| bytes < MESSAGE_BYTES) {
            bytes += chunk.encoded_len();
            chunks.push(chunk);
        }
        Some(SeriesResult::Series(pb::Series { labels: set.labels.clone(), chunks }))
    })
}
