//! Streams raw samples from the archive and the partitions.
//!
//! SQL needs no order. So unlike remote read, this passes tiles on as they arrive, and selects series once for each piece of the
//! time range. Each piece is a separate read, not part of one snapshot. A slow consumer slows the sources down.

use std::sync::Arc;

use futures::stream::{self, BoxStream, StreamExt};
use model::{Failure, FailureKind, TimeRange};
use promql::annotation::{Annotation, Level};
use promql::fragment::{SeriesPage, StoredPart};
use promql::tile::series_column;
use sql::source::{LabeledTile, TileSource};
use tokio::sync::mpsc::{Sender, channel};
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;

use super::Reads;
use super::raw_days::RawDays;
use crate::query::limiter::canceled;
use crate::storage::open_fragment::unordered::UnorderedTiles;
use crate::storage::selection::StoredSelection;

/// Tiles that wait for the query's thread. One has about a megabyte.
const TILES_AHEAD: usize = 2;

/// The samples of one scan.
#[derive(Debug)]
pub(super) struct StoredRead {
    pub(super) reads: Arc<Reads>,
    pub(super) days: Vec<RawDays>,
    pub(super) range: TimeRange,
}

impl TileSource for StoredRead {
    fn read(self: Arc<Self>) -> BoxStream<'static, Result<LabeledTile, Failure>> {
        // Starts at the first poll, so that the second side of a join holds nothing while the first is read.
        stream::iter([self]).flat_map(Self::start).boxed()
    }
}

impl StoredRead {
    fn start(self: Arc<Self>) -> BoxStream<'static, Result<LabeledTile, Failure>> {
        let (sender, mut tiles) = channel(TILES_AHEAD);
        let runtime = self.reads.runtime.clone();
        let span = self.reads.span.clone();
        let sending = async move { self.send_all(&sender).await };
        let task = AbortOnDropHandle::new(runtime.spawn(sending.instrument(span)));
        // Only the result of the task shows that the tiles are complete.
        let end = stream::once(task).filter_map(|result| async move {
            result.unwrap_or_else(|_| Err(canceled().failure)).err().map(Err)
        });
        stream::poll_fn(move |context| tiles.poll_recv(context)).map(Ok).chain(end).boxed()
    }

    async fn send_all(&self, sender: &Sender<LabeledTile>) -> Result<(), Failure> {
        for days in &self.days {
            for TimeRange { start_ms, end_ms } in days.pieces(self.range) {
                // A read of both sides would buffer all that the partitions send.
                let since_ms = self
                    .reads
                    .engine
                    .archive_client()
                    .complete()
                    .start_ms
                    .clamp(start_ms, end_ms + 1);
                self.send(days, TimeRange::new(start_ms, since_ms - 1), sender).await?;
                self.send(days, TimeRange::new(since_ms, end_ms), sender).await?;
            }
        }
        Ok(())
    }

    async fn send(
        &self,
        days: &RawDays,
        range: TimeRange,
        sender: &Sender<LabeledTile>,
    ) -> Result<(), Failure> {
        if range.is_empty() {
            return Ok(());
        }
        let (Reads { engine, limiter, .. }, tenant) = (&*self.reads, &days.tenant);
        let selection = StoredSelection {
            tenants: tenant.id().clone().into(),
            matchers: days.matchers.clone(),
            range,
        };
        let fragment = selection.fragment(StoredPart::Page(SeriesPage::default()));
        let mut tiles = UnorderedTiles(engine.open_fragment(fragment, limiter).await?);
        let mut buffer = vec![];
        while let Some((roster, tile)) = tiles.next().await? {
            let mut series = Vec::with_capacity(tile.num_rows());
            for number in series_column(&tile)? {
                series.push(tenant.labels(&roster.series[*number as usize], &mut buffer));
            }
            sender
                .send(LabeledTile { series, samples: Some(tile) })
                .await
                .map_err(|_| canceled())?;
        }
        let annotations = limiter.take_annotations();
        let warnings = annotations.iter().filter(|it| it.level == Level::Warning);
        self.reads.notes.warnings.lock().extend(warnings.map(|it| it.text.clone()));
        let Some(day) = annotations.iter().find_map(Annotation::thinned_until) else {
            return Ok(());
        };
        let text = format!(
            "raw samples up to {day} expired while the query was running; select a later time, or use promql()"
        );
        Err(Failure::new(FailureKind::Execution, "err-varve-sql-samples-expired", text))
    }
}
