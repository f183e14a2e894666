//! The configuration file of a running node, which is read again when somebody asks for it.
//!
//! ```text
//!  SIGHUP, POST /-/reload ──► ┌──────────┐          ┌─► jobs ─► gateway
//!                             │          │          ├─► rules, alertmanager.yml ─► ruler
//!                             │          │          ├─► sources ─► querier
//!  --config.auto-reload ────► │ one task │ ─► file ─┼─► remote storages ─► ingester
//!                             └──────────┘          └─► /api/v1/status/{config,runtimeinfo}, notifications, metrics
//!                                  │
//!                                  └──► --limits.file ─► what each tenant may do, in all roles
//! ```
//!
//! A file that is not valid changes nothing. An invalid notification template is reported, but costs only its receivers. The
//! archive's distributions and the external labels of answers are read when a node starts: the log says so when they have changed.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use chassis::audit::{self, AuditRecord};
use chassis::limits::LimitsWatch;
use chassis::problems::{ProblemHandle, ProblemKind};
use chassis::{Context, blocking};
use config::ConfigFile;
use config::scrape_job::ScrapeSettings;
use forward::ForwardSettings;
use model::TimestampMs;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Unit;
use ruler::RulerSettings;
use sources::{SourceSettings, Sources};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Interval, MissedTickBehavior, interval_at};
use tracing::{error, info, warn};

use crate::config::Config;
use crate::config::retention::RetentionFlags;

mod combined;
mod http;
mod limits;
mod problem;
mod rules;

use self::limits::LOOK_INTERVAL;
use self::rules::{RuleSource, check_templates};

pub(crate) use self::combined::CombinedSettings;
pub(crate) use self::http::LifecycleApi;
pub(crate) use self::limits::LimitsSource;

/// Requests that wait for the one before them; the next ones wait to be taken.
const REQUESTS_MAX: usize = 16;

/// The shortest time between two looks at the file, as in Prometheus.
const AUTO_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The configuration that a node works by.
#[derive(Debug, Clone)]
pub(crate) struct LoadedConfig {
    pub(crate) file: Arc<ConfigFile>,
    /// When it was read.
    pub(crate) loaded_ms: TimestampMs,
    /// When a later one was refused, if that was the last thing to happen.
    pub(crate) failed_ms: Option<TimestampMs>,
}

/// Has the configuration of a node read again. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct Reloader {
    requests: mpsc::Sender<oneshot::Sender<Result<(), String>>>,
    pub(crate) loaded: watch::Receiver<LoadedConfig>,
    /// Adds the jobs and rules of Kubernetes objects to those of the files.
    pub(crate) combined: CombinedSettings,
    pub(crate) scraping: watch::Receiver<Arc<ScrapeSettings>>,
    /// The rules, and who is notified.
    pub(crate) rules: watch::Receiver<Arc<RulerSettings>>,
    pub(crate) forwarding: watch::Receiver<Arc<ForwardSettings>>,
    /// The current limits of each tenant.
    pub(crate) limits: LimitsWatch,
    /// The other systems that queries currently read.
    pub(crate) sources: Sources,
}

/// Reads the file whenever it is time.
#[derive(Debug)]
struct ReloadTask {
    path: Option<PathBuf>,
    has_tenants: bool,
    retention: RetentionFlags,
    context: Context,
    sources: Sources,
    loaded: watch::Sender<LoadedConfig>,
    combined: CombinedSettings,
    rule_source: RuleSource,
    /// How often somebody has asked for a reload.
    requests: u64,
    forwarding: watch::Sender<Arc<ForwardSettings>>,
    limits: LimitsSource,
    metrics: ReloadMetrics,
    /// Tells whether anything has changed since the last success. `None` after a failure.
    digest: Option<u64>,
    /// What was wrong with the files when they were last read, except for the limits.
    error: Option<String>,
    invalid: ProblemHandle,
}

/// What the files say that are read again.
struct NewSettings {
    file: ConfigFile,
    rules: RulerSettings,
    forwarding: ForwardSettings,
    sources: SourceSettings,
}

/// Under Prometheus' names, which its alerts ask for.
#[derive(Debug, Default)]
struct ReloadMetrics {
    is_successful: Gauge,
    success_s: Gauge<f64, AtomicU64>,
}

impl Reloader {
    /// Begins with `file` and `limits`, which the node starts with.
    ///
    /// # Errors
    /// When `query` is invalid.
    pub(crate) fn start(
        config: &Config,
        file: ConfigFile,
        limits: LimitsSource,
        context: &Context,
    ) -> Result<Self, config::Error> {
        let sources = Sources::default();
        let path = config.config_file.as_deref();
        sources.configure(source_settings(path, &file, config.tenancy_enabled, context)?);
        let (sender, requests) = mpsc::channel(REQUESTS_MAX);
        let now_ms = context.clock.now_ms();
        // Gateways know their own URL as long as it begins with http.
        let encrypted_url = || (config.web.scheme() == "https").then(|| config.own_url());
        let external_url = config.web.web_external_url.clone().or_else(encrypted_url);
        let rule_source = RuleSource::new(config);
        let (rules, mistakes) = rule_source.read(&file, 0);
        mistakes.iter().for_each(|line| error!("{line}; the affected settings are unchanged"));
        let has_mistakes = check_templates(&rules).is_err() || !mistakes.is_empty();
        let forwarding = ForwardSettings::new(&file, config.tenancy_enabled);
        let is_partial = file.scrape_errors().chain(file.forward_errors()).next().is_some();
        let has_errors = is_partial || has_mistakes || !forwarding.refused.is_empty();
        let others = mistakes.iter().chain(rules.template_errors()).chain(&forwarding.refused);
        let error = problem::mistakes(&file, others);
        let loaded = LoadedConfig {
            file: Arc::new(file),
            loaded_ms: now_ms,
            failed_ms: has_errors.then_some(now_ms),
        };
        let metrics = ReloadMetrics::register(context);
        metrics.note(&loaded);
        limits.register(context);
        let current_limits = limits.limits().clone();
        current_limits.set_default_out_of_order_window(loaded.file.out_of_order_window_ms());
        let combined = CombinedSettings::new(&loaded.file, rules, external_url);
        let task = ReloadTask {
            path: config.config_file.clone(),
            has_tenants: config.tenancy_enabled,
            retention: RetentionFlags::of(config),
            context: context.clone(),
            sources: sources.clone(),
            loaded: watch::Sender::new(loaded),
            combined: combined.clone(),
            rule_source,
            requests: 0,
            forwarding: watch::Sender::new(Arc::new(forwarding)),
            limits,
            metrics,
            digest: None,
            error,
            invalid: context.problems.handle(ProblemKind::ConfigInvalid),
        };
        task.report();
        let (loaded, scraping) = (task.loaded.subscribe(), combined.scraping.subscribe());
        let (rules, forwarding) = (combined.rules.subscribe(), task.forwarding.subscribe());
        let auto = config.auto_reload().filter(|_| task.has_files());
        context.tasks.spawn_until_stopping("reload-config", task.run(requests, auto));
        let limits = current_limits;
        Ok(Self {
            requests: sender,
            loaded,
            combined,
            scraping,
            rules,
            forwarding,
            limits,
            sources,
        })
    }

    /// Reads the file again, and returns once everybody can see what it says.
    ///
    /// # Errors
    /// When it is not valid. Then nothing has changed, unless only notification templates are invalid.
    pub(crate) async fn reload(&self) -> Result<(), String> {
        let (sender, done) = oneshot::channel();
        let is_stopping = || "the node is stopping".to_owned();
        self.requests.send(sender).await.map_err(|_| is_stopping())?;
        done.await.map_err(|_| is_stopping())?
    }

    /// The same for what is no request, such as a signal. The result is logged.
    pub(crate) async fn reload_for(&self, cause: &str) {
        record(cause, &self.reload().await);
    }
}

impl ReloadTask {
    async fn run(
        mut self,
        mut requests: mpsc::Receiver<oneshot::Sender<Result<(), String>>>,
        auto: Option<Duration>,
    ) {
        if auto.is_some() {
            self.digest = self.read_digest().await;
        }
        let mut times = auto.map(times);
        let mut looks = self.limits.has_file().then(|| self::times(LOOK_INTERVAL));
        loop {
            tokio::select! {
                request = requests.recv() => {
                    let Some(request) = request else { return };
                    self.requests += 1;
                    let result = self.reload_all().await;
                    self.report();
                    // The caller may have disconnected.
                    _ = request.send(result);
                }
                () = next(&mut times) => self.reload_if_changed().await,
                () = next(&mut looks) => self.limits.look().await,
            }
            self.report();
        }
    }

    fn report(&self) {
        let message = problem::message([self.error.as_deref(), self.limits.error()]);
        self.invalid.report(message);
    }

    /// Reads the configuration and the limits. Each holds if it is valid, whatever is wrong with the other.
    async fn reload_all(&mut self) -> Result<(), String> {
        let outcomes = [self.limits.reload().await, self.reload().await];
        let errors: Vec<_> = outcomes.into_iter().filter_map(Result::err).collect();
        if errors.is_empty() { Ok(()) } else { Err(errors.join("\n")) }
    }

    async fn reload_if_changed(&mut self) {
        let digest = self.read_digest().await;
        if digest.is_none() || digest != self.digest {
            info!("configuration changed; reloading");
            // If it is an error, the next look finds the same difference and tries again.
            record("--config.auto-reload", &self.reload().await);
        }
    }

    fn has_files(&self) -> bool {
        self.path.is_some() || self.rule_source.has_files()
    }

    async fn read_digest(&self) -> Option<u64> {
        let (path, rule_source) = (self.path.clone(), self.rule_source.clone());
        let digest = move || {
            let digest = path.map(|path| ConfigFile::digest(&path)).transpose()?;
            Ok::<_, config::Error>(digest_of(&(digest, rule_source.text())))
        };
        match blocking::run(digest).await.ok()? {
            Ok(digest) => Some(digest),
            Err(error) => {
                error!(%error, "failed to check for configuration changes");
                None
            }
        }
    }

    async fn reload(&mut self) -> Result<(), String> {
        if !self.has_files() {
            if !self.limits.has_file() {
                info!("there is nothing to reload: the node was started without --config.file");
            }
            return Ok(());
        }
        // First: what changes while the file is being read counts as another change.
        let digest = self.read_digest().await;
        let read = blocking::run({
            let (path, rule_source) = (self.path.clone(), self.rule_source.clone());
            let (requests, has_tenants) = (self.requests, self.has_tenants);
            let context = self.context.clone();
            move || {
                NewSettings::read(path.as_deref(), &rule_source, requests, has_tenants, &context)
            }
        });
        let read = read.await.unwrap_or_else(|given_up| Err(given_up.to_string()));
        let read = read.and_then(|new| self.check(&new.file).map(|()| new));
        let now_ms = self.context.clock.now_ms();
        let result = match read {
            Ok(NewSettings { file, rules, forwarding, sources }) => {
                self.sources.configure(sources);
                self.digest = digest;
                self.path.iter().for_each(|path| log_warnings(path, &file, &forwarding));
                let templates = check_templates(&rules);
                self.error = problem::mistakes(&file, rules.template_errors());
                self.replace(file, rules, now_ms, templates.is_err().then_some(now_ms));
                self.forwarding.send_replace(Arc::new(forwarding));
                templates
            }
            Err(reason) => {
                error!(
                    error = reason,
                    "failed to reload the configuration; keeping the previous one"
                );
                // Undoing the change has to count as a change, too.
                (self.digest, self.error) = (None, Some(reason.clone()));
                self.loaded.send_modify(|loaded| loaded.failed_ms = Some(now_ms));
                Err(reason)
            }
        };
        self.metrics.note(&self.loaded.borrow());
        result
    }

    /// Whether `file` can replace the current one.
    fn check(&self, file: &ConfigFile) -> Result<(), String> {
        self.retention.with(file).map_err(|error| error.to_string())?;
        // Earlier versions reloaded with such a mistake, so it is rejected only if it would remove sources or rename series.
        let current = Arc::clone(&self.loaded.borrow().file);
        if file.tsdb_retention().is_uncertain && !current.tsdb_retention().is_uncertain {
            return Err(
                "storage has a mistake, which may hide its retention; varve check config shows it"
                    .to_owned(),
            );
        }
        file.remote_read_mistake()
            .filter(|_| current.sections().remote_read.is_some())
            .or(file.otlp_mistake().filter(|_| current.otlp().is_some()))
            .map_or(Ok(()), |it| Err(it.to_string()))
    }

    fn replace(
        &self,
        file: ConfigFile,
        rules: RulerSettings,
        now_ms: TimestampMs,
        failed_ms: Option<TimestampMs>,
    ) {
        let earlier = Arc::clone(&self.loaded.borrow().file);
        if earlier.archive_retention().distributions != file.archive_retention().distributions {
            warn!("storage.archive.distributions has changed; restart the node to apply it");
        }
        if earlier.exemplars_max() != file.exemplars_max() {
            warn!("storage.exemplars.max_exemplars has changed; restart the node to apply it");
        }
        if earlier.external_labels() != file.external_labels() {
            warn!(
                "global.external_labels has changed; restart the node to apply it to /federate and remote read"
            );
        }
        self.limits.limits().set_default_out_of_order_window(file.out_of_order_window_ms());
        info!(jobs = file.scrape_settings(None).jobs.len(), "configuration reloaded");
        let file = Arc::new(file);
        self.combined.set_file(&file, rules);
        self.loaded.send_replace(LoadedConfig { file, loaded_ms: now_ms, failed_ms });
    }
}

impl NewSettings {
    /// Reads the files. One that is not valid, or names what cannot work, changes nothing.
    fn read(
        path: Option<&Path>,
        rule_source: &RuleSource,
        requests: u64,
        has_tenants: bool,
        context: &Context,
    ) -> Result<Self, String> {
        let file = path.map(ConfigFile::reload).transpose();
        let file = file.map_err(|error| error.to_string())?.unwrap_or_default();
        let sources = source_settings(path, &file, has_tenants, context)
            .map_err(|error| error.to_string())?;
        let (rules, mistakes) = rule_source.read(&file, requests);
        let forwarding = ForwardSettings::new(&file, has_tenants);
        let name = path.unwrap_or_else(|| Path::new("")).display();
        let refused = forwarding.refused.iter().map(|reason| format!("{name}: {reason}"));
        let mistakes: Vec<String> = mistakes.into_iter().chain(refused).collect();
        match mistakes.is_empty() {
            true => Ok(Self { file, rules, forwarding, sources }),
            false => Err(mistakes.join("\n")),
        }
    }
}

/// Validates the sources of `file`, which was read from `path`.
fn source_settings(
    path: Option<&Path>,
    file: &ConfigFile,
    has_tenants: bool,
    context: &Context,
) -> Result<SourceSettings, config::Error> {
    let path = path.unwrap_or_else(|| Path::new(""));
    let settings = SourceSettings::new(file, context)
        .map_err(|mistake| config::Error::invalid(path, [&mistake]))?;
    for source in settings.needing_tenancy().filter(|_| !has_tenants) {
        warn!(
            source,
            "no query can read this source; remove its tenants, or set --tenancy.enabled"
        );
    }
    Ok(settings)
}

/// Writes into the audit log what has come of a reload that nobody has asked for over HTTP.
fn record(cause: &str, reloaded: &Result<(), String>) {
    let result = match reloaded {
        Ok(()) => Ok(()),
        Err(_) => Err("err-varve-config-not-reloaded"),
    };
    audit::record(&AuditRecord::internal(cause, "reload the configuration", result));
}

fn times(interval: Duration) -> Interval {
    let interval = interval.max(AUTO_INTERVAL_MIN);
    let mut times = interval_at(tokio::time::Instant::now() + interval, interval);
    times.set_missed_tick_behavior(MissedTickBehavior::Delay);
    times
}

/// Waits for the next time; for ever if there is none.
async fn next(times: &mut Option<Interval>) {
    match times {
        Some(times) => drop(times.tick().await),
        None => std::future::pending().await,
    }
}

fn digest_of(texts: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    texts.hash(&mut hasher);
    hasher.finish()
}

/// Logs what of a file is left out, and what has no effect.
pub(crate) fn log_warnings(path: &Path, file: &ConfigFile, forwarding: &ForwardSettings) {
    let errors = file.scrape_errors().chain(file.forward_errors());
    for line in errors.chain(forwarding.refused.iter().cloned()) {
        error!(file = %path.display(), "{line}");
    }
    for line in file.warnings().iter().chain(&forwarding.adjusted).chain(&forwarding.unused) {
        warn!(file = %path.display(), "{line}");
    }
}

impl ReloadMetrics {
    fn register(context: &Context) -> Self {
        let metrics = Self::default();
        let mut registry = context.metrics.lock();
        registry.register(
            "prometheus_config_last_reload_successful",
            "Whether the last attempt to load the configuration was successful",
            metrics.is_successful.clone(),
        );
        registry.register_with_unit(
            "prometheus_config_last_reload_success_timestamp",
            "Unix timestamp of the last successful configuration load",
            Unit::Seconds,
            metrics.success_s.clone(),
        );
        metrics
    }

    fn note(&self, loaded: &LoadedConfig) {
        self.is_successful.set(loaded.failed_ms.is_none().into());
        self.success_s.set(loaded.loaded_ms as f64 / 1e3);
    }
}

#[cfg(test)]
mod tests;
