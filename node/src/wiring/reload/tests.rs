//! What a reload changes, and what a file that is not valid does not.

use axum::body::{Body, to_bytes};
use axum::http::{Method, Request};
use chassis::{Context, Routes};
use tempfile::TempDir;
use tokio::sync::Notify;
use tower::ServiceExt;

use super::*;

const VALID: &str = "scrape_configs: [{job_name: a}]\n";
const INVALID: &str = "scrape_configs: [{job_name: a, honor_label: true}]\n";

/// A node's configuration, without the rest of the node.
struct Site {
    folder: TempDir,
    context: Context,
    reloader: Reloader,
}

impl Site {
    fn new(args: &[&str], text: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("prometheus.yml");
        std::fs::write(&path, text).unwrap();
        let file = format!("--config.file={}", path.display());
        let config = Config::from_args([&[&*file], args].concat()).unwrap();
        let context = Context::system();
        let limits = LimitsSource::open(&config).unwrap();
        let file = ConfigFile::load(&path).unwrap();
        let reloader = Reloader::start(&config, file, limits, &context).unwrap();
        Self { folder, context, reloader }
    }

    fn write(&self, text: &str) {
        std::fs::write(self.folder.path().join("prometheus.yml"), text).unwrap();
    }

    fn jobs(&self) -> Vec<String> {
        self.reloader.scraping.borrow().jobs.iter().map(|job| job.name.clone()).collect()
    }

    fn is_successful(&self) -> bool {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &self.context.metrics.lock()).unwrap();
        let is =
            |value| text.contains(&format!("\nprometheus_config_last_reload_successful {value}\n"));
        assert_ne!(is(0), is(1), "{text}");
        is(1)
    }

    fn problem(&self) -> Option<String> {
        self.context.problems.current().remove(&ProblemKind::ConfigInvalid)
    }

    fn routes(&self, is_enabled: bool) -> (Routes, Arc<Notify>) {
        let quit = Arc::new(Notify::new());
        let reloader = self.reloader.clone();
        (LifecycleApi { reloader, quit: Arc::clone(&quit), is_enabled }.router(), quit)
    }
}

async fn ask(routes: &Routes, method: Method, path: &str) -> (u16, String) {
    let request = Request::builder().method(method).uri(path).body(Body::empty()).unwrap();
    let response = routes.clone().oneshot(request).await.unwrap();
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body(), 1 << 20).await.unwrap();
    (status, String::from_utf8(body.to_vec()).unwrap())
}

#[tokio::test]
async fn a_file_that_is_not_valid_changes_nothing() {
    let site = Site::new(&[], VALID);
    assert!(site.jobs() == ["a"] && site.is_successful());

    site.write(INVALID);
    let reason = site.reloader.reload().await.unwrap_err();
    assert!(reason.contains("did you mean `honor_labels`?"), "{reason}");
    assert!(site.jobs() == ["a"] && !site.is_successful());
    assert!(site.reloader.loaded.borrow().failed_ms.is_some());
    let problem = site.problem().unwrap();
    let end = "prometheus.yml:1:32: unknown key `honor_label`; did you mean `honor_labels`?); correct and reload it";
    assert!(problem.ends_with(end) && !problem.contains(['\n', '|']), "{problem}");

    site.write("scrape_configs: [{job_name: b}, {job_name: c}]\n");
    site.reloader.reload().await.unwrap();
    assert!(site.jobs() == ["b", "c"] && site.is_successful() && site.problem().is_none());
    assert!(site.reloader.loaded.borrow().file.shown().contains("job_name: c"));
}

#[tokio::test]
async fn a_node_that_starts_with_a_mistake_says_so_until_it_is_fixed() {
    let text = "scrape_configs:\n- {job_name: a, honor_label: true}\n- {job_name: b}\n";
    let site = Site::new(&[], text);
    assert!(site.jobs() == ["b"] && !site.is_successful());
    site.write(VALID);
    site.reloader.reload().await.unwrap();
    assert!(site.jobs() == ["a"] && site.is_successful());
}

#[tokio::test]
async fn clients_get_the_answers_of_a_prometheus() {
    let site = Site::new(&[], VALID);
    let (on, quit) = site.routes(true);
    let (off, _) = site.routes(false);
    let disabled = (403, "Lifecycle API is not enabled.".to_owned());
    let wrong = (405, "Only POST or PUT requests allowed".to_owned());
    for path in ["/-/reload", "/-/quit"] {
        assert_eq!(ask(&off, Method::POST, path).await, disabled);
        assert_eq!(ask(&off, Method::PUT, path).await, disabled);
        assert_eq!(ask(&off, Method::GET, path).await, wrong);
        assert_eq!(ask(&on, Method::GET, path).await, wrong);
    }
    site.write("scrape_configs: [{job_name: b}]\n");
    assert_eq!(ask(&on, Method::POST, "/-/reload").await, (200, String::new()));
    assert_eq!(site.jobs(), ["b"]);
    site.write(INVALID);
    let (status, text) = ask(&on, Method::PUT, "/-/reload").await;
    assert!(status == 500 && text.starts_with("failed to reload config: "), "{status} {text}");
    let farewell = "Requesting termination... Goodbye!".to_owned();
    assert_eq!(ask(&on, Method::POST, "/-/quit").await, (200, farewell));
    quit.notified().await;
}

#[tokio::test(start_paused = true)]
async fn a_changed_file_is_found_and_one_that_is_not_valid_is_tried_again() {
    let site = Site::new(&["--config.auto-reload", "--config.auto-reload-interval=5s"], VALID);
    // The task has looked at the file when it answers.
    site.reloader.reload().await.unwrap();
    let mut scraping = site.reloader.scraping.clone();
    scraping.mark_unchanged();
    let mut loaded = site.reloader.loaded.clone();
    loaded.mark_unchanged();
    site.write(INVALID);
    for _ in 0..2 {
        loaded.changed().await.unwrap();
        assert!(loaded.borrow_and_update().failed_ms.is_some());
    }
    assert_eq!(site.jobs(), ["a"]);
    site.write("scrape_configs: [{job_name: b}]\n");
    scraping.changed().await.unwrap();
    assert_eq!(site.jobs(), ["b"]);
}

#[tokio::test(start_paused = true)]
async fn a_problem_ends_when_the_previous_file_is_back() {
    let site = Site::new(&["--config.auto-reload"], VALID);
    site.reloader.reload().await.unwrap();
    let mut loaded = site.reloader.loaded.clone();
    std::fs::remove_file(site.folder.path().join("prometheus.yml")).unwrap();
    loaded.wait_for(|loaded| loaded.failed_ms.is_some()).await.unwrap();
    assert!(site.problem().unwrap().contains("cannot read"));
    site.write(VALID);
    loaded.wait_for(|loaded| loaded.failed_ms.is_none()).await.unwrap();
    assert_eq!(site.problem(), None);
}

#[tokio::test(start_paused = true)]
async fn an_invalid_template_is_reported_and_does_not_stop_a_reload() {
    let folder = tempfile::tempdir().unwrap();
    let (path, template) = (folder.path().join("alertmanager.yml"), folder.path().join("a.tmpl"));
    let templates = format!("templates: ['{}']", template.display());
    let config = format!("route: {{receiver: a}}\nreceivers: [{{name: a}}]\n{templates}\n");
    std::fs::write(&path, config).unwrap();
    std::fs::write(&template, "{{ oops }}").unwrap();
    let flag = format!("--alertmanager.config-file={}", path.display());
    let site = Site::new(&[&flag, "--config.auto-reload"], VALID);
    assert!(!site.is_successful() && site.problem().is_some());

    site.write("scrape_configs: [{job_name: b}]\n");
    let reason = site.reloader.reload().await.unwrap_err();
    assert!(reason.contains("oops") && reason.contains("everything else is applied"), "{reason}");
    assert!(site.jobs() == ["b"] && !site.is_successful());

    std::fs::write(&template, "fixed").unwrap();
    let mut loaded = site.reloader.loaded.clone();
    let reloaded = async { loaded.wait_for(|loaded| loaded.failed_ms.is_none()).await.is_ok() };
    assert_eq!(tokio::time::timeout(Duration::from_secs(600), reloaded).await, Ok(true));
}

#[tokio::test]
async fn an_invalid_otlp_section_does_not_replace_a_valid_one() {
    let invalid = "otlp: {promote_scope: true}";
    let site = Site::new(&[], invalid);
    assert_eq!(site.reloader.reload().await, Ok(()));
    assert!(site.problem().unwrap().contains("promote_scope"));
    site.write("otlp: {promote_scope_metadata: true}");
    assert_eq!(site.reloader.reload().await, Ok(()));
    site.write(invalid);
    assert!(site.reloader.reload().await.unwrap_err().contains("promote_scope"));
    let file = Arc::clone(&site.reloader.loaded.borrow().file);
    assert_eq!(file.otlp().unwrap().promote_scope_metadata, Some(true));
}
