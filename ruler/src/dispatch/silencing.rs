//! Silences that people make, change and end. Once they have an answer, it holds for every flush that begins later.

use alerting::silence::{KnownSilences, PostedSilence, Silence, SilenceError, SilenceLimits};
use chassis::jitter;
use cluster::records::{Condition, RecordWrite, RecordWriteError};
use model::{Failure, TenantId};
use uuid::Uuid;

use super::Dispatcher;
use super::posting::RETRY_INTERVAL;
use super::store::RecordKind;
use crate::records::packed::{pack, unpack};
use crate::records::{contended, read_record};

/// How often a write is tried against others.
const ATTEMPTS_MAX: usize = 10;

/// Why a silence is not changed.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub(crate) enum SilencingError {
    /// What is asked for makes no sense.
    #[error(transparent)]
    Refused(#[from] SilenceError),
    /// It may be changed, or not.
    #[error(transparent)]
    Failed(#[from] Failure),
}

impl Dispatcher {
    /// Makes or edits a silence. Returns its id.
    ///
    /// # Errors
    /// When it is not valid, there is none with the id, or it cannot be written.
    pub(crate) async fn set_silence(
        &self,
        tenant: &TenantId,
        posted: &PostedSilence,
    ) -> Result<String, SilencingError> {
        let own = self.config.limits_of(tenant);
        let limits = SilenceLimits {
            count_max: own.alertmanager_max_silences_count,
            bytes_max: own.alertmanager_max_silence_size_bytes,
        };
        for _ in 0..ATTEMPTS_MAX {
            let edited = self.read_silence(tenant, &posted.id).await?;
            let count = self.known(tenant).await?.alerts.read().silences.iter().count();
            let known = KnownSilences { edited: edited.as_ref().map(|(it, _)| it), count, limits };
            let (new_id, now_ms) = (Uuid::new_v4().to_string(), self.now_ms());
            let silences = posted.clone().set(&known, new_id, now_ms)?;
            let id = silences.first().map(|silence| silence.id.clone()).unwrap_or_default();
            if self.write_silences(tenant, &silences, edited.as_ref()).await? {
                return Ok(id);
            }
            jitter::sleep(RETRY_INTERVAL).await;
        }
        Err(contended("the silence").into())
    }

    /// Ends a silence. One that has ended stays as it is.
    ///
    /// # Errors
    /// When there is none with the id, or it cannot be written.
    pub(crate) async fn expire_silence(
        &self,
        tenant: &TenantId,
        id: &str,
    ) -> Result<(), SilencingError> {
        for _ in 0..ATTEMPTS_MAX {
            let known = self.read_silence(tenant, id).await?;
            let (silence, _) = known.as_ref().ok_or(SilenceError::NotFound)?;
            let Some(expired) = silence.expired(self.now_ms()) else { return Ok(()) };
            if self.write_silences(tenant, &[expired], known.as_ref()).await? {
                return Ok(());
            }
            jitter::sleep(RETRY_INTERVAL).await;
        }
        Err(contended("the silence").into())
    }

    /// Reads a silence as it is at this moment, with its revision.
    async fn read_silence(
        &self,
        tenant: &TenantId,
        id: &str,
    ) -> Result<Option<(Silence, u64)>, Failure> {
        if id.is_empty() {
            return Ok(None);
        }
        let key = RecordKind::Silence.key(tenant, &[id]);
        let record = read_record(&*self.records, &key).await?;
        record.map(|record| Ok((unpack(&record.value)?, record.revision))).transpose()
    }

    /// Returns whether the silences are written: not if somebody has changed `known` meanwhile.
    async fn write_silences(
        &self,
        tenant: &TenantId,
        silences: &[Silence],
        known: Option<&(Silence, u64)>,
    ) -> Result<bool, Failure> {
        let mut write = RecordWrite::default();
        for silence in silences {
            let key = RecordKind::Silence.key(tenant, &[&silence.id]);
            let known = known.filter(|(known, _)| known.id == silence.id);
            let revision = known.map_or(0, |(_, revision)| *revision);
            write.conditions.push(Condition { key: key.clone(), revision });
            write.puts.push((key, pack(silence)));
        }
        let written = match self.ensure_unit(tenant).await {
            Ok(()) => self.records.write(write).await,
            Err(error) => Err(error),
        };
        match written {
            Ok(revision) => {
                // Whoever asks here next finds it.
                self.store.arrived(revision).await;
                Ok(true)
            }
            Err(RecordWriteError::Failed(failure)) => Err(failure),
            Err(_) => Ok(false),
        }
    }
}
