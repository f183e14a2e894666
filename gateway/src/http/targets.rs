//! `/api/v1/targets`, their metadata, and `/api/v1/scrape_pools` as Prometheus has them, for all gateways of the cluster:
//! whichever process is asked, it asks the others. Lists are streamed, and name the gateways that did not answer.
//!
//! Targets and their metadata are shown to those who may see their tenant. Jobs are the cluster's own.

mod listing;
mod output;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use axum::routing::get;
use chassis::access::Right;
use chassis::form::{Form, bad_data};
use chassis::status::{api, api_error};
use chassis::{Routes, tenant};
use cluster::scrapers::ScrapersOfCluster;
use model::Failure;
use model::relabel::LabelMap;
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::listing::Listing;
use self::output::JsonOutput;
use crate::scrape::Scraper;
use crate::scrape::question::{MetadataFilter, Question, ShownStep, no_pool};
use crate::scrape::report::{TargetFilter, TenantFilter};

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
    scrape_pools: Vec<String>,
    /// An addition to Prometheus' response.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    discovery_errors: BTreeMap<String, String>,
}

#[derive(Serialize)]
struct ScrapeConfig {
    yaml: String,
}

#[derive(Serialize)]
struct RelabelSteps {
    steps: Vec<ShownStep>,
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
    gateways.targets(request).await.unwrap_or_else(|failure| api_error(&failure))
}

async fn metadata(State(gateways): State<Arc<TargetsApi>>, request: Request) -> Response {
    gateways.metadata(request).await.unwrap_or_else(|failure| api_error(&failure))
}

async fn relabel_steps(State(gateways): State<Arc<TargetsApi>>, request: Request) -> Response {
    api(match Form::read(request).await {
        Ok(form) => gateways.relabel_steps(&form).await.map(|steps| RelabelSteps { steps }),
        Err(failure) => Err(failure),
    })
}

async fn scrape_pools(State(gateways): State<Arc<TargetsApi>>) -> Response {
    match Listing::start(gateways).await {
        Ok(listing) => JsonOutput::respond(|mut output| async move {
            output.value(&ScrapePools {
                scrape_pools: listing.dropped_counts().into_keys().collect(),
                discovery_errors: listing.discovery_errors.clone(),
            });
            output.end(listing.warnings()).await;
        }),
        Err(failure) => api_error(&failure),
    }
}

async fn config(State(gateways): State<Arc<TargetsApi>>, request: Request) -> Response {
    api(match Form::read(request).await {
        Ok(form) => gateways.config(&form).await.map(|yaml| ScrapeConfig { yaml }),
        Err(failure) => Err(failure),
    })
}

impl TargetsApi {
    async fn targets(self: Arc<Self>, request: Request) -> Result<Response, Failure> {
        let tenants = TenantFilter::from(tenant::visible(&request, self.tenancy_enabled)?);
        let form = Form::read(request).await?;
        let state = form.first("state").to_lowercase();
        let shows = |what: &str| ["", "any", what].contains(&state.as_str());
        let filter = TargetFilter {
            pool: form.first("scrapePool").to_owned(),
            active: shows("active"),
            dropped: shows("dropped") && tenants.shows_all(),
            tenants,
            after: None,
        };
        let mut listing = Listing::start(self).await?;
        Ok(JsonOutput::respond(|mut output| async move {
            output.syntax(r#"{"activeTargets":["#);
            if filter.active {
                listing.write_active(&filter, &mut output).await;
            }
            output.syntax(r#"],"droppedTargets":["#);
            let counts = filter.dropped.then(|| listing.dropped_counts());
            for pool in counts.clone().unwrap_or_default().into_keys() {
                if filter.pool.is_empty() || filter.pool == pool {
                    listing.write_dropped(&pool, &mut output).await;
                }
            }
            output.syntax(r#"],"droppedTargetCounts":"#);
            output.value(&counts);
            output.syntax("}");
            output.end(listing.warnings()).await;
        }))
    }

    async fn metadata(self: Arc<Self>, request: Request) -> Result<Response, Failure> {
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
            after: None,
        };
        filter.matchers()?;
        let mut listing = Listing::start(self).await?;
        Ok(JsonOutput::respond(|mut output| async move {
            output.syntax("[");
            listing.write_metadata(&filter, &mut output).await;
            output.syntax("]");
            output.end(listing.warnings()).await;
        }))
    }

    async fn config(self: Arc<Self>, form: &Form) -> Result<String, Failure> {
        let pool = pool(form)?;
        match self.scraper_of(&pool) {
            Some(scraper) => scraper.config(&pool),
            None => self.ask_any(&pool, &Question::Config { pool: pool.clone() }).await,
        }
    }

    async fn relabel_steps(self: Arc<Self>, form: &Form) -> Result<Vec<ShownStep>, Failure> {
        let pool = pool(form)?;
        let labels = match form.first("labels") {
            "" => return Err(bad_data("no labels parameter provided")),
            labels => config::json::read::<LabelMap>(labels.as_bytes()),
        };
        let labels = labels.map_err(|error| bad_data(format!("error parsing labels: {error}")))?;
        match self.scraper_of(&pool) {
            Some(scraper) => scraper.relabel_steps(&pool, labels),
            None => {
                let question = Question::RelabelSteps { pool: pool.clone(), labels };
                self.ask_any(&pool, &question).await
            }
        }
    }

    /// The gateway of this process, if it has the job.
    fn scraper_of(&self, pool: &str) -> Option<Scraper> {
        self.scraper.clone().filter(|scraper| scraper.job_names().iter().any(|name| name == pool))
    }

    /// Asks for what any other gateway with the job knows.
    async fn ask_any<T: DeserializeOwned>(
        self: Arc<Self>,
        pool: &str,
        question: &Question,
    ) -> Result<T, Failure> {
        let answer = Listing::start(self).await?.ask_about(pool, question).await;
        answer.unwrap_or_else(|| Err(no_pool(pool)))
    }
}

fn pool(form: &Form) -> Result<String, Failure> {
    match form.first("scrapePool") {
        "" => Err(bad_data("no scrapePool parameter provided")),
        pool => Ok(pool.to_owned()),
    }
}
