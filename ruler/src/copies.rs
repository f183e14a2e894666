//! What a copy of a cluster may send.

use alerting::alert::ALERT_NAME;
use model::Labels;

/// Reports a copy of the cluster, and the copy's own silence.
pub(crate) const CONTESTED: &str = "VarveArchiveContested";

/// Whether a copy of a cluster notifies of an alert. It has the receivers of the original, but not its samples.
pub(crate) fn is_sent_by_copy(labels: &Labels) -> bool {
    labels.get(ALERT_NAME) == Some(CONTESTED)
}
