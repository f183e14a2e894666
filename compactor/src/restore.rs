//! Merges what a restored cluster has inherited ([`archive::restore`]): one merge for each day, newest day first, before
//! any other merge.
//!
//! A cluster whose logs have gone back restores its own orphaned recovery copies in the same way.
//!
//! Inherited shipments are ordinary inputs, and recovery copies follow them. The merge records say which are done, so any
//! compactor continues after a crash, and so does the cluster of another restore.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use archive::Path;
use archive::copies::{CopiedDay, CopyObject, RecoveryCopies};
use archive::hand_over::ArchiveStep;
use archive::inbox::ShipmentObject;
use archive::merges::{AppendError, DayPlan, MergePlan};
use archive::restore::{RestoreLosses, reach_of, samples_of};
use model::{Failure, TimestampMs};
use tracing::{error, info};

use crate::archive::Archive;
use crate::history::{History, ShippedSpan, span_of};

/// The shipments and recovery copies of lost clusters, and of logs that have gone back.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Inherited<'a> {
    pub(crate) archive: &'a Archive,
    pub(crate) history: &'a History,
}

/// The cluster's own shipments that may have samples which its logs have lost: those that existed when this compactor
/// first saw the orphans. Later ones are left to ordinary merges, or a restore would not end while they keep arriving.
#[derive(Debug, Default)]
pub(crate) struct EarlierShipments {
    orphans: BTreeSet<Path>,
    /// Not paths, because an erasure renames the shipments that it rewrites.
    spans: BTreeSet<ShippedSpan>,
}

impl EarlierShipments {
    /// Returns the earlier shipments in `own`, which must have been listed after `orphans`.
    fn select(
        &mut self,
        orphans: &[CopyObject],
        mut own: Vec<ShipmentObject>,
    ) -> Vec<ShipmentObject> {
        // An unknown orphan may be of logs that have gone back since the last listing.
        if orphans.iter().any(|it| !self.orphans.contains(&it.path)) {
            self.orphans = orphans.iter().map(|it| it.path.clone()).collect();
            self.spans = own.iter().map(span_of).collect();
        }
        own.retain(|it| self.spans.contains(&span_of(it)));
        own
    }
}

impl Inherited<'_> {
    /// Whether a restore is in progress.
    pub(crate) fn is_pending(&self) -> bool {
        self.history.newest().is_some_and(|newest| newest.is_restoring)
    }

    /// The recovery copies, in the order in which values count.
    pub(crate) async fn copies(&self) -> Result<Vec<ShipmentObject>, Failure> {
        Ok(self.copy_objects().await?.iter().map(CopyObject::as_shipment).collect())
    }

    async fn copy_objects(&self) -> Result<Vec<CopyObject>, Failure> {
        let Self { archive, history } = self;
        if history.lineage() == 0 && !self.is_pending() && history.set_aside().is_empty() {
            return Ok(Vec::new());
        }
        let all = RecoveryCopies::new(archive.store.clone()).inventory().await?;
        let is_wanted = |it: &&CopyObject| history.is_inherited(it.copy.log) || all.is_orphan(it);
        let mut objects: Vec<_> = all.objects.iter().filter(is_wanted).cloned().collect();
        objects.sort_by_key(|it| Reverse(it.copy.log.generation));
        Ok(objects)
    }

    /// Whether no partition could ship the samples of `object` again.
    pub(crate) fn is_only_source(&self, object: &ShipmentObject) -> bool {
        self.history.is_inherited(object.shipment.log) || CopiedDay::of(&object.path).is_some()
    }

    /// Begins the merge of the newest day that is left, or ends the restore.
    pub(crate) async fn advance(&self, earlier: &mut EarlierShipments) -> Result<(), Failure> {
        let Self { archive, history } = self;
        // Copies first: a cluster that is not fenced yet deletes them after it has shipped their samples.
        let objects = self.copy_objects().await?;
        let mut copies: Vec<_> = objects.iter().map(CopyObject::as_shipment).collect();
        let mut orphans: Vec<_> =
            objects.into_iter().filter(|it| !history.is_inherited(it.copy.log)).collect();
        let is_input = |it: &ShipmentObject| {
            history.is_inherited(it.shipment.log) || history.merge_of(it).is_some()
        };
        let (inbox, own): (Vec<_>, Vec<_>) =
            archive.inbox.list().await?.into_iter().partition(is_input);
        if !orphans.is_empty() {
            // These shipments get no receipt, since their days are not complete.
            copies.extend(earlier.select(&orphans, own));
        }
        copies.retain(|it| !history.has_recovered(&it.path));
        let shipments = inbox.iter().filter(|it| history.merge_of(it).is_none());
        let day = shipments.chain(&copies).map(|it| it.shipment.day).max();
        let Some(mut plan) = day.and_then(|day| history.plan(&inbox, Some(day))) else {
            // Before the end, because nodes begin another restore for any orphan that is left.
            orphans.retain(|it| !self.history.is_set_aside(it.copy.day));
            RecoveryCopies::new(archive.store.clone()).delete_orphans(orphans).await?;
            return self.end().await;
        };
        take_copies(&mut plan, copies);
        archive.merges.begin(MergePlan::Day(self.with_kept_copies(plan).await?)).await?;
        Ok(())
    }

    async fn end(&self) -> Result<(), Failure> {
        match self.archive.merges.append(self.history.newest(), ArchiveStep::EndRestore).await {
            Ok(appended) if !appended.merge.is_restoring => info!("the restore is complete"),
            Ok(_) | Err(AppendError::UnderWay(_)) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// A merge of a day that is set aside takes all of its inputs again, so also its copies.
    pub(crate) async fn with_kept_copies(&self, mut plan: DayPlan) -> Result<DayPlan, Failure> {
        if self.history.is_set_aside(plan.day) {
            take_copies(&mut plan, self.copies().await?);
        }
        Ok(plan)
    }

    /// The newest sample of a lost cluster in these objects of `plan`. A cluster may write for some seconds until it is fenced.
    pub(crate) fn reach_ms(&self, plan: &DayPlan, objects: &[ShipmentObject]) -> TimestampMs {
        let recovered: BTreeSet<_> = plan.recovered.iter().collect();
        let inherited = objects.iter().filter(|it| {
            self.history.is_inherited(it.shipment.log) || recovered.contains(&it.path)
        });
        let now_ms = self.archive.clock.now_ms();
        let reaches =
            inherited.map(|it| reach_of(samples_of(it).range(), now_ms.min(it.written_ms)));
        reaches.max().unwrap_or(TimestampMs::MIN)
    }

    /// Records that an inherited object cannot be read, and moves it away. No partition can ship its samples again.
    pub(crate) async fn put_aside(
        &self,
        object: &ShipmentObject,
        why: &Failure,
    ) -> Result<(), Failure> {
        let losses = RestoreLosses::new(self.archive.store.clone());
        if let Some(samples) = losses.record_damaged(object).await? {
            error!(
                object = %object.path, %samples, error = %why,
                "an object that is being restored is damaged; the restore continues without its samples"
            );
            self.archive.inbox.put_aside(object).await?;
        }
        Ok(())
    }

    /// Deletes the recovery copies once the tables have all of them.
    pub(crate) async fn delete_copies(&self) -> Result<(), Failure> {
        if self.is_pending() {
            return Ok(());
        }
        let copies = self.copies().await?;
        if copies.iter().any(|it| self.history.is_set_aside(it.shipment.day)) {
            return Ok(());
        }
        for lineage in 0..self.history.lineage() {
            RecoveryCopies::new(self.archive.store.clone()).delete_lineage(lineage).await?;
        }
        Ok(())
    }
}

fn take_copies(plan: &mut DayPlan, copies: Vec<ShipmentObject>) {
    let of_day = copies.into_iter().filter(|it| it.shipment.day == plan.day);
    let earlier = std::mem::replace(&mut plan.recovered, of_day.map(|it| it.path).collect());
    // Shipments of the cluster itself.
    plan.recovered.extend(earlier.into_iter().filter(|path| CopiedDay::of(path).is_none()));
}
