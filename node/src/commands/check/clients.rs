//! Checks the HTTP clients of a configuration, and the files that they read only when they send a request.

use std::io::ErrorKind;

use chassis::Context;
use client::HttpClient;
use config::ConfigFile;
use config::referenced_files::{unreadable_files, visit};
use serde_json::{Value, to_value};
use sources::SourceSettings;

use super::findings::Findings;

/// The keys of a job whose files promtool requires to exist.
const REQUIRED_IN_JOBS: [&str; 6] = [
    "authorization.credentials_file",
    "bearer_token_file",
    "tls_config.cert_file",
    "tls_config.key_file",
    "kubernetes_sd_configs.tls_config.cert_file",
    "kubernetes_sd_configs.tls_config.key_file",
];

/// Checks the clients of jobs, Alertmanagers, `remote_write` and query sources.
pub(super) fn check(
    file: &ConfigFile,
    reads_files: bool,
    findings: &mut Findings,
) -> serde_json::Result<()> {
    let context = Context::system();
    let mut check = |name: String, section: Value, settings, required: &[&str]| {
        visit(&section, "", &mut |_, value| {
            findings.errors.extend(proxy_error(value).map(|error| format!("{name}: {error}")));
        });
        let unreadable = if reads_files { unreadable_files(&section) } else { Vec::new() };
        for file in &unreadable {
            match file.error.kind() == ErrorKind::NotFound && required.contains(&&*file.file.key) {
                true => findings.errors.push(format!(
                    "{name}: {file}; create the file, or skip referenced files with --syntax-only"
                )),
                false => findings.warnings.push(format!("{name}: {file}")),
            }
        }
        let loads = reads_files && unreadable.is_empty() && section["tls_config"].is_object();
        let client = HttpClient::new(settings, &context);
        if let Err(error) = client.and_then(|it| if loads { it.check_tls() } else { Ok(()) }) {
            findings.warnings.push(format!("{name} cannot send requests: {error}"));
        }
    };
    let (jobs, sections) = (file.scrape_settings(None).jobs, file.sections());
    for job in &jobs {
        let name = format!("job {:?}", job.name);
        check(name, to_value(&job.targets)?, &job.targets.client, &REQUIRED_IN_JOBS);
    }
    let alertmanagers = sections.alerting.iter().flat_map(|it| it.alertmanagers.iter().flatten());
    for (index, entry) in alertmanagers.enumerate() {
        let name = format!("alerting.alertmanagers[{index}]");
        check(name, to_value(&entry.inline)?, &entry.inline.client, &[]);
    }
    for (index, entry) in sections.remote_write.iter().flat_map(|it| &it.0).enumerate() {
        check(format!("remote_write[{index}]"), to_value(&entry.inline)?, &entry.inline, &[]);
    }
    for (index, entry) in sections.remote_read.iter().flat_map(|it| &it.0).enumerate() {
        check(format!("remote_read[{index}]"), to_value(&entry.inline)?, &entry.inline, &[]);
    }
    for entry in sections.query.iter().flat_map(|it| it.sources.iter().flatten()) {
        let name = format!("source {:?}", entry.own.name.value.0);
        check(name, to_value(&entry.inline)?, &entry.inline.client, &[]);
    }
    findings.errors.extend(SourceSettings::new(file, &context).err().map(|mistake| mistake.line));
    Ok(())
}

/// A node ignores the headers instead, because released versions have started with such a file.
fn proxy_error(client: &Value) -> Option<&'static str> {
    let headers = client["proxy_connect_header"].as_object()?;
    let has_url = client["proxy_url"].as_str().is_some_and(|url| !url.is_empty());
    (!headers.is_empty() && !has_url && client["proxy_from_environment"] != true).then_some(
        "if proxy_connect_header is configured, proxy_url or proxy_from_environment must also be configured",
    )
}
