//! Turns all parts of a merged result into streams, for a caller that joins them with other steps.

use cluster::client::FragmentStream;
use model::Failure;
use promql::roster::Roster;

use super::computation::Computed;
use super::input::ClusterResponse;
use super::scan::without_replica_labels;
use super::{InputReader, MergeInput, MergedAnswer};

impl MergedAnswer {
    /// Also runs the part that was left to a cluster among `inputs`.
    ///
    /// # Errors
    /// When that cluster fails, or the query exceeds a limit.
    pub(crate) async fn into_streams(
        self,
        inputs: &[MergeInput<'_>],
    ) -> Result<Vec<FragmentStream>, Failure> {
        let Self { direct, mut streams } = self;
        let current = inputs.iter().find(|input| input.until_ms.is_none());
        let Some((input, direct)) = current.zip(direct) else { return Ok(streams) };
        let InputReader::Cluster(reader) = &input.reader else { return Ok(streams) };
        let response = ClusterResponse::receive(&**reader, direct).await?;
        let mut parts = Computed::of_sources(&response);
        if let Some(first) = parts.first_mut() {
            first.add_report(&response.answers);
        }
        for mut part in parts {
            // An external label of the cluster can be a replica label.
            let shown = |labels| without_replica_labels(labels, &input.replica_labels);
            let series = part.roster.series.iter().map(shown).collect();
            part.roster = Roster::shared(series);
            streams.push(part.into_stream());
        }
        Ok(streams)
    }
}
