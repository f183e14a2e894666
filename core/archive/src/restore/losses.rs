//! The samples that a restore could not recover, by region and time.
//!
//! Like [`crate::gaps`], they fail the queries that need them until an operator accepts the loss. They have exact times
//! instead of days, because they are mostly of the current day, whose other times alerts and dashboards need.

use std::collections::BTreeMap;

use model::closed_days::{ClosedSpan, Closing};
use model::{Day, Failure, FailureKind, Region, TimestampMs};
use object_store::path::Path;

use crate::copies::{CopiedDay, CopyGap, CopyInventory, CopyManifest, lineage};
use crate::error::ArchiveError;
use crate::hand_over::{FinishedMerge, Shipment};
use crate::inbox::ShipmentObject;
use crate::merges::Merges;
use crate::store::ArchiveStore;

const FOLDER: &str = "unrestored";

/// Losses that a message names.
const NAMED_MAX: usize = 5;

/// The recorded losses of an archive.
#[derive(Debug, Clone)]
pub struct RestoreLosses {
    store: ArchiveStore,
}

impl RestoreLosses {
    /// Those of the archive in `store`.
    #[must_use]
    pub const fn new(store: ArchiveStore) -> Self {
        Self { store }
    }

    /// Records losses. Recording one again changes nothing.
    pub(super) async fn record(&self, losses: &[CopyGap]) -> Result<(), ArchiveError> {
        for path in losses.iter().map(path_of) {
            self.store.put(&path, "{}".into()).await?;
        }
        Ok(())
    }

    /// Records and returns the samples of an object that cannot be read. `None` if it no longer exists: it was merged,
    /// replaced, or recorded by another compactor.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn record_damaged(
        &self,
        object: &ShipmentObject,
    ) -> Result<Option<CopyGap>, ArchiveError> {
        match self.store.find(&object.path).await? {
            Some(_) => self.record(&[samples_of(object)]).await.map(|()| Some(samples_of(object))),
            None => Ok(None),
        }
    }

    /// All of them, oldest first.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn recorded(&self) -> Result<Vec<CopyGap>, ArchiveError> {
        let objects = self.store.list(&Path::from(FOLDER)).await?;
        let mut paths: Vec<Path> = objects.into_iter().map(|it| it.location).collect();
        paths.sort_unstable();
        Ok(paths.iter().filter_map(loss_of).collect())
    }

    /// What an operator has to know about them, if there are any.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn problem(&self) -> Result<Option<String>, ArchiveError> {
        Ok(Self::failure(&self.recorded().await?).map(|it| it.to_string()))
    }

    /// The error for these losses; `None` without any.
    #[must_use]
    pub fn failure(losses: &[CopyGap]) -> Option<Failure> {
        let mut named: Vec<_> = losses.iter().take(NAMED_MAX).map(ToString::to_string).collect();
        if losses.len() > NAMED_MAX {
            named.push(format!("and {} more", losses.len() - NAMED_MAX));
        }
        (!losses.is_empty()).then(|| {
            let text = format!(
                "the restore found damaged or missing objects, so samples may be missing: {}; queries and rules that read \
                 these times fail; run `varve archive accept-loss` to query what is left",
                named.join(", ")
            );
            Failure::new(FailureKind::Corrupt, "err-varve-archive-incomplete", text)
        })
    }

    /// Deletes the records, and returns them.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn accept(&self) -> Result<Vec<CopyGap>, ArchiveError> {
        let losses = self.recorded().await?;
        for path in losses.iter().map(path_of) {
            self.store.delete(&path).await?;
        }
        Ok(losses)
    }
}

/// The region and times of a shipment or a recovery copy. A shipment may also have late samples from earlier in its day.
#[must_use]
pub fn samples_of(object: &ShipmentObject) -> CopyGap {
    match CopiedDay::of(&object.path) {
        Some(copy) => copy.gap(),
        None => within(&object.shipment, object.shipment.span),
    }
}

/// The shipments that the owner has written, and that are neither merged nor in the inbox. An earlier restore has checked
/// lower lineages.
pub(super) async fn missing_shipments(
    merges: &Merges,
    newest: &FinishedMerge,
    inbox: &[ShipmentObject],
    manifests: &[CopyManifest],
) -> Result<Vec<CopyGap>, ArchiveError> {
    let present = || inbox.iter().map(|it| &it.shipment);
    // Each log ships a day that is not archived from its beginning.
    let mut known: Vec<_> = present().filter(|it| it.day > newest.archived).cloned().collect();
    for manifest in manifests.iter().filter(|it| lineage(it.log.generation) >= newest.lineage) {
        let (log, region) = (manifest.log, &manifest.region);
        for (&day, &ClosedSpan { from, to }) in &manifest.shipped {
            // An empty span at the expected end turns a missing last shipment into a hole.
            let mut spans = vec![ClosedSpan { from: to, to }];
            if day <= newest.archived {
                spans.push(ClosedSpan { from: Closing::NONE, to: from });
                spans.extend(
                    present().filter(|it| (it.log, it.day) == (log, day)).map(|it| it.span),
                );
                let mut number = manifest.merge;
                while number < newest.number && from.joined(spans.iter().copied()) < to {
                    number += 1;
                    let merge = merges.finished(number).await?.filter(|it| it.merged.day() == day);
                    spans.extend(merge.map(|it| it.receipt(log).spans).unwrap_or_default());
                }
                spans.retain(|span| span.from <= to);
            }
            let nothing_since = Day::NONE;
            let shipment =
                |span| Shipment { log, day, span, nothing_since, region: region.clone() };
            known.extend(spans.into_iter().map(shipment));
        }
    }
    known.retain(|it| lineage(it.log.generation) >= newest.lineage);
    Ok(holes(known))
}

/// What a `region` without any manifest lacks, judging by the copies that lineage `owner` has of other regions.
pub(super) fn uncopied(copies: &CopyInventory, region: Region, owner: u32) -> Option<CopyGap> {
    let all = copies.objects.iter().map(|it| &it.copy);
    let own = all.filter(|it| lineage(it.log.generation) >= owner);
    let start_ms = own.clone().map(|it| it.oldest_ms).min()?;
    let end_ms = own.map(|it| it.newest_ms).max()?;
    (!region.is_empty()).then_some(CopyGap { region, start_ms, end_ms })
}

fn holes(mut shipments: Vec<Shipment>) -> Vec<CopyGap> {
    shipments.sort_by_key(|it| it.span);
    let (mut reached, mut missing) = (BTreeMap::new(), Vec::new());
    for shipment in &shipments {
        let has = reached.entry((shipment.log, shipment.day)).or_insert(Closing::NONE);
        if shipment.span.from > *has {
            missing.push(within(shipment, ClosedSpan { from: *has, to: shipment.span.from }));
        }
        *has = shipment.span.to.max(*has);
    }
    missing
}

fn within(shipment: &Shipment, span: ClosedSpan) -> CopyGap {
    let first_ms = shipment.day.previous().end_ms().saturating_add(1);
    let end_ms = shipment.day.end_ms().min(span.to.before_ms.saturating_sub(1));
    let from_ms = span.from.before_ms;
    // Without a newly closed window, it has only late samples.
    let start_ms = if from_ms <= end_ms { from_ms.max(first_ms) } else { first_ms };
    CopyGap { region: shipment.region.clone(), start_ms, end_ms }
}

fn path_of(CopyGap { region, start_ms, end_ms }: &CopyGap) -> Path {
    Path::from_iter([FOLDER, &format!("v1_{start_ms}_{end_ms}_{region}")])
}

fn loss_of(path: &Path) -> Option<CopyGap> {
    let mut fields = path.filename()?.strip_prefix("v1_")?.split('_');
    let mut time = || fields.next()?.parse::<TimestampMs>().ok();
    let (start_ms, end_ms) = (time()?, time()?);
    Some(CopyGap { region: Region::parse(fields.next()?)?, start_ms, end_ms })
}
