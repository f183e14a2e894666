//! Stands in for the ingesters in a querier that has only an archive.
//!
//! It is one empty partition that is complete after the archive's newest day. So all earlier times are read from the
//! archive in the usual way, and queries of later ones get a warning.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use cluster::client::{
    Cardinality, FamilyMetadata, FragmentStream, LabelCardinalityRequest, SelectedCardinality,
    SeriesExemplars, SeriesRequest,
};
use cluster::{
    AppendAck, Destination, FragmentMessage, IngesterClient, PartitionRoute, RoutingTable,
    RoutingTableWatch,
};
use futures::stream::{self, StreamExt};
use model::{
    Day, Failure, FailureKind, Labels, Matcher, PartitionId, SlotMap, TenantId, Tenants, TimeRange,
    TimestampMs,
};
use promql::annotation::{Annotation, Level};
use promql::fragment::Fragment;
use promql::roster::SharedRoster;

use super::Archive;

const PARTITION: PartitionId = PartitionId(0);

#[derive(Debug)]
struct NoIngesters {
    archive: Archive,
    routes: RoutingTableWatch,
}

impl Archive {
    /// The client for a querier that reads this archive, and belongs to no cluster.
    #[must_use]
    pub fn without_ingesters(&self) -> Arc<dyn IngesterClient> {
        let partitions = vec![PartitionRoute { id: PARTITION, generation: 1 }];
        let routes =
            RoutingTableWatch::new(RoutingTable { slots: SlotMap::even(1, 1), partitions });
        Arc::new(NoIngesters { archive: self.clone(), routes })
    }
}

#[async_trait]
impl IngesterClient for NoIngesters {
    fn routes(&self) -> RoutingTableWatch {
        self.routes.clone()
    }

    async fn append(&self, _: Destination, _: Bytes) -> Result<AppendAck, Failure> {
        Err(Failure::new(FailureKind::Internal, "err-varve-internal", "this querier is read-only"))
    }

    async fn run(&self, fragment: Fragment) -> Result<FragmentStream, Failure> {
        let snapshot = self.archive.snapshot().await?;
        let [since_ms, missing_ms] = [snapshot.archived(), snapshot.shipped()]
            .map(|day| if day == Day::NONE { TimestampMs::MIN } else { day.end_ms() + 1 });
        let extent = match snapshot.shipped() {
            Day::NONE => "has no compacted day yet".to_owned(),
            day => format!("ends with {day} (UTC)"),
        };
        let text = format!(
            "this querier reads only the archive, which {extent}; newer samples are missing unless they were imported or restored"
        );
        let warning = Annotation::new(Level::Warning, text);
        let annotations =
            Vec::from_iter((fragment.needs().end_ms >= missing_ms).then_some(warning));
        let (source, complete) = (PARTITION.into(), TimeRange::new(since_ms, TimestampMs::MAX));
        let messages = [
            FragmentMessage::Roster {
                source,
                roster: SharedRoster::default(),
                complete,
                resume_point: None,
            },
            FragmentMessage::End {
                source,
                samples_read: 0,
                counts: None,
                took: Duration::ZERO,
                annotations,
                store_reads: None,
            },
        ];
        Ok(stream::iter(messages.map(Ok)).boxed())
    }

    async fn series(&self, _: SeriesRequest) -> Result<Vec<Labels>, Failure> {
        Ok(Vec::new())
    }

    async fn label_names(&self, _: SeriesRequest) -> Result<Vec<String>, Failure> {
        Ok(Vec::new())
    }

    async fn label_values(&self, _: &str, _: SeriesRequest) -> Result<Vec<String>, Failure> {
        Ok(Vec::new())
    }

    async fn metadata(
        &self,
        _: &TenantId,
        _: Option<&str>,
    ) -> Result<Vec<FamilyMetadata>, Failure> {
        Ok(Vec::new())
    }

    async fn exemplars(
        &self,
        _: &TenantId,
        _: Vec<Vec<Matcher>>,
        _: TimeRange,
    ) -> Result<Vec<SeriesExemplars>, Failure> {
        Ok(Vec::new())
    }

    async fn cardinality(&self, _: &Tenants, _: usize) -> Result<Cardinality, Failure> {
        Ok(Cardinality::default())
    }

    async fn label_cardinality(
        &self,
        _: LabelCardinalityRequest,
    ) -> Result<SelectedCardinality, Failure> {
        Ok(SelectedCardinality::default())
    }
}
