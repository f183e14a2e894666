//! `/alerting/api/v1/alerts`: reads and changes whom the alerts of a tenant reach, as Mimir's API does, which `mimirtool` and
//! Grafana's editor speak. At its own root, that path is Prometheus' for reading alerts.
//!
//! A change holds for every notification that begins after its answer. A configuration from a file can only be read: whoever
//! changes it here would lose that with the next reload.
//!
//! A tenant without a configuration gets 404, as `mimirtool` expects. Grafana gets the default configuration instead: it can
//! only add a contact point to a configuration that has a route and a list of receivers.

use std::sync::Arc;

use alerting::record_key::key;
use axum::body::to_bytes;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use bytes::Bytes;
use chassis::Routes;
use chassis::access::Right;
use config::yaml;
use model::{Failure, FailureKind, TenantId};

use super::RulesApi;
use super::alertmanager::writer_of;
use super::edit::{EditError, Edited, yaml_text};
use crate::records::read_record;
use crate::routing::posted_configuration::{HeldConfiguration, PostedConfiguration};
use crate::routing::{CONFIGURATION, unconfigured_record};

/// The same API below the URL of Grafana's data source.
const GRAFANA_PATH: &str = "/alerting/grafana/api/v1/alerts";

/// The largest body, in bytes.
const BODY_BYTES_MAX: usize = 4 << 20;

/// The routes. A configuration contains passwords, so reading it needs the right to change it.
pub(super) fn router() -> Routes<Arc<RulesApi>> {
    let methods = get(show).post(set).delete(remove);
    let routes = Routes::new().route("/alerting/api/v1/alerts", Right::Rules, methods.clone());
    routes.route(GRAFANA_PATH, Right::Rules, methods)
}

async fn show(State(api): State<Arc<RulesApi>>, request: Request) -> Edited {
    let tenant = api.tenant(&request)?;
    let (_, held) = api.configuration(&tenant).await?;
    let held = held.or_else(|| is_from_grafana(&request).then(HeldConfiguration::unconfigured));
    let held = held.ok_or_else(|| {
        let text = "alertmanager storage object not found".to_owned();
        EditError::Refused(StatusCode::NOT_FOUND, "err-varve-no-alertmanager-config", text)
    })?;
    let shown = serde_saphyr::to_string(&held.shown).expect("texts have a form in YAML");
    Ok(yaml_text(shown))
}

/// The user agent identifies data sources that have the URL `/alerting`.
fn is_from_grafana(request: &Request) -> bool {
    let agent = request.headers().get(header::USER_AGENT);
    request.uri().path() == GRAFANA_PATH
        || agent.is_some_and(|agent| agent.as_bytes().starts_with(b"Grafana/"))
}

async fn set(State(api): State<Arc<RulesApi>>, request: Request) -> Edited {
    let tenant = writer_of(&api.dispatcher, &request)?;
    let body = to_bytes(request.into_body(), BODY_BYTES_MAX).await;
    let body = body.map_err(|_| {
        let text = format!("a configuration must not exceed {BODY_BYTES_MAX} bytes");
        Failure::new(FailureKind::TooLarge, "err-varve-bad-alertmanager-config", text)
    })?;
    let posted: PostedConfiguration = yaml::read(&config::decode_text_lossy(&body))
        .map_err(|error| invalid(format!("error marshalling YAML Alertmanager config: {error}")))?;
    let external_labels = api.files.settings.borrow().external_labels.clone();
    let value = posted
        .record(&external_labels)
        .map_err(|error| invalid(format!("error validating Alertmanager config: {error}")))?;
    api.configure(&tenant, value).await?;
    Ok(StatusCode::CREATED.into_response())
}

async fn remove(State(api): State<Arc<RulesApi>>, request: Request) -> Edited {
    let tenant = writer_of(&api.dispatcher, &request)?;
    // Somebody still has to look after the tenant's alerts and silences.
    api.configure(&tenant, unconfigured_record()).await?;
    Ok(StatusCode::OK.into_response())
}

fn invalid(text: String) -> Failure {
    Failure::new(FailureKind::Invalid, "err-varve-bad-alertmanager-config", text)
}

impl RulesApi {
    /// What a tenant has, with the revision of its record.
    async fn configuration(
        &self,
        tenant: &TenantId,
    ) -> Result<(u64, Option<HeldConfiguration>), Failure> {
        match read_record(&*self.records, &key(CONFIGURATION, &[tenant.as_str()])).await? {
            Some(record) => Ok((record.revision, HeldConfiguration::read(&record.value)?)),
            None => Ok((0, None)),
        }
    }

    /// Has the value of a record hold, unless that of a file does which a running ruler has.
    async fn configure(&self, tenant: &TenantId, value: Bytes) -> Result<(), EditError> {
        let (revision, held) = self.configuration(tenant).await?;
        if let Some(held) = held.filter(|held| !held.file.is_empty()) {
            let loaded = self.files.of_cluster().await;
            if !loaded.is_ok_and(|loaded| !loaded.has_alertmanager_file(tenant)) {
                let text = format!(
                    "the active configuration is from {}: change that file, and reload a node that has it; it can be \
                     changed here once no running node has --alertmanager.config-file",
                    held.file
                );
                let id = "err-varve-alertmanager-from-file";
                return Err(EditError::Refused(StatusCode::CONFLICT, id, text));
            }
        }
        Ok(self
            .put("the configuration", key(CONFIGURATION, &[tenant.as_str()]), value, revision)
            .await?)
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::RulerSite;

    const PATH: &str = "/alerting/api/v1/alerts";
    const BODY: &str = "template_files: {}\nalertmanager_config: |\n  route: {receiver: a}\n  receivers: [{name: a}]\n";

    #[tokio::test(start_paused = true)]
    async fn a_configuration_is_set_read_and_removed_as_at_mimir() {
        let site = RulerSite::start("groups: []");
        site.at(1).await;
        let missing = (404, "alertmanager storage object not found\n".to_owned());
        assert_eq!(site.ask("GET", PATH, "").await, missing);
        assert_eq!(site.ask("POST", PATH, BODY).await, (201, String::new()));
        let (status, shown) = site.ask("GET", PATH, "").await;
        let read = |text: &str| config::yaml::read::<serde_json::Value>(text).unwrap();
        assert_eq!((status, read(&shown)), (200, read(BODY)));
        site.at(2).await;
        let (_, status) = site.ask("GET", "/alerting/alertmanager/api/v2/status", "").await;
        assert!(status.contains("receiver: a"), "{status}");
        assert_eq!(site.ask("DELETE", PATH, "").await, (200, String::new()));
        assert_eq!(site.ask("GET", PATH, "").await, missing);
    }

    #[tokio::test(start_paused = true)]
    async fn grafana_starts_from_a_valid_configuration() {
        let site = RulerSite::start("groups: []");
        site.at(1).await;
        let (status, default) = site.ask("GET", super::GRAFANA_PATH, "").await;
        assert!(status == 200 && default.contains("receiver: nobody"), "{default}");
        assert_eq!(site.ask("POST", super::GRAFANA_PATH, &default).await.0, 201);
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_wrong_changes_nothing() {
        let site = RulerSite::start("groups: []");
        site.at(1).await;
        let (status, text) = site.ask("POST", PATH, "alertmanager_config: 'route: {}'").await;
        assert_eq!(status, 400);
        assert!(
            text.starts_with("error validating Alertmanager config: alertmanager.yml"),
            "{text}"
        );
        let (status, text) = site.ask("POST", PATH, "[").await;
        assert_eq!(status, 400);
        assert!(text.starts_with("error marshalling YAML Alertmanager config: "), "{text}");
        assert_eq!(site.ask("GET", PATH, "").await.0, 404);
    }
}
