//! The file with limits of single tenants. It is read when a node starts, when somebody asks for a reload, and when it
//! has changed.
//!
//! A file that is being written stands there in halves. So one that has changed is taken up once two looks have found
//! the same in it. One that is not valid changes nothing: the earlier limits go on to hold, and the log says so once.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chassis::audit::{self, AuditRecord};
use chassis::limits::file::LimitsFile;
use chassis::limits::{LimitsWatch, TenantLimits};
use chassis::{Context, blocking};
use prometheus_client::metrics::gauge::Gauge;
use tracing::{error, info, warn};

use super::digest_of;
use crate::config::Config;

/// From one look at the file to the next.
pub(super) const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// Has the limits of all tenants.
#[derive(Debug)]
pub(crate) struct LimitsSource {
    file: Option<PathBuf>,
    /// What the flags say.
    default: Arc<TenantLimits>,
    limits: LimitsWatch,
    /// Of the text that was tried last; `None` if there was none to read.
    tried: Option<u64>,
    /// Of the text that the last look has found.
    seen: Option<u64>,
    is_successful: Gauge,
    /// What was wrong with the file when it was last read.
    error: Option<String>,
}

impl LimitsSource {
    /// Reads the file for a node that starts.
    ///
    /// # Errors
    /// When it cannot be read or has a mistake: nobody should start without the limits that were meant.
    pub(crate) fn open(config: &Config) -> Result<Self, config::Error> {
        let mut default = TenantLimits::default();
        config.gateway.set_limits(&mut default);
        config.ingester.set_limits(&mut default);
        config.querier.set_limits(&mut default);
        config.ruler.set_limits(&mut default);
        let limits = LimitsWatch::new(default.clone());
        let (file, default) = (config.limits_file.clone(), Arc::new(default));
        let digest = file.as_deref().and_then(digest);
        if let Some(path) = &file {
            limits
                .replace(LimitsFile::read_at_startup(path, &default).inspect(log_warnings)?.table);
        }
        let is_successful = Gauge::default();
        // A file whose invalid rules were skipped is not fully in effect.
        let error = file.as_deref().and_then(|path| LimitsFile::read(path, &default).err());
        let error = error.map(|error| error.to_string());
        is_successful.set(i64::from(error.is_none()));
        Ok(Self { file, default, limits, tried: digest, seen: digest, is_successful, error })
    }

    pub(super) fn error(&self) -> Option<&str> {
        self.error.as_deref()
    }

    /// What each tenant may do, always current.
    pub(crate) const fn limits(&self) -> &LimitsWatch {
        &self.limits
    }

    pub(super) fn register(&self, context: &Context) {
        context.metrics.lock().register(
            "varve_limits_last_reload_successful",
            "Whether the last attempt to load the tenant limits file was successful",
            self.is_successful.clone(),
        );
    }

    pub(super) const fn has_file(&self) -> bool {
        self.file.is_some()
    }

    /// Takes the file up if it has changed, and no longer does.
    pub(super) async fn look(&mut self) {
        let Some(path) = self.file.clone() else { return };
        let Ok(found) = blocking::run(move || digest(&path)).await else { return };
        let is_still = std::mem::replace(&mut self.seen, found) == found;
        if found != self.tried && is_still {
            // The log has the reason.
            let result = self.reload().await.map_err(|_| "err-varve-config-not-reloaded");
            audit::record(&AuditRecord::internal(
                "a change of the file",
                "reload the limits",
                result,
            ));
        }
    }

    /// Has the file hold as it is now.
    ///
    /// # Errors
    /// When it cannot be read or has a mistake. Then nothing has changed.
    pub(super) async fn reload(&mut self) -> Result<(), String> {
        let Some(path) = self.file.clone() else { return Ok(()) };
        let default = Arc::clone(&self.default);
        let read = blocking::run(move || {
            (digest(&path), LimitsFile::read(&path, &default).inspect(log_warnings))
        });
        let (tried, read) = read.await.map_err(|given_up| given_up.to_string())?;
        self.tried = tried;
        self.is_successful.set(read.is_ok().into());
        self.error = read.as_ref().err().map(ToString::to_string);
        match read {
            Ok(file) => {
                info!(tenants = file.table.overrides.len(), "tenant limits reloaded");
                self.limits.replace(file.table);
                Ok(())
            }
            Err(error) => {
                let reason = error.to_string();
                error!(error = reason, "failed to reload tenant limits; keeping the previous ones");
                Err(reason)
            }
        }
    }
}

/// Logs what has no effect in a file.
fn log_warnings(file: &LimitsFile) {
    file.warnings.iter().for_each(|line| warn!("{line}"));
}

/// Another number if the file has changed; `None` if it cannot be read.
fn digest(path: &Path) -> Option<u64> {
    std::fs::read(path).ok().map(|text| digest_of(&text))
}

#[cfg(test)]
mod tests {
    use model::TenantId;
    use tempfile::TempDir;

    use super::*;

    struct Site {
        folder: TempDir,
        source: LimitsSource,
    }

    impl Site {
        fn new(text: &str) -> Self {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("limits.yml");
            std::fs::write(&path, text).unwrap();
            let flags =
                [format!("--limits.file={}", path.display()), "--limits.series-max=9".into()];
            let config = Config::from_args(flags.iter().map(String::as_str)).unwrap();
            Self { folder, source: LimitsSource::open(&config).unwrap() }
        }

        fn write(&self, text: &str) {
            std::fs::write(self.folder.path().join("limits.yml"), text).unwrap();
        }

        /// Series that a tenant may have, and whether the last file was taken up.
        fn state(&self, tenant: &str) -> (usize, bool) {
            let limits = self.source.limits().of(&TenantId::new(tenant).unwrap());
            (limits.max_global_series_per_user, self.source.is_successful.get() == 1)
        }
    }

    fn of_a(series_max: usize) -> String {
        format!("overrides: {{a: {{max_global_series_per_user: {series_max}}}}}\n")
    }

    #[tokio::test]
    async fn a_file_that_has_changed_holds_once_it_stands_still() {
        let mut site = Site::new(&of_a(1));
        assert_eq!((site.state("a"), site.state("b")), ((1, true), (9, true)));
        site.source.look().await;
        site.write(&of_a(2));
        site.source.look().await;
        assert_eq!(site.state("a"), (1, true), "somebody may be writing it");
        site.write(&of_a(3));
        site.source.look().await;
        assert_eq!(site.state("a"), (1, true));
        site.source.look().await;
        assert_eq!(site.state("a"), (3, true));
        site.write(&of_a(4));
        site.source.reload().await.unwrap();
        assert_eq!(site.state("a"), (4, true), "somebody has asked for it");
    }

    #[tokio::test]
    async fn a_file_that_is_broken_or_gone_leaves_the_earlier_limits() {
        let mut site = Site::new(&of_a(1));
        for broken in ["", "overrides: {a: {max_global_series_per_use: 2}}", "overrides: {a: {"] {
            site.write(broken);
            assert!(site.source.reload().await.is_err(), "{broken}");
            assert_eq!(site.state("a"), (1, false), "{broken}");
            site.write(&of_a(1));
            site.source.look().await;
            site.source.look().await;
            assert_eq!(site.state("a"), (1, true), "{broken}");
        }
        std::fs::remove_file(site.folder.path().join("limits.yml")).unwrap();
        site.source.look().await;
        site.source.look().await;
        assert_eq!(site.state("a"), (1, false));
    }

    #[tokio::test]
    async fn invalid_rules_are_skipped_at_startup_and_fail_a_reload() {
        let mut site = Site::new(
            "
overrides:
  a:
    blocked_queries: [{pattern: '(', regex: true}, {pattern: up}, {unknown: 1}]
    metric_relabel_configs: [{action: drop}, {action: unknown}]
    metric_relabeling_enabled: true
    max_global_series_per_user: 1
  b: {blocked_queries: 7, metric_relabeling_enabled: maybe, metric_relabel_configs: [{action: drop}]}
",
        );
        assert_eq!(site.state("a"), (1, false));
        for (tenant, blocked) in [("a", 1), ("b", 0)] {
            let limits = site.source.limits().of(&TenantId::new(tenant).unwrap());
            assert_eq!((limits.blocked_queries.len(), limits.drop_rules()), (blocked, None));
        }
        let file =
            LimitsFile::read_at_startup(&site.folder.path().join("limits.yml"), &Arc::default());
        assert_eq!(file.unwrap().warnings.len(), 5);
        assert!(site.source.reload().await.is_err());
        assert_eq!(site.state("a"), (1, false));
    }

    #[test]
    fn a_node_does_not_start_without_the_limits_that_were_meant() {
        let config = Config::from_args(["--limits.file=/nowhere/limits.yml"]).unwrap();
        assert!(LimitsSource::open(&config).is_err());
    }
}
