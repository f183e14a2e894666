//! Translates an object of any kind, and checks the result against the configuration.

use std::sync::Arc;

use alerting::kubernetes::RuleObject;
use config::ConfigFile;
use config::scrape_job::ScrapeJob;
use config::sections::global::Global;
use config::values::Period;
use serde_json::Value;

use crate::object::{Invalid, Kind, Reference, Resource, Translation};
use crate::policy::Policy;
use crate::{monitors, rules};

/// What a valid object adds to the configuration.
#[derive(Debug, Clone, Default)]
pub(crate) struct Output {
    pub(crate) jobs: Vec<Arc<ScrapeJob>>,
    pub(crate) rules: Option<Arc<RuleObject>>,
    pub(crate) warnings: Vec<String>,
}

/// Why the current version of an object is not used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Rejection {
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Untrusted(String),
    #[error("{0}")]
    Unsupported(&'static str),
    /// The API server fails, so a Secret that other gateways may have is missing.
    #[error("{0}")]
    Unreachable(String),
    #[error("its Namespace, a Secret or a ConfigMap has not been read yet")]
    Waiting,
}

impl From<Invalid> for Rejection {
    fn from(invalid: Invalid) -> Self {
        match invalid {
            Invalid::Untrusted { .. } => Self::Untrusted(invalid.to_string()),
            Invalid::Field { .. } | Invalid::Reference { .. } => Self::Invalid(invalid.to_string()),
        }
    }
}

impl Output {
    /// `resolve` returns the value of a key, or why there is none.
    pub(crate) fn new(
        resource: &Resource,
        policy: &Policy,
        file: &ConfigFile,
        resolve: &dyn Fn(&Reference) -> Result<String, String>,
    ) -> Result<Self, Rejection> {
        if let Some(reason) = resource.id.kind.unsupported_reason(file) {
            return Err(Rejection::Unsupported(reason));
        }
        if resource.id.kind == Kind::PrometheusRule {
            let Translation { value, warnings } = rules::translate(resource, policy)?;
            return Ok(Self { jobs: Vec::new(), rules: Some(Arc::new(value)), warnings });
        }
        let Translation { value, warnings } = monitors::translate(resource, policy, resolve)?;
        let jobs = value.iter().map(|job| {
            file.generated_job(job).map(Arc::new).map_err(|reason| {
                let name = job["job_name"].as_str().unwrap_or_default();
                let reason = excessive_timeout(resource.id.kind, job, file).unwrap_or(reason);
                Rejection::Invalid(format!("job {name}: {reason}"))
            })
        });
        let output = Self { jobs: jobs.collect::<Result<_, _>>()?, rules: None, warnings };
        match output.collision(file) {
            Some(name) => Err(Rejection::Invalid(format!(
                "scrape_configs also has a job named {name}; remove or rename one of them"
            ))),
            None => Ok(output),
        }
    }

    /// The name of a job that the file has too.
    pub(crate) fn collision(&self, file: &ConfigFile) -> Option<&str> {
        self.jobs.iter().map(|job| job.name.as_str()).find(|name| file.has_job(name))
    }

    pub(crate) fn group_count(&self) -> usize {
        self.rules.as_ref().map_or(0, |rules| rules.group_count())
    }
}

/// Explains in the object's terms that a job's timeout exceeds the interval which it inherits.
fn excessive_timeout(kind: Kind, job: &Value, file: &ConfigFile) -> Option<String> {
    let timeout = job["scrape_timeout"].as_str()?.parse::<Period>().ok()?;
    let global = file.sections().global.as_ref();
    let interval = global.map_or_else(|| Global::default().interval(), |it| it.0.interval());
    let field = kind.interval_field();
    (job["scrape_interval"].is_null() && timeout > interval).then(|| {
        format!("scrapeTimeout of {timeout} is longer than global.scrape_interval of {interval}; set {field} in the object, or shorten scrapeTimeout")
    })
}
