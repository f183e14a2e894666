//! `/api/v1/targets`, their metadata, and `/api/v1/scrape_pools` as Prometheus has them, for all gateways of the cluster:
//! whichever process is asked, it asks the others.
//!
//! Targets and their metadata are shown to those who may see their tenant. Jobs are the cluster's own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use axum::routing::get;
use chassis::access::Right;
use chassis::form::{Form, bad_data};
use chassis::status::api;
use chassis::{Routes, tenant};
use cluster::scrapers::ScrapersOfCluster;
use model::Failure;
use model::relabel::LabelMap;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::scrape::Scraper;
use crate::scrape::question::{MetadataFilter, Question, ShownStep, TargetMetadata, pack, unpack};
use crate::scrape::report::{TargetFilter, TargetsReport, TenantFilter};

/// Who knows about targets.
#[derive(Debug, Clone)]
pub struct TargetsApi {
    /// That of this process, if it scrapes.
    pub scraper: Option<Scraper>,
    /// Those of all others.
    pub others: Arc<dyn ScrapersOfCluster>,
    /// Whether targets belong to tenants.
    pub tenancy_enabled: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ScrapePools {
    scrape_pools: BTreeSet<String>,
}

#[derive(Serialize)]
struct ScrapeConfig {
    yaml: String,
}

#[derive(Serialize)]
struct RelabelSteps {
    steps: Vec<ShownStep>,
}

/// What the other gateways have answered, and why some have not.
struct Answers<T> {
    given: Vec<T>,
    silent: BTreeMap<String, String>,
}

/// The routes about what is scraped.
pub(crate) fn router(targets_api: TargetsApi) -> Routes {
    Routes::new()
        .route("/api/v1/targets", Right::Read, get(targets))
        .route("/api/v1/targets/metadata", Right::Read, get(metadata))
        .route("/api/v1/targets/relabel_steps", Right::Cluster, get(relabel_steps))
        .route("/api/v1/scrape_pools", Right::Cluster, get(scrape_pools))
        .route("/api/v1/scrape_pools/config", Right::Cluster, get(config))
        .with_state(Arc::new(targets_api))
}

async fn targets(State(gateways): State<Arc<TargetsApi>>, request: Request) -> Response {
    api(gateways.targets(request).await)
}

async fn metadata(State(gateways): State<Arc<TargetsApi>>, request: Request) -> Response {
    api(gateways.metadata(request).await)
}

async fn relabel_steps(State(gateways): State<Arc<TargetsApi>>, request: Request) -> Response {
    api(match Form::read(request).await {
        Ok(form) => gateways.relabel_steps(&form).await.map(|steps| RelabelSteps { steps }),
        Err(failure) => Err(failure),
    })
}

async fn scrape_pools(State(gateways): State<Arc<TargetsApi>>) -> Response {
    let own = gateways.scraper.as_ref().map(Scraper::job_names);
    let others = gateways.ask::<Vec<String>>(&Question::Pools).await.given;
    api(Ok(ScrapePools { scrape_pools: own.into_iter().chain(others).flatten().collect() }))
}

async fn config(State(gateways): State<Arc<TargetsApi>>, request: Request) -> Response {
    api(match Form::read(request).await {
        Ok(form) => gateways.config(&form).await.map(|yaml| ScrapeConfig { yaml }),
        Err(failure) => Err(failure),
    })
}

impl TargetsApi {
    async fn targets(&self, request: Request) -> Result<TargetsReport, Failure> {
        let tenants = TenantFilter::from(tenant::visible(&request, self.tenancy_enabled)?);
        let form = Form::read(request).await?;
        let state = form.first("state").to_lowercase();
        let shows = |what: &str| ["", "any", what].contains(&state.as_str());
        let mut filter = TargetFilter {
            pool: form.first("scrapePool").to_owned(),
            active: shows("active"),
            dropped: shows("dropped") && tenants.shows_all(),
            tenants,
        };
        let own = self.scraper.as_ref().map(|scraper| scraper.targets(&filter));
        let dropped_counts = filter.dropped.then(BTreeMap::new);
        // Every gateway drops the same targets.
        filter.dropped &= own.is_none();
        let others = if filter.active || filter.dropped {
            self.ask(&Question::Targets(filter)).await
        } else {
            Answers::default()
        };
        let reports = own.into_iter().chain(others.given).collect();
        let mut report = TargetsReport::merged(reports, &others.silent);
        report.dropped_target_counts = report.dropped_target_counts.or(dropped_counts);
        Ok(report)
    }

    async fn metadata(&self, request: Request) -> Result<Vec<TargetMetadata>, Failure> {
        let tenants = TenantFilter::from(tenant::visible(&request, self.tenancy_enabled)?);
        let form = Form::read(request).await?;
        let limit = match form.first("limit") {
            "" => None,
            limit => {
                let limit: i64 = limit.parse().map_err(|_| bad_data("limit must be a number"))?;
                usize::try_from(limit).ok()
            }
        };
        let filter = MetadataFilter {
            match_target: form.first("match_target").to_owned(),
            metric: form.first("metric").to_owned(),
            limit,
            tenants,
        };
        filter.matchers()?;
        let mut found = match &self.scraper {
            Some(scraper) => scraper.metadata(&filter).await?,
            None => Vec::new(),
        };
        let others = self.ask::<Vec<TargetMetadata>>(&Question::Metadata(filter)).await;
        for metadata in others.given.into_iter().flatten() {
            let is_next_target = found.last().is_none_or(|last| last.target != metadata.target);
            if is_next_target && limit.is_some_and(|limit| found.len() >= limit) {
                break;
            }
            found.push(metadata);
        }
        Ok(found)
    }

    async fn config(&self, form: &Form) -> Result<String, Failure> {
        let pool = pool(form)?;
        match &self.scraper {
            Some(scraper) => scraper.config(&pool),
            None => self.ask_any(&pool, &Question::Config { pool: pool.clone() }).await,
        }
    }

    async fn relabel_steps(&self, form: &Form) -> Result<Vec<ShownStep>, Failure> {
        let pool = pool(form)?;
        let labels = match form.first("labels") {
            "" => return Err(bad_data("no labels parameter provided")),
            labels => config::json::read::<LabelMap>(labels.as_bytes()),
        };
        let labels = labels.map_err(|error| bad_data(format!("error parsing labels: {error}")))?;
        match &self.scraper {
            Some(scraper) => scraper.relabel_steps(&pool, labels),
            None => {
                let question = Question::RelabelSteps { pool: pool.clone(), labels };
                self.ask_any(&pool, &question).await
            }
        }
    }

    /// Asks all other gateways.
    async fn ask<T: DeserializeOwned>(&self, question: &Question) -> Answers<T> {
        let mut answers = Answers::default();
        for (name, answer) in self.others.ask(pack(question)).await {
            match answer.and_then(|answer| unpack(&answer)) {
                Ok(answer) => answers.given.push(answer),
                Err(failure) => drop(answers.silent.insert(name, failure.to_string())),
            }
        }
        answers
    }

    /// Asks for what any gateway with the job knows.
    async fn ask_any<T: DeserializeOwned>(
        &self,
        pool: &str,
        question: &Question,
    ) -> Result<T, Failure> {
        self.ask(question).await.given.pop().ok_or_else(|| no_pool(pool))
    }
}

impl<T> Default for Answers<T> {
    fn default() -> Self {
        Self { given: Vec::new(), silent: BTreeMap::new() }
    }
}

fn pool(form: &Form) -> Result<String, Failure> {
    match form.first("scrapePool") {
        "" => Err(bad_data("no scrapePool parameter provided")),
        pool => Ok(pool.to_owned()),
    }
}

/// There is no job with this name.
pub(crate) fn no_pool(name: &str) -> Failure {
    bad_data(format!("error retrieving scrape config: scrape pool {name:?} not found"))
}
