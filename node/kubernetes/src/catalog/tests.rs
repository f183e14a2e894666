//! What becomes of objects while they, their Secrets and the configuration change.

use discovery::KubernetesError;
use serde_json::{Value, json};

use super::*;

const TRUSTING: &str = "kubernetes_resources: {trusted_namespaces: [shop]}";
const STRICT: &str = "kubernetes_resources: {trusted_namespaces: []}";

/// A catalog, and what it is updated with.
struct Site {
    catalog: Catalog,
    view: View,
    configuration: Arc<Configuration>,
}

fn configuration(text: &str) -> Arc<Configuration> {
    let file = Arc::new(ConfigFile::from_text("prometheus.yml", text).unwrap());
    Arc::new(Configuration { policies: Policies::new(&file, None), file })
}

fn monitor(endpoint: &Value) -> Value {
    json!({ "selector": {}, "podMetricsEndpoints": [endpoint] })
}

fn rule(expr: &str) -> Value {
    json!({ "groups": [{ "name": "g", "rules": [{ "record": "r", "expr": expr }] }] })
}

impl Site {
    fn new(text: &str) -> Self {
        let (catalog, view) = (Catalog::default(), View::default());
        Self { catalog, view, configuration: configuration(text) }
    }

    fn update(&mut self) {
        self.catalog.update(&self.view, &self.configuration, Instant::now());
    }

    fn reload(&mut self, text: &str) {
        self.configuration = configuration(text);
        self.update();
    }

    fn put(&mut self, kind: Kind, name: &str, spec: &Value) {
        let id = ObjectId { kind, namespace: "shop".to_owned(), name: name.to_owned() };
        let object = serde_json::from_value(json!({ "spec": spec })).unwrap();
        self.view.objects.insert(id, Arc::new(object));
        self.update();
    }

    /// Answers the one read that a refresh starts.
    fn answer(&mut self, result: Result<Value, u16>) {
        let (secrets, now) = (&mut self.catalog.secrets, Instant::now());
        secrets.request_all(now);
        let source = secrets.take_due(now, 1).remove(0);
        let failure = |status| KubernetesError { status: Some(status), message: "no".to_owned() };
        secrets.store(&source, result.map_err(failure), now);
        self.update();
    }

    fn states(&self) -> Vec<&'static str> {
        self.catalog.statuses(|_| None).iter().map(|object| object.state.name()).collect()
    }

    fn token(&self) -> String {
        let job = self.catalog.jobs().remove(0);
        let authorization = &job.targets.client.authorization.as_ref().unwrap().0;
        authorization.credentials.as_ref().unwrap().as_ref().to_owned()
    }

    /// For each PrometheusRule that the ruler gets, whether it has groups.
    fn rules(&self) -> Vec<bool> {
        let KubernetesRules::Listed(rules) = self.catalog.rules() else { panic!("not listed") };
        rules.values().map(|rules| rules.as_ref().is_some_and(|it| !it.is_invalid)).collect()
    }
}

#[test]
fn an_invalid_object_keeps_its_last_version_and_costs_only_itself() {
    let mut site = Site::new(STRICT);
    site.put(Kind::PodMonitor, "a", &monitor(&json!({ "port": "web" })));
    site.put(Kind::PodMonitor, "b", &monitor(&json!({ "port": "web" })));
    let before = site.catalog.jobs();
    let invalid = monitor(&json!({ "relabelings": [{ "action": "drop", "regex": "(" }] }));
    site.put(Kind::PodMonitor, "b", &invalid);
    site.put(Kind::PodMonitor, "c", &invalid);
    site.put(Kind::ScrapeConfig, "d", &json!({}));
    site.reload(STRICT);
    assert_eq!(site.states(), ["active", "outdated", "invalid", "unsupported"]);
    let after = site.catalog.jobs();
    assert_eq!(after.len(), 2);
    assert_eq!(site.catalog.outdated_jobs(), [after[1].name.as_str()]);
    assert!(before.iter().zip(&after).all(|(before, after)| Arc::ptr_eq(before, after)));
}

#[test]
fn a_stricter_policy_ends_the_last_version_even_without_a_list() {
    let mut site = Site::new(TRUSTING);
    let mut spec = monitor(&json!({ "port": "web" }));
    spec["namespaceSelector"] = json!({ "matchNames": ["other"] });
    site.put(Kind::PodMonitor, "a", &spec);
    site.put(Kind::PrometheusRule, "b", &rule(r#"up{__tenant_id__="other"}"#));
    site.put(Kind::PrometheusRule, "b", &rule("up{"));
    site.put(Kind::PrometheusRule, "c", &rule("up{"));
    site.view = View::failing(&Kind::ALL, "the server is down", false, &ConfigFile::default());
    site.reload(TRUSTING);
    assert_eq!(site.states(), ["active", "outdated", "invalid"]);
    assert_eq!(site.rules(), [true, false]);

    site.reload(STRICT);
    assert_eq!(site.states(), ["invalid"; 3]);
    assert_eq!((site.catalog.jobs().len(), site.rules()), (0, vec![false; 2]));
    site.view = View::default();
    site.update();
    assert!(site.states().is_empty(), "a complete list removes them");
}

#[test]
fn a_job_of_the_file_wins_over_an_object() {
    let mut site = Site::new(STRICT);
    site.put(Kind::PodMonitor, "a", &monitor(&json!({ "port": "web" })));
    site.reload(&format!("{STRICT}\nscrape_configs: [{{job_name: podMonitor/shop/a/0}}]"));
    assert_eq!((site.states(), site.catalog.jobs().len()), (vec!["invalid"], 0));
}

#[test]
fn a_job_follows_its_secret_and_keeps_the_last_value() {
    let mut site = Site::new(STRICT);
    let authorization = json!({ "credentials": { "name": "login", "key": "token" } });
    site.put(Kind::PodMonitor, "a", &monitor(&json!({ "authorization": authorization })));
    assert_eq!(site.catalog.rejections().collect::<Vec<_>>(), [&Rejection::Waiting]);
    site.answer(Err(503));
    assert!(matches!(site.catalog.rejections().next(), Some(Rejection::Unreachable(_))));
    for (result, state, token) in [
        (Ok(json!({ "data": { "token": "b2xk" } })), "active", "old"),
        (Err(503), "active", "old"),
        (Ok(json!({ "data": { "token": "bmV3" } })), "active", "new"),
        (Err(404), "outdated", "new"),
    ] {
        site.answer(result);
        assert_eq!((site.states(), site.token().as_str()), (vec![state], token));
    }
}

#[test]
fn the_ruler_gets_the_policy_of_an_object_without_a_valid_version() {
    let mut site = Site::new(STRICT);
    site.put(Kind::PrometheusRule, "a", &rule(r#"up{__tenant_id__="other"}"#));
    let KubernetesRules::Listed(rules) = site.catalog.rules() else { panic!("not listed") };
    let found = rules.values().flatten().map(|it| (it.is_invalid, it.is_trusted));
    assert_eq!(found.collect::<Vec<_>>(), [(true, false)]);
}

#[test]
fn no_tenant_is_guessed_for_an_unknown_namespace() {
    let mut site = Site::new(STRICT);
    site.view.tenants = Some(BTreeMap::new());
    site.put(Kind::PodMonitor, "a", &monitor(&json!({ "port": "web" })));
    site.put(Kind::PrometheusRule, "b", &rule("up"));
    assert_eq!((site.catalog.jobs().len(), site.rules()), (0, vec![false]));

    let tenant = TenantId::new("team-a").unwrap();
    for tenants in [BTreeMap::from([("shop".to_owned(), Ok(Some(tenant)))]), BTreeMap::new()] {
        site.view.tenants = Some(tenants);
        site.update();
        assert!(site.catalog.jobs()[0].shown.contains("team-a"));
        assert_eq!(site.rules(), [true]);
    }
}

#[test]
fn a_scrape_config_has_a_job_and_reads_secrets_only_while_the_kind_is_enabled() {
    let mut site = Site::new(STRICT);
    let spec = json!({ "authorization": { "credentials": { "name": "a", "key": "b" } } });
    site.put(Kind::ScrapeConfig, "a", &spec);
    assert_eq!(site.states(), ["unsupported"]);
    assert!(site.catalog.secrets.take_due(Instant::now(), 1).is_empty());
    site.reload("kubernetes_resources: {trusted_namespaces: [], scrape_config_objects: true}");
    site.answer(Ok(json!({ "data": { "b": "b25l" } })));
    assert_eq!(site.token(), "one");
    site.reload(STRICT);
    assert_eq!(site.states(), ["unsupported"]);
    assert!(site.catalog.jobs().is_empty());
}
