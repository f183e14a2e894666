//! What is written is read, before and after a stop; what cannot be run is refused with a reason.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use loadtest::small_load;
use testkit::clock::now_ms;
use testkit::ports::free_address;
use testkit::process::signal;
use testkit::query::milliseconds;
use testkit::varve::Varve;
use testkit::wait::await_for;

/// Samples of two hosts over a minute, awkward values among them.
#[test]
fn a_stop_and_a_start_change_nothing() {
    let folder = tempfile::tempdir().expect("there is room");
    let ledger = folder.path().join("ledger");
    let mut node = Varve::new(folder.path());
    node.start();
    let report = small_load::blast(&node.url(), 2, 60, &ledger).run(&AtomicBool::new(false));
    let report = report.expect("the node takes the load");
    assert_eq!((report.samples_acked, report.unacked.len()), (120_000, 0));
    let before = small_load::assert_all_there(&node.url(), &ledger);

    let exit = node.stop();
    assert!(exit.log.contains("msg=stopped"), "{}", exit.log);
    node.start();
    let after = small_load::assert_all_there(&node.url(), &ledger);
    assert_eq!((before.acked, before.found), (after.acked, after.found));
}

#[test]
fn an_ack_means_that_the_next_query_sees_the_sample() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut node = Varve::new(folder.path());
    node.start();
    let client = node.client();
    for tick in 0..20 {
        let mut blast =
            small_load::blast(&node.url(), 1, 1, &folder.path().join(format!("{tick}")));
        blast.load.cadence.start_ms += i64::from(tick) * 1000;
        blast.run(&AtomicBool::new(false)).expect("the node takes the load");
        let at_ms = blast.load.cadence.start_ms;
        let seen =
            client.vector("count by (run) ({run=\"a\",__name__=~\"node_metric_.+\"})", at_ms);
        let seen = seen.expect("the node answers queries");
        assert_eq!(seen[0].value.1, "700");
        assert_eq!(milliseconds(seen[0].value.0), at_ms);
        let newest = format!("node_metric_0001[{}ms]", 500);
        let matrix = client.matrix(&newest, at_ms).expect("the node answers queries");
        assert_eq!(matrix.len(), 1, "the sample of tick {tick} is there");
    }
}

#[test]
fn a_sender_that_loses_samples_is_named_in_the_log_with_the_remedy() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut node = Varve::new(folder.path());
    node.start();
    let config = ureq::Agent::config_builder().http_status_as_error(false).build();
    for _ in 0..3 {
        let request =
            ureq::Agent::from(config.clone()).post(format!("{}/api/v1/write", node.url()));
        let version_3 = "application/x-protobuf;proto=io.prometheus.write.v3.Request";
        let answer = request.content_type(version_3).send(&[][..]).expect("an answer");
        assert_eq!(answer.status().as_u16(), 415);
    }
    let log = node.stop().log;
    let lines: Vec<&str> = log.lines().filter(|line| line.contains("writes are refused")).collect();
    let parts =
        "sender=127.0.0.1 tenant=anonymous reason=err-varve-unsupported-media-type requests=";
    let [first, last] = &lines[..] else { panic!("one line at once, one at the end:\n{log}") };
    assert!(first.contains(&format!("{parts}1 remedy=\"use the path")), "{first}");
    assert!(last.contains(&format!("{parts}2 remedy=")), "{last}");
}

#[test]
fn a_hangup_ends_nothing_and_is_answered_in_the_log() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut node = Varve::new(folder.path());
    node.start();
    for times in 1..=2 {
        signal(node.pid(), "-HUP").expect("it runs");
        let heard = || (node.log().matches("signal=SIGHUP").count() == times).then_some(());
        assert!(await_for("a line about it", Duration::from_secs(60), heard).is_some());
    }
    assert!(node.log().contains("there is nothing to reload"), "{}", node.log());
    node.stop();
}

#[test]
fn a_node_scrapes_what_its_file_says_and_reads_it_again_at_a_hangup() {
    let folder = tempfile::tempdir().expect("there is room");
    let path = folder.path().join("prometheus.yml");
    let file = path.display().to_string();
    let mut node = Varve::new(folder.path()).with_variable("VARVE_CONFIG_FILE", &file);
    let address = node.address.clone();
    let write = |job: &str, key: &str| {
        let text = format!(
            "global: {{scrape_interval: 1s}}\nscrape_configs:\n- job_name: {job}\n  {key}:\n  - targets: ['{address}']\n"
        );
        std::fs::write(&path, text).expect("the folder is writable");
    };
    let client = node.client();
    let await_job = |job: &str| {
        let is_up = || {
            let up = client.vector(&format!("up{{job=\"{job}\"}} == 1"), now_ms()).ok()?;
            (!up.is_empty()).then_some(())
        };
        assert!(await_for("a scrape", Duration::from_secs(60), is_up).is_some(), "{job}");
    };
    write("first", "static_configs");
    node.start();
    await_job("first");

    write("second", "static_config");
    signal(node.pid(), "-HUP").expect("it runs");
    let is_refused = || node.log().contains("did you mean `static_configs`?").then_some(());
    assert!(await_for("a refusal", Duration::from_secs(60), is_refused).is_some());
    write("second", "static_configs");
    signal(node.pid(), "-HUP").expect("it runs");
    await_job("second");
    node.stop();
}

#[test]
fn a_second_node_on_the_same_folder_is_refused() {
    let folder = tempfile::tempdir().expect("there is room");
    let elsewhere = tempfile::tempdir().expect("there is room");
    let mut first = Varve::new(folder.path());
    first.start();
    let exit = Varve::new(elsewhere.path()).on_data_of(&first).start_in_vain(&[]);
    assert_eq!(exit.status.code(), Some(1), "{}", exit.log);
    assert!(exit.log.contains(&first.data.display().to_string()), "{}", exit.log);
    assert!(exit.log.contains("in use") || exit.log.contains("another"), "{}", exit.log);
    first.stop();
}

#[test]
fn roles_that_need_other_nodes_are_refused_without_them() {
    let folder = tempfile::tempdir().expect("there is room");
    for (target, status, text) in [
        ("gateway", 1, "--cluster.peers"),
        ("querier,ruler", 1, "--cluster.peers"),
        ("nonsense", 2, "unknown role \"nonsense\""),
    ] {
        let exit = Varve::new(folder.path()).start_in_vain(&[&format!("--target={target}")]);
        assert_eq!(exit.status.code(), Some(status), "{}", exit.log);
        assert!(exit.log.contains(text), "{}", exit.log);
    }
}

#[test]
fn an_ingester_alone_keeps_what_processes_beside_it_write_and_read() {
    let folder = tempfile::tempdir().expect("there is room");
    let [own, front, back] =
        ["ingester", "gateway", "querier"].map(|name| folder.path().join(name));
    let address = free_address();
    let mut ingester = Varve::new(&own)
        .with_variable("VARVE_TARGET", "ingester")
        .listening(&address)
        .with_variable("VARVE_CLUSTER_PEERS", &address);
    ingester.start();
    for path in ["/api/v1/write", "/api/v1/query"] {
        let answer = ureq::get(format!("{}{path}", ingester.url())).call();
        assert!(matches!(answer, Err(ureq::Error::StatusCode(404))), "{path} is for others");
    }
    let mut gateway = ingester.beside(&front, "gateway");
    let mut querier = ingester.beside(&back, "querier");
    gateway.start();
    querier.start();
    let ledger = folder.path().join("ledger");
    let report = small_load::blast(&gateway.url(), 1, 60, &ledger).run(&AtomicBool::new(false));
    let report = report.expect("the gateway takes the load");
    assert_eq!((report.samples_acked, report.unacked.len()), (60_000, 0));
    small_load::assert_all_there(&querier.url(), &ledger);
    // Grafana asks for these where it asks its queries.
    for path in ["rules", "alerts", "alertmanagers", "targets", "status/buildinfo"] {
        let answer = ureq::get(format!("{}/api/v1/{path}", querier.url())).call();
        assert!(answer.is_ok(), "{path}: {answer:?}");
    }
    gateway.stop();
    querier.stop();
    ingester.stop();
}

#[test]
fn a_setting_out_of_its_range_is_refused_before_anything_is_opened() {
    let folder = tempfile::tempdir().expect("there is room");
    for flag in ["gateway.request-bytes-max", "query.max-samples", "ingester.write-timeout-ms"] {
        let mut node = Varve::new(folder.path());
        let exit = node.start_in_vain(&[&format!("--{flag}=0")]);
        assert_eq!(exit.status.code(), Some(1), "{}", exit.log);
        assert!(exit.log.contains(flag), "{}", exit.log);
        assert!(!node.data.exists(), "{flag} is checked before the folder is made");
    }
}

#[test]
fn an_unused_prometheus_yml_in_the_working_directory_gets_a_hint() {
    let folder = tempfile::tempdir().unwrap();
    let hint = "add --config.file=prometheus.yml";
    let mut node = Varve::new(folder.path())
        .with_configuration("global: {}")
        .with_variable("DIRECTORY", &folder.path().to_string_lossy())
        .with_script(r#"cd "$DIRECTORY" && exec "$0" "$@""#)
        .started();
    let log = node.stop().log;
    assert!(!log.contains(hint), "{log}");
    let log = node.without_variable("VARVE_CONFIG_FILE").started().stop().log;
    assert!(log.contains(hint), "{log}");
}
