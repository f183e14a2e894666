//! `/config/v1/rules`: reads and changes groups of rules as Mimir's API does, which `mimirtool`, Terraform and Grafana's editor
//! speak. A change holds everywhere once it is answered.
//!
//! Groups from files and from PrometheusRule objects are read-only, because their source would undo a change.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use alerting::group::{RuleGroup, RuleGroupId};
use alerting::record_key::prefix;
use axum::body::to_bytes;
use axum::extract::{Path, Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytes::Bytes;
use chassis::Routes;
use chassis::access::Right;
use chassis::audit::AuditDetail;
use chassis::routes::RouteAccess;
use chassis::status::{ERROR_ID, text};
use cluster::records::{Condition, Record, RecordWrite, RecordWriteError};
use model::{Failure, FailureKind, TenantId};
use serde_json::{Value, json};

use super::RulesApi;
use super::alertmanager::writer_of;
use crate::kubernetes::NAMESPACE_PREFIX;
use crate::node_files::rule_files::{GroupRecord, RULES};
use crate::records::packed::unpack;
use crate::records::{contended, read_record};

/// The largest group that is read, in bytes.
const BODY_BYTES_MAX: usize = 4 << 20;

/// Why a request for rules or an Alertmanager configuration fails.
#[derive(Debug, thiserror::Error)]
pub(super) enum EditError {
    /// With the status that Mimir's clients expect, and the ID of the error.
    #[error("{2}")]
    Refused(StatusCode, &'static str, String),
    #[error(transparent)]
    Failed(#[from] Failure),
}

pub(super) type Edited = Result<Response, EditError>;

/// The routes.
pub(super) fn router() -> Routes<Arc<RulesApi>> {
    let access = RouteAccess::by_method(Right::Read, Right::Rules);
    let of_namespace = get(namespace).post(set).delete(delete_namespace);
    Routes::new()
        .route("/config/v1/rules", access, get(all))
        .route("/config/v1/rules/{namespace}", access, of_namespace)
        .route("/config/v1/rules/{namespace}/{group}", access, get(group).delete(delete_group))
}

async fn all(State(api): State<Arc<RulesApi>>, request: Request) -> Edited {
    let tenant = api.tenant(&request)?;
    Ok(yaml(&api.namespaces(&tenant, None).await?))
}

async fn namespace(
    State(api): State<Arc<RulesApi>>,
    Path(namespace): Path<String>,
    request: Request,
) -> Edited {
    let tenant = api.tenant(&request)?;
    Ok(yaml(&api.namespaces(&tenant, Some(&namespace)).await?))
}

async fn group(
    State(api): State<Arc<RulesApi>>,
    Path((namespace, name)): Path<(String, String)>,
    request: Request,
) -> Edited {
    let id = RuleGroupId { tenant: api.tenant(&request)?, namespace, name };
    Ok(yaml_text(api.record(&id).await?.yaml().to_owned()))
}

async fn set(
    State(api): State<Arc<RulesApi>>,
    Path(namespace): Path<String>,
    request: Request,
) -> Edited {
    let tenant = writer_of(&api.dispatcher, &request)?;
    let body = to_bytes(request.into_body(), BODY_BYTES_MAX).await;
    let body = body.map_err(|_| {
        let text = format!("a rule group must not exceed {BODY_BYTES_MAX} bytes");
        Failure::new(FailureKind::TooLarge, "err-varve-bad-rule-group", text)
    })?;
    let text = config::decode_text(&body)
        .map_err(|error| invalid(format!("unable to decode rule group: {error}")))?;
    let rules = RuleGroup::read(&text, &api.rule_options).map_err(|errors| {
        let errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
        invalid(errors.join(", "))
    })?;
    let id = RuleGroupId { tenant, namespace, name: rules.name.clone() };
    api.check_limits(&id, &rules).await?;
    let record = GroupRecord::new(&rules, api.files.settings.borrow().defaults, false);
    let value = record.pack(&rules.name).map_err(invalid)?;
    let known = api.records_of(&id.tenant, Some(&id.namespace)).await?;
    if known.iter().any(|(_, record)| record.is_from_file) {
        return Err(of_file(&id.namespace));
    }
    let has_object = known.iter().any(|(_, group)| group.kubernetes.is_some());
    let known = known.iter().find(|(record, _)| *record.key == *id.unit());
    if known.map_or(has_object, |(_, group)| group.kubernetes.is_some()) {
        return Err(of_object(&id.namespace));
    }
    let revision = known.map_or(0, |(record, _)| record.revision);
    api.put("the group", id.unit(), value, revision).await?;
    Ok(accepted(format!("group {} of tenant {}", id.name, id.tenant)))
}

async fn delete_group(
    State(api): State<Arc<RulesApi>>,
    Path((namespace, name)): Path<(String, String)>,
    request: Request,
) -> Edited {
    let id = RuleGroupId { tenant: writer_of(&api.dispatcher, &request)?, namespace, name };
    let record = api.record(&id).await?;
    if record.is_from_file {
        api.check_file_is_gone(&id.tenant, &id.namespace).await?;
    }
    if record.kubernetes.is_some() && !api.objects.is_disabled_everywhere().await {
        return Err(of_object(&id.namespace));
    }
    api.delete(&id.tenant, vec![id.unit()]).await
}

async fn delete_namespace(
    State(api): State<Arc<RulesApi>>,
    Path(namespace): Path<String>,
    request: Request,
) -> Edited {
    let tenant = writer_of(&api.dispatcher, &request)?;
    let records = api.records_of(&tenant, Some(&namespace)).await?;
    if records.is_empty() {
        return Err(missing("group namespace"));
    }
    if records.iter().any(|(_, record)| record.is_from_file) {
        api.check_file_is_gone(&tenant, &namespace).await?;
    }
    let has_object = records.iter().any(|(_, record)| record.kubernetes.is_some());
    if has_object && !api.objects.is_disabled_everywhere().await {
        return Err(of_object(&namespace));
    }
    let keys = records.into_iter().map(|(record, _)| record.key.to_string()).collect();
    api.delete(&tenant, keys).await
}

impl RulesApi {
    /// Refuses to delete the groups of a file that a running ruler has, or may have.
    async fn check_file_is_gone(&self, tenant: &TenantId, file: &str) -> Result<(), EditError> {
        let loaded = self.files.of_cluster().await;
        match loaded.is_ok_and(|loaded| !loaded.has_rule_file(tenant, file)) {
            true => Ok(()),
            false => Err(of_file(file)),
        }
    }

    /// Refuses a group that has too many rules, or is one too many. What files have is the operator's, and has no limit.
    async fn check_limits(&self, id: &RuleGroupId, group: &RuleGroup) -> Result<(), Failure> {
        let limits = self.config.limits_of(&id.tenant);
        let (rules, rules_max) = (group.rules.len(), limits.ruler_max_rules_per_rule_group);
        if rules_max > 0 && rules > rules_max {
            let name = "ruler_max_rules_per_rule_group";
            return Err(too_many(
                format!("the group has {rules} rules, but the limit is {rules_max}"),
                name,
            ));
        }
        let groups_max = limits.ruler_max_rule_groups_per_tenant;
        if groups_max == 0 {
            return Ok(());
        }
        let (known, unit) = (self.records_of(&id.tenant, None).await?, id.unit());
        let others =
            known.iter().filter(|(record, group)| group.is_limited() && *record.key != *unit);
        let groups = others.count();
        if groups >= groups_max {
            let text = format!(
                "there are {groups} other groups already, and the limit is {groups_max} in total"
            );
            return Err(too_many(text, "ruler_max_rule_groups_per_tenant"));
        }
        Ok(())
    }

    async fn record(&self, id: &RuleGroupId) -> Result<GroupRecord, EditError> {
        let found = read_record(&*self.records, &id.unit()).await?;
        Ok(unpack(&found.ok_or_else(|| missing("group"))?.value)?)
    }

    /// The groups of a tenant, or of one of its namespaces, with every change that was answered before.
    async fn records_of(
        &self,
        tenant: &TenantId,
        namespace: Option<&str>,
    ) -> Result<Vec<(Record, GroupRecord)>, Failure> {
        let parts: Vec<&str> = [tenant.as_str()].into_iter().chain(namespace).collect();
        let found = self.records.read(&prefix(RULES, &parts)).await?.records;
        found.into_iter().map(|record| unpack(&record.value).map(|value| (record, value))).collect()
    }

    /// Groups in the form of rule files, by namespace.
    async fn namespaces(
        &self,
        tenant: &TenantId,
        namespace: Option<&str>,
    ) -> Result<BTreeMap<String, Vec<Value>>, Failure> {
        let mut namespaces: BTreeMap<String, Vec<Value>> = BTreeMap::new();
        for (record, value) in self.records_of(tenant, namespace).await? {
            let id = RuleGroupId::from_unit(&record.key);
            let group = config::yaml::read(value.yaml());
            if let (Some(id), Ok(group)) = (id, group) {
                namespaces.entry(id.namespace).or_default().push(group);
            }
        }
        Ok(namespaces)
    }

    async fn delete(&self, tenant: &TenantId, deletes: Vec<String>) -> Edited {
        self.write("the group", RecordWrite { deletes, ..RecordWrite::default() }).await?;
        Ok(accepted(format!("tenant {tenant}")))
    }

    /// Replaces the record of a `subject` if it still has the `revision`.
    pub(super) async fn put(
        &self,
        subject: &str,
        key: String,
        value: Bytes,
        revision: u64,
    ) -> Result<(), Failure> {
        let conditions = vec![Condition { key: key.clone(), revision }];
        let puts = vec![(key, value)];
        self.write(subject, RecordWrite { conditions, puts, ..RecordWrite::default() }).await
    }

    async fn write(&self, subject: &str, write: RecordWrite) -> Result<(), Failure> {
        match self.records.write(write).await {
            Ok(_) => Ok(()),
            Err(RecordWriteError::Failed(failure)) => Err(failure),
            Err(_) => Err(contended(subject)),
        }
    }
}

fn accepted(audit_detail: String) -> Response {
    let body = json!({ "status": "success", "data": null, "errorType": "", "error": "" });
    AuditDetail::of(audit_detail, (StatusCode::ACCEPTED, axum::Json(body)).into_response())
}

fn missing(what: &str) -> EditError {
    let text = format!("{what} does not exist");
    EditError::Refused(StatusCode::NOT_FOUND, "err-varve-no-such-rule-group", text)
}

fn of_file(file: &str) -> EditError {
    let text = format!(
        "the groups of {file} are from a file: change it, and reload a node that has it; they can be deleted here once no \
         running node has the file"
    );
    EditError::Refused(StatusCode::CONFLICT, "err-varve-rules-from-file", text)
}

fn of_object(namespace: &str) -> EditError {
    let object = namespace.strip_prefix(NAMESPACE_PREFIX).unwrap_or(namespace);
    let text = format!(
        "the groups of {namespace} are from the PrometheusRule {object}: change or delete it in Kubernetes; they can be \
         deleted here once no running ruler has kubernetes_resources"
    );
    EditError::Refused(StatusCode::CONFLICT, "err-varve-rules-from-kubernetes", text)
}

/// A refusal by the limit `name`.
fn too_many(text: String, name: &str) -> Failure {
    let text = format!("{text} ({name} in --limits.file)");
    Failure::new(FailureKind::Invalid, "err-varve-rule-limit", text)
}

fn invalid(text: impl Display) -> EditError {
    let text = text.to_string();
    Failure::new(FailureKind::Invalid, "err-varve-bad-rule-group", text).into()
}

fn yaml(namespaces: &BTreeMap<String, Vec<Value>>) -> Response {
    let text = serde_saphyr::to_string(namespaces).expect("texts and numbers have a form in YAML");
    yaml_text(text)
}

/// An answer in YAML.
pub(super) fn yaml_text(text: String) -> Response {
    ([(header::CONTENT_TYPE, "application/yaml")], text).into_response()
}

impl IntoResponse for EditError {
    fn into_response(self) -> Response {
        match self {
            Self::Refused(status, id, text) => {
                (status, [(ERROR_ID, id)], text + "\n").into_response()
            }
            Self::Failed(failure) => text(&failure),
        }
    }
}

#[cfg(test)]
mod tests;
