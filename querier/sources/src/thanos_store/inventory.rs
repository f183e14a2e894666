//! Rules, alerts and targets of a Thanos component, if it advertises them. Alerts are part of their rules.

use model::calendar::rfc3339;
use proto::thanos as pb;
use proto::thanos::rules_request::Type;
use proto::thanos::rules_response::Result as RulesPart;
use proto::thanos::targets_request::State as TargetState;
use proto::thanos::targets_response::Result as TargetsPart;

use super::call::Call;
use super::{ABORT, ThanosStoreClient, label_set, unknown_message};
use crate::inventory::entries::{
    Alert, Group, LabelObject, Rule, RuleHealth, RuleType, State, Target, TargetHealth, TimeText,
};
use crate::inventory::{Inventory, InventoryQuery, InventoryRequest};
use crate::protocol::add_warning;
use crate::{Endpoint, SourceApi, SourceError};

/// The number of a firing alert in Thanos 0.41, and in versions without the state "unknown". The latter is "pending" in 0.41.
const FIRING: i32 = 3;
const FIRING_OR_PENDING: i32 = 2;

pub(super) async fn fetch(
    client: &ThanosStoreClient,
    endpoint: &Endpoint,
    request: InventoryRequest<'_>,
) -> Result<Inventory, SourceError> {
    let store = client.info.get(endpoint, request.account).await?;
    let mut inventory = Inventory::new(request.account);
    match request.query {
        InventoryQuery::Targets { .. } if store.advertised.serves(SourceApi::Targets) => {
            targets(endpoint, request, &mut inventory).await?;
        }
        InventoryQuery::Rules(_) | InventoryQuery::Alerts
            if store.advertised.serves(SourceApi::Rules) =>
        {
            rules(endpoint, request, &mut inventory).await?;
        }
        _ => {}
    }
    Ok(inventory)
}

async fn rules(
    endpoint: &Endpoint,
    request: InventoryRequest<'_>,
    inventory: &mut Inventory,
) -> Result<(), SourceError> {
    let lists_alerts = matches!(request.query, InventoryQuery::Alerts);
    let kind = if lists_alerts { Type::Alert } else { Type::All };
    let sent = pb::RulesRequest { r#type: kind.into(), partial_response_strategy: ABORT };
    let mut call = Call::start(endpoint, "/thanos.Rules/Rules", &sent, request.account).await?;
    while let Some(pb::RulesResponse { result }) = call.next().await? {
        match result.ok_or_else(unknown_message)? {
            RulesPart::Group(received) => inventory.push_group(group(received)?)?,
            RulesPart::Warning(warning) => add_warning(&mut inventory.warnings, &warning),
        }
    }
    Ok(())
}

async fn targets(
    endpoint: &Endpoint,
    request: InventoryRequest<'_>,
    inventory: &mut Inventory,
) -> Result<(), SourceError> {
    let query = request.query;
    let state = match (query.shows_targets("active"), query.shows_targets("dropped")) {
        (true, true) => TargetState::Any,
        (false, true) => TargetState::Dropped,
        (_, false) => TargetState::Active,
    };
    let sent = pb::TargetsRequest { state: state.into(), partial_response_strategy: ABORT };
    let mut call = Call::start(endpoint, "/thanos.Targets/Targets", &sent, request.account).await?;
    while let Some(pb::TargetsResponse { result }) = call.next().await? {
        match result.ok_or_else(unknown_message)? {
            TargetsPart::Targets(pb::TargetLists { active, dropped }) => {
                for received in active {
                    inventory.push_target(target(received)?)?;
                }
                for received in dropped {
                    inventory.push_target(Target { health: None, ..target(received)? })?;
                }
            }
            TargetsPart::Warning(warning) => add_warning(&mut inventory.warnings, &warning),
        }
    }
    Ok(())
}

fn group(received: pb::GroupStatus) -> Result<Group, SourceError> {
    let rules = received.rules.into_iter().map(|rule| match (rule.alerting, rule.recording) {
        (Some(rule), _) => alerting_rule(rule),
        (None, Some(rule)) => recording_rule(rule),
        (None, None) => Err(unknown_message()),
    });
    Ok(Group {
        rules: rules.collect::<Result<_, _>>()?,
        name: received.name,
        file: received.file,
        interval: received.interval_seconds,
        limit: received.limit,
        evaluation_time: received.evaluation_seconds,
        last_evaluation: time(received.last_evaluation),
    })
}

fn recording_rule(received: pb::RecordingRuleStatus) -> Result<Rule, SourceError> {
    Ok(Rule {
        r#type: RuleType::Recording,
        name: received.name,
        query: received.query,
        labels: labels(received.labels)?,
        health: health(&received.health),
        last_error: received.last_error,
        evaluation_time: received.evaluation_seconds,
        last_evaluation: time(received.last_evaluation),
        state: None,
        duration: None,
        keep_firing_for: None,
        annotations: None,
        alerts: None,
        source: None,
    })
}

fn alerting_rule(mut received: pb::AlertingRuleStatus) -> Result<Rule, SourceError> {
    let mut alerts = vec![];
    for alert in std::mem::take(&mut received.alerts) {
        alerts.push(Alert {
            state: alert_state(&alert, &received),
            labels: labels(alert.labels)?,
            annotations: labels(alert.annotations)?,
            active_at: time(alert.active_at),
            value: alert.value,
            ..Alert::default()
        });
    }
    let health = health(&received.health);
    let idle = if matches!(health, RuleHealth::Unknown) { State::Unknown } else { State::Inactive };
    Ok(Rule {
        r#type: RuleType::Alerting,
        name: received.name,
        query: received.query,
        labels: labels(received.labels)?,
        health,
        last_error: received.last_error,
        evaluation_time: received.evaluation_seconds,
        last_evaluation: time(received.last_evaluation),
        state: Some(alerts.iter().map(|alert| alert.state).min().unwrap_or(idle)),
        duration: Some(received.for_seconds),
        keep_firing_for: Some(received.keep_firing_for_seconds),
        annotations: Some(labels(received.annotations)?),
        alerts: Some(alerts),
        source: None,
    })
}

/// A response does not tell which numbering it uses. Where that matters, an alert fires if its rule's `for` has passed.
fn alert_state(alert: &pb::AlertStatus, rule: &pb::AlertingRuleStatus) -> State {
    let times = rule.last_evaluation.zip(alert.active_at);
    let has_waited = times.is_some_and(|(evaluated, active)| {
        ms(evaluated).saturating_sub(ms(active)) as f64 >= rule.for_seconds * 1000.0
    });
    match alert.state {
        FIRING => State::Firing,
        FIRING_OR_PENDING if rule.state != FIRING && has_waited => State::Firing,
        _ => State::Pending,
    }
}

fn target(received: pb::TargetStatus) -> Result<Target, SourceError> {
    let health = match pb::target_status::Health::try_from(received.health) {
        Ok(pb::target_status::Health::Down) => TargetHealth::Down,
        Ok(pb::target_status::Health::Up) => TargetHealth::Up,
        _ => TargetHealth::Unknown,
    };
    let discovered = labels(received.discovered_labels)?;
    let setting = |name: &str| discovered.0.get(name).unwrap_or_default().to_owned();
    Ok(Target {
        scrape_interval: setting("__scrape_interval__"),
        scrape_timeout: setting("__scrape_timeout__"),
        discovered_labels: discovered,
        labels: labels(received.labels)?,
        scrape_pool: received.scrape_pool,
        scrape_url: received.scrape_url,
        global_url: received.global_url,
        last_error: received.last_error,
        last_scrape: time(received.last_scrape),
        last_scrape_duration: received.last_scrape_seconds,
        health: Some(health),
        source: None,
    })
}

fn health(text: &str) -> RuleHealth {
    match text {
        "ok" => RuleHealth::Ok,
        "err" => RuleHealth::Err,
        _ => RuleHealth::Unknown,
    }
}

fn labels(set: Option<pb::LabelSet>) -> Result<LabelObject, SourceError> {
    label_set(set.unwrap_or_default()).map(LabelObject)
}

fn ms(time: pb::Timestamp) -> i64 {
    time.seconds.saturating_mul(1000).saturating_add(i64::from(time.nanos) / 1_000_000)
}

fn time(time: Option<pb::Timestamp>) -> TimeText {
    time.map(ms).filter(|ms| *ms > 0).map(rfc3339).map(TimeText).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alert_states_are_read_in_both_numberings() {
        let at = |seconds| Some(pb::Timestamp { seconds, nanos: 0 });
        for (rule_state, state, active_s, expected) in [
            (3, 3, 900, State::Firing),
            (3, 2, 900, State::Pending),
            (2, 2, 990, State::Pending),
            (2, 2, 940, State::Firing),
            (2, 1, 990, State::Pending),
            (1, 1, 990, State::Pending),
        ] {
            let rule = pb::AlertingRuleStatus {
                state: rule_state,
                for_seconds: 60.0,
                last_evaluation: at(1000),
                ..Default::default()
            };
            let alert = pb::AlertStatus { state, active_at: at(active_s), ..Default::default() };
            assert_eq!(alert_state(&alert, &rule), expected, "{rule_state} {state} {active_s}");
        }
    }
}
