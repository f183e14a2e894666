//! The third stage of an archive read: scans the planned inputs, and runs the fragment over them.

use std::sync::Arc;

use ::archive::select::SeriesRange;
use cluster::client::FragmentStream;
use futures::future::{BoxFuture, FutureExt, join};
use model::Tier;
use promql::meter::Meter;
use promql::op::OperatorRuntime;
use tokio::sync::OwnedSemaphorePermit;

use super::super::local_run::{
    self, ArchivedSource, LocalRuntime, OpenSource, read_ahead, wanted_series,
};
use super::super::read_ahead::pages;
use super::super::scan::JoinedSamples;
use super::cost::rollup_bytes;
use super::expired::ExpiredSource;
use super::fetch::PartitionInput;
use super::plan::{ArchiveSearch, ReadPlan, ScanKind, TierPlan};
use super::scan::{TierParts, TierSource};
use super::selection::ArchiveSelection;

/// The result of an archive read.
pub(crate) struct ReadOutput {
    /// The values of the fragment, as the answer of the archive.
    pub(crate) values: FragmentStream,
    /// An answer without series from each partition, with the statistics of the fetch.
    pub(crate) partition_costs: FragmentStream,
}

impl ReadPlan {
    /// Runs the fragment in this process, over the series of `selection` in `shard` and all fetched data.
    pub(super) fn execute(
        self,
        selection: ArchiveSelection,
        shard: &SeriesRange,
        rt: Arc<LocalRuntime>,
        permit: Arc<OwnedSemaphorePermit>,
    ) -> FragmentStream {
        let Self { fragment, fetched, search } = self;
        let ArchiveSelection { samples: archived, rollups: rolled } = selection;
        let ArchiveSearch { tiers, widening, spread, .. } = &*search;
        let TierPlan { cover, samples, rollups, scan } = tiers;
        let Some(scan) = scan.clone() else {
            return local_run::spawn_raw(fragment, fetched.samples, archived, shard, rt, permit);
        };
        widening.annotations(&fragment, cover).into_iter().for_each(|it| rt.annotate(it));
        let (sampled, sample_pages, archived) =
            read_ahead(&fragment, archived, shard, *samples, &rt);
        let (runs, series) = wanted_series(&fragment, rolled.series(), shard);
        let bytes = rollup_bytes(rollups, *spread);
        let PartitionInput { samples: fetched_samples, rollups: fetched_rollups, .. } = fetched;
        let joined = move |meter: &mut Meter<'_>| {
            JoinedSamples::new(fetched_samples, sampled, archived, meter)
        };
        let (open, rollup_pages): (OpenSource, BoxFuture<'static, ()>) = match scan {
            ScanKind::Rollups(layout) => {
                let (pages, rolled) = pages(rolled.reader(runs), bytes, &rt);
                let open = move |meter: &mut Meter<'_>| {
                    let samples = joined(meter)?;
                    let sent = fetched_rollups.unwrap_or_default();
                    let parts = TierParts { series, rolled, samples, sent, layout };
                    Ok(Box::new(TierSource::new(parts, meter)?) as Box<dyn ArchivedSource>)
                };
                (Box::new(open), pages.read().boxed())
            }
            ScanKind::Samples(range) => {
                let (pages, rolled) = pages(rolled.detailed_reader(runs), bytes, &rt);
                let widening = widening.clone();
                let mut expired = cover.parts();
                expired.retain(|part| part.tier != Tier::Raw);
                let open = move |meter: &mut Meter<'_>| {
                    let samples = joined(meter)?;
                    let rolled = (series, rolled);
                    let source =
                        ExpiredSource::new(rolled, &expired, samples, range, &widening, meter)?;
                    Ok(Box::new(source) as Box<dyn ArchivedSource>)
                };
                (Box::new(open), pages.read().boxed())
            }
        };
        let reading = join(sample_pages.read(), rollup_pages).map(|((), ())| ());
        local_run::spawn(fragment, open, reading, rt, permit)
    }
}
