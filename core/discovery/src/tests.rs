//! Jobs as the configuration has them, and the groups that they get. Time is the test's, but where a system tells of
//! changes.

use std::fs;

use config::sections::scrape::Job;
use prometheus_client::encoding::text::encode;

use super::*;

/// Longer than changes are held back.
const MOMENT: Duration = Duration::from_secs(2);

/// How jobs are written in a configuration.
fn targets(yaml: &str) -> Arc<Targets> {
    let job: Job = config::yaml::read(&format!("job_name: test\n{yaml}")).unwrap();
    Arc::new(job.inline)
}

fn file_job(folder: &tempfile::TempDir) -> Arc<Targets> {
    targets(&format!("file_sd_configs: [{{files: ['{}/*.json']}}]", folder.path().display()))
}

fn addresses(groups: &TargetGroups) -> Vec<&str> {
    let targets = groups.iter().flat_map(|group| &group.targets);
    targets.map(|target| target["__address__"].as_str()).collect()
}

/// The lines of `/metrics` with the given text.
fn metrics(context: &Context, part: &str) -> Vec<String> {
    let mut text = String::new();
    encode(&mut text, &context.metrics.lock()).unwrap();
    let lines = text.lines().filter(|line| !line.starts_with('#') && line.contains(part));
    lines.map(str::to_owned).collect()
}

fn providers(context: &Context) -> usize {
    context.tasks.running().get("discovery").copied().unwrap_or(0)
}

#[tokio::test(start_paused = true)]
async fn targets_in_the_configuration_are_there_at_once() {
    let context = Context::system();
    let job = targets(
        "static_configs: [{targets: ['a:1', 'b:2'], labels: {env: prod, zone: 1}}, {targets: ['c:3']}]",
    );
    let watch = Discovery::new(&context).watch("node", &job);
    let groups = watch.borrow().clone();
    assert_eq!(addresses(&groups), ["a:1", "b:2", "c:3"]);
    let labels = [("env", "prod"), ("zone", "1")].map(|(k, v)| (k.to_owned(), v.to_owned()));
    assert_eq!(groups[0].labels, labels.into());
    let shown = metrics(&context, "discovered_targets");
    assert_eq!(shown, [r#"prometheus_sd_discovered_targets{name="scrape",config="node"} 3"#]);
    assert!(watch.has_changed().is_ok(), "the watch has ended");

    drop(watch);
    tokio::time::sleep(MOMENT).await;
    assert_eq!(metrics(&context, "discovered_targets"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn equal_sections_share_a_provider() {
    let (context, folder) = (Context::system(), tempfile::tempdir().unwrap());
    let discovery = Discovery::new(&context);
    fs::write(folder.path().join("a.json"), r#"[{"targets": ["a:1"]}]"#).unwrap();
    let mut first = discovery.watch("one", &file_job(&folder));
    first.changed().await.unwrap();
    let second = discovery.watch("two", &file_job(&folder));
    assert_eq!(addresses(&second.borrow()), ["a:1"], "it has to wait for what is known");
    assert_eq!(providers(&context), 1);

    let secret = |secret: &str| {
        targets(&format!(
            "http_sd_configs: [{{url: 'http://127.0.0.1:1/', basic_auth: {{username: a, password: {secret}}}}}]"
        ))
    };
    let _watches = ["b", "b", "c"].map(|password| discovery.watch("three", &secret(password)));
    assert_eq!(providers(&context), 3, "a provider asks with another's password");
}

#[tokio::test(start_paused = true)]
async fn a_provider_survives_a_reload_and_ends_when_nobody_wants_it() {
    let (context, folder) = (Context::system(), tempfile::tempdir().unwrap());
    let discovery = Discovery::new(&context);
    fs::write(folder.path().join("a.json"), r#"[{"targets": ["a:1"]}]"#).unwrap();
    let mut watch = discovery.watch("node", &file_job(&folder));
    watch.changed().await.unwrap();
    drop(watch);
    // Each of these reloads leaves it alone for a moment only.
    for _ in 0..20 {
        tokio::time::sleep(MOMENT).await;
        let watch = discovery.watch("node", &file_job(&folder));
        assert_eq!(addresses(&watch.borrow()), ["a:1"], "the provider has begun anew");
    }

    tokio::time::sleep(IDLE_MAX + MOMENT).await;
    assert_eq!(providers(&context), 0);
    assert_eq!(metrics(&context, "prometheus_sd_refresh_failures"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn changes_are_taken_up_soon_but_at_most_once_a_second() {
    let (groups, found) = GroupSender::for_test();
    let mut job = JobGroups::new(
        &targets("").discovery,
        vec![found],
        DiscoveryMetrics::default().job("node"),
    );
    let (sender, mut watch) = watch::channel(Arc::new(TargetGroups::new()));
    let begin = tokio::time::Instant::now();
    let sending = async {
        for i in 0..25 {
            groups.replace(job::listed_group(
                i.to_string(),
                &config::yaml::read("targets: [a]").unwrap(),
            ));
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        tokio::time::sleep(MOMENT).await;
    };
    let mut seen = Vec::new();
    let watching = async {
        while watch.changed().await.is_ok() {
            seen.push((begin.elapsed().as_millis() / 100, watch.borrow().len()));
        }
    };
    tokio::select! {
        () = sending => {}
        () = watching => {}
        () = job.follow(&sender, Arc::new) => {}
    }
    let counts: Vec<_> = seen.iter().map(|(_, groups)| *groups).collect();
    let times: Vec<_> = seen.iter().map(|(tenths, _)| *tenths).collect();
    assert_eq!(times, [1, 11, 21, 31]);
    assert!(counts[0] <= 2 && counts.last() == Some(&25), "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn a_job_can_be_looked_at_once() {
    let (context, folder) = (Context::system(), tempfile::tempdir().unwrap());
    fs::write(folder.path().join("a.json"), r#"[{"targets": ["a:1"]}]"#).unwrap();
    fs::write(folder.path().join("b.json"), "[{").unwrap();
    let discovery = Discovery::new(&context);
    let found = discovery.find_once("node", &file_job(&folder), MOMENT).await;
    assert_eq!(addresses(&found.groups), ["a:1"]);
    assert_eq!(found.failures.len(), 1);
    assert!(found.failures[0].contains("b.json: EOF while parsing"), "{:?}", found.failures);
    let shown = metrics(&context, "refresh_failures");
    assert_eq!(
        shown,
        [r#"prometheus_sd_refresh_failures_total{mechanism="file",config="node"} 1"#]
    );
}
