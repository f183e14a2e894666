//! What a job inherits, and when it is another job.

use std::path::Path;

use super::*;
use crate::ConfigFile;
use crate::inline::Checked;

/// A global section, the settings of a job, and how they come out in the end.
const INHERITED: &str = r#"
{} | {} | interval 60s timeout 10s
{scrape_interval: 15s} | {} | interval 15s timeout 10s
{scrape_interval: 5s} | {} | interval 5s timeout 5s
{scrape_interval: 5s} | {scrape_interval: 30s} | interval 30s timeout 5s
{scrape_interval: 30s, scrape_timeout: 20s} | {scrape_interval: 15s} | interval 15s timeout 15s
{scrape_timeout: 20s} | {scrape_interval: 0s, scrape_timeout: 0s} | interval 60s timeout 20s
{} | {} | limits 0 0 0 0
{sample_limit: 5, label_limit: 6, target_limit: 7, body_size_limit: 1KB} | {} | limits 5 6 7 1024
{sample_limit: 5, label_limit: 6, target_limit: 7, body_size_limit: 1KB} | {sample_limit: 0, label_limit: 1, target_limit: 2, body_size_limit: 2KB} | limits 5 1 2 2048
{} | {} | formats OpenMetricsText1 OpenMetricsText0 PrometheusText1 PrometheusText0
{scrape_native_histograms: true} | {} | formats PrometheusProto OpenMetricsText1 OpenMetricsText0 PrometheusText1 PrometheusText0
{scrape_native_histograms: true} | {scrape_native_histograms: false} | formats OpenMetricsText1 OpenMetricsText0 PrometheusText1 PrometheusText0
{scrape_protocols: [PrometheusText0.0.4]} | {scrape_native_histograms: true} | formats PrometheusText0
{scrape_protocols: [PrometheusText0.0.4]} | {scrape_protocols: [PrometheusProto]} | formats PrometheusProto
{} | {} | names Utf8 AllowUtf8
{metric_name_validation_scheme: legacy} | {} | names Legacy Underscores
{metric_name_validation_scheme: legacy} | {metric_name_validation_scheme: utf8} | names Utf8 AllowUtf8
{metric_name_escaping_scheme: dots} | {} | names Utf8 Dots
{metric_name_escaping_scheme: dots} | {metric_name_validation_scheme: legacy} | names Legacy Underscores
{metric_name_escaping_scheme: allow-utf-8} | {metric_name_validation_scheme: legacy} | names Legacy Underscores
{} | {metric_name_validation_scheme: legacy, metric_name_escaping_scheme: values} | names Legacy Values
{} | {} | page /metrics http true false true
{} | {metrics_path: /a, scheme: https, honor_timestamps: false, honor_labels: true, enable_compression: false} | page /a https false true false
"#;

fn file(text: &str) -> ConfigFile {
    ConfigFile::parse("conf/prometheus.yml", text, |_| String::new()).unwrap()
}

fn job(global: &str, settings: &str) -> Arc<ScrapeJob> {
    let settings = settings.trim().trim_start_matches('{');
    let file = file(&format!("global: {global}\nscrape_configs: [{{job_name: a, {settings}]\n"));
    assert_eq!(file.scrape_errors().collect::<Vec<_>>(), [""; 0]);
    Arc::clone(&file.scrape_settings(None).jobs[0])
}

fn shown(job: &ScrapeJob, what: &str) -> String {
    let ScrapeRequest { scheme, path, protocols, escaping, is_compressed, .. } = &job.request;
    let PageSettings { honors_labels, honors_timestamps, names, limits, .. } = &job.page;
    match what {
        "interval" => {
            format!("interval {}s timeout {}s", job.interval.as_secs(), job.timeout.as_secs())
        }
        "limits" => {
            let (samples, labels) = (limits.samples, limits.labels);
            format!("limits {samples} {labels} {} {}", job.targets_max, job.request.body_bytes_max)
        }
        "formats" => protocols.iter().fold(what.to_owned(), |all, one| format!("{all} {one:?}")),
        "names" => format!("names {names:?} {escaping:?}"),
        _ => format!("page {path} {scheme} {honors_timestamps} {honors_labels} {is_compressed}"),
    }
}

#[test]
fn a_job_has_its_own_settings_or_those_of_global_or_the_usual_ones() {
    for case in INHERITED.trim().lines() {
        let [global, settings, expected] = case.split(" | ").collect::<Vec<_>>()[..] else {
            panic!("{case}");
        };
        let what = expected.split(' ').next().unwrap();
        assert_eq!(shown(&job(global, settings), what), expected, "{case}");
    }
}

#[test]
fn a_job_is_another_one_after_any_change() {
    let id = |global: &str, settings: &str| job(global, settings).id;
    let first = id("{}", "{basic_auth: {username: a, password: b}}");
    assert_eq!(first, id("{evaluation_interval: 5s}", "{basic_auth: {password: b, username: a}}"));
    for (global, settings) in [
        ("{}", "{basic_auth: {username: a, password: c}}"),
        ("{scrape_interval: 5s}", "{basic_auth: {username: a, password: b}}"),
        ("{}", "{basic_auth: {username: a, password: b}, static_configs: [{targets: [a]}]}"),
        ("{}", "{basic_auth: {username: a, password: b}, honor_labels: true}"),
    ] {
        assert_ne!(first, id(global, settings), "{global} {settings}");
    }
    let version =
        |text| id("{}", &format!("{{static_configs: [{{labels: {{version: {text}}}}}]}}"));
    assert_ne!(version("1.1"), version("1.10"), "these are two texts, and one number");
}

#[test]
fn a_job_is_shown_with_what_it_inherits_and_without_secrets() {
    let job = job("{sample_limit: 7}", "{bearer_token: hidden, proxy_url: 'http://a:hidden@b'}");
    for line in ["job_name: a", "scrape_interval: 1m", "sample_limit: 7", "bearer_token: <secret>"]
    {
        assert!(job.shown.lines().any(|shown| shown == line), "{line}\n{}", job.shown);
    }
    assert!(!job.shown.contains("hidden"), "{}", job.shown);
}

#[test]
fn relative_paths_begin_at_the_file_that_names_them() {
    let job = job(
        "{scrape_failure_log_file: failures.log}",
        "{bearer_token_file: token, tls_config: {ca_file: /etc/ca.pem, cert_file: a/b, key_file: c}, \
         http_headers: {X-A: {files: [header]}}, file_sd_configs: [{files: ['targets/*.yml']}], \
         http_sd_configs: [{url: 'http://a', basic_auth: {username_file: name}}]}",
    );
    let client = &job.targets.client;
    let Some(Checked(tls)) = &client.tls_config else { panic!("{client:?}") };
    let discovery = &job.targets.discovery;
    let lists = discovery.file_sd_configs.as_ref().unwrap();
    let http = discovery.http_sd_configs.as_ref().unwrap();
    let Some(Checked(login)) = &http[0].inline.basic_auth else { panic!("{http:?}") };
    let headers = client.http_headers.as_ref().unwrap()["X-A"].files.as_ref().unwrap();
    assert_eq!(client.bearer_token_file.as_deref(), Some("conf/token"));
    assert_eq!(tls.ca_file.as_deref(), Some("/etc/ca.pem"));
    assert_eq!(tls.cert_file.as_deref(), Some("conf/a/b"));
    assert_eq!(tls.key_file.as_deref(), Some("conf/c"));
    assert_eq!(headers, &["conf/header"]);
    assert_eq!(lists[0].0.files, ["conf/targets/*.yml"]);
    assert_eq!(login.username_file.as_deref(), Some("conf/name"));
    assert_eq!(job.failure_log.as_deref(), Some(Path::new("conf/failures.log")));
}

/// Its location is reported, and what it says is not guessed.
#[test]
fn a_job_with_a_mistake_is_left_out_and_the_others_stay() {
    let text = "scrape_configs:\n- job_name: a\n- job_name: b\n  honor_label: true\n- job_name: c\n- job_name: a\n- [1]\n- job_name: d\n";
    let read = file(text);
    let names = |file: &ConfigFile| {
        let jobs = file.scrape_settings(None).jobs;
        jobs.iter().map(|job| job.name.clone()).collect::<Vec<_>>()
    };
    assert_eq!(names(&read), ["a", "c", "d"]);
    let errors: Vec<_> = read.scrape_errors().collect();
    assert_eq!(errors.len(), 3, "{errors:#?}");
    assert!(
        errors[0].starts_with("conf/prometheus.yml:4:3: unknown key `honor_label`"),
        "{}",
        errors[0]
    );
    assert!(errors[1].starts_with("conf/prometheus.yml:6:3: found multiple"), "{}", errors[1]);
    assert!(errors[2].starts_with("conf/prometheus.yml:7:3: "), "{}", errors[2]);

    let wrong_global = file("global: {scrape_interval: 15}\nscrape_configs: [{job_name: a}]\n");
    assert_eq!(names(&wrong_global), [""; 0], "nobody knows how often it is to be scraped");
    assert!(
        wrong_global
            .scrape_errors()
            .next()
            .unwrap()
            .ends_with("nothing is scraped until it is fixed")
    );

    let many = "- job: a\n".repeat(1_000);
    assert_eq!(file(&format!("scrape_configs:\n{many}")).scrape_errors().count(), 20);
}

#[test]
fn targets_that_are_not_looked_for_are_told_with_what_to_do() {
    let text = "scrape_configs: [{job_name: a, nomad_sd_configs: [{}], static_configs: []}]";
    let warnings = file(text).warnings();
    assert_eq!(warnings.len(), 1, "{warnings:#?}");
    assert!(
        warnings[0].starts_with("nomad_sd_configs of the job \"a\" has no effect"),
        "{warnings:?}"
    );
    assert!(warnings[0].contains("http_sd_configs"), "{warnings:?}");
}

#[test]
fn jobs_of_other_files_are_scraped_as_well() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    };
    let path = folder.path().join("prometheus.yml");
    let digest = || ConfigFile::digest(&path).unwrap();
    write(
        "prometheus.yml",
        "global: {scrape_interval: 5s}\nscrape_config_files: ['jobs/*.yml', missing.yml]\nscrape_configs: [{job_name: a}]\nrule_files: [rules.yml]\n",
    );
    write("jobs/1.yml", "scrape_configs: [{job_name: b, bearer_token_file: token}]\n");
    write("jobs/2.yml", "# nothing yet\n");
    let file = ConfigFile::reload(&path).unwrap();
    let jobs = file.scrape_settings(None).jobs;
    assert_eq!(jobs.iter().map(|job| &*job.name).collect::<Vec<_>>(), ["a", "b"]);
    assert_eq!(jobs[1].interval.as_secs(), 5);
    let token = folder.path().join("jobs/token").display().to_string();
    assert_eq!(jobs[1].targets.client.bearer_token_file.as_ref(), Some(&token));
    assert!(file.warnings().iter().any(|line| line.contains("missing.yml")), "as in Prometheus");

    let before = digest();
    assert_eq!(before, digest());
    write("jobs/2.yml", "scrape_configs: [{job_name: a}]\n");
    let with_job = digest();
    write("rules.yml", "groups: []\n");
    assert!(before != with_job && with_job != digest(), "any named file counts");

    let error = ConfigFile::reload(&path).unwrap_err().to_string();
    assert!(error.contains("2.yml:1:") && error.contains("found multiple"), "{error}");
    let started = ConfigFile::load(&path).unwrap();
    assert_eq!(started.scrape_settings(None).jobs.len(), 2, "a node starts without it");
    write("jobs/2.yml", "global: {}\n");
    let error = ConfigFile::reload(&path).unwrap_err().to_string();
    assert!(error.contains("unknown key `global`"), "{error}");
}

#[test]
fn created_timestamps_prefer_protobuf_unless_protocols_are_set() {
    let set = "{scrape_protocols: [PrometheusText0.0.4]}";
    for (global, settings, first) in [
        ("{}", "{}", ScrapeProtocol::PrometheusProto),
        (set, "{}", ScrapeProtocol::PrometheusText0),
        ("{}", set, ScrapeProtocol::PrometheusText0),
    ] {
        let features = ScrapeFeatures { reads_created_timestamps: true, has_extra_metrics: false };
        let job = job(global, settings).with_features(features);
        assert_eq!((job.request.protocols[0], job.page.reads_created_lines), (first, true));
    }
}
