//! The service discovery mechanisms of a ScrapeConfig.
//!
//! They need a trusted namespace, because they use the gateway's files, sockets and identity, and because a failing
//! discovery can hold alerts. The parser of `scrape_configs` checks their values.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::fields::{Fields, Section, set};
use super::http_client::{add_login, add_transport, secret};
use super::settings::add_scheme;
use super::translator::Translator;
use crate::object::Invalid;

/// Translates one entry of a mechanism's list.
type ReadEntry = fn(&mut Fields, &Translator<'_>, &mut Section) -> Result<(), Invalid>;

/// The field of each mechanism, with its key in `prometheus.yml`.
const SUPPORTED: [(&str, &str, ReadEntry); 9] = [
    ("fileSDConfigs", "file_sd_configs", file),
    ("httpSDConfigs", "http_sd_configs", http),
    ("dnsSDConfigs", "dns_sd_configs", dns),
    ("kubernetesSDConfigs", "kubernetes_sd_configs", kubernetes),
    ("consulSDConfigs", "consul_sd_configs", consul),
    ("dockerSDConfigs", "docker_sd_configs", docker),
    ("ec2SDConfigs", "ec2_sd_configs", ec2),
    ("azureSDConfigs", "azure_sd_configs", azure),
    ("gceSDConfigs", "gce_sd_configs", gce),
];

const UNSUPPORTED: [&str; 13] = [
    "digitalOceanSDConfigs",
    "dockerSwarmSDConfigs",
    "eurekaSDConfigs",
    "hetznerSDConfigs",
    "ionosSDConfigs",
    "kumaSDConfigs",
    "lightSailSDConfigs",
    "linodeSDConfigs",
    "nomadSDConfigs",
    "openstackSDConfigs",
    "ovhcloudSDConfigs",
    "puppetDBSDConfigs",
    "scalewaySDConfigs",
];

const REFRESH_INTERVAL: (&str, &str) = ("refreshInterval", "refresh_interval");
const FOLLOW_REDIRECTS: (&str, &str) = ("followRedirects", "follow_redirects");
const TAG_SEPARATOR: (&str, &str) = ("tagSeparator", "tag_separator");
const PORT: (&str, &str) = ("port", "port");

/// Adds each mechanism that has entries. Charts often write empty lists, so those are always accepted.
pub(super) fn add_mechanisms(
    spec: &mut Fields,
    translator: &Translator<'_>,
    job: &mut Section,
) -> Result<(), Invalid> {
    for field in UNSUPPORTED {
        if spec.get::<Vec<Value>>(field)?.is_some_and(|entries| !entries.is_empty()) {
            let reason = "this service discovery is not supported; list the targets in staticConfigs, or serve \
                them over HTTP and use httpSDConfigs";
            return Err(spec.invalid(field, reason));
        }
    }
    for (field, key, read) in SUPPORTED {
        let path = spec.path(field);
        let entries = spec.list(field, |fields| {
            translator.require_trust(path.clone(), "use service discovery, only staticConfigs")?;
            let mut entry = Section::new();
            read(fields, translator, &mut entry)?;
            Ok(entry)
        })?;
        set(job, key, (!entries.is_empty()).then_some(entries));
    }
    Ok(())
}

fn file(fields: &mut Fields, _: &Translator<'_>, entry: &mut Section) -> Result<(), Invalid> {
    set(entry, "files", Some(fields.texts("files")?));
    fields.copy::<String>(&[REFRESH_INTERVAL], entry)
}

fn http(
    fields: &mut Fields,
    translator: &Translator<'_>,
    entry: &mut Section,
) -> Result<(), Invalid> {
    set(entry, "url", Some(fields.required_text("url")?));
    fields.copy::<String>(&[REFRESH_INTERVAL], entry)?;
    add_client(fields, translator, entry)
}

fn dns(fields: &mut Fields, _: &Translator<'_>, entry: &mut Section) -> Result<(), Invalid> {
    set(entry, "names", Some(fields.texts("names")?));
    fields.copy::<String>(&[("type", "type"), REFRESH_INTERVAL], entry)?;
    fields.copy::<u64>(&[PORT], entry)
}

fn kubernetes(
    fields: &mut Fields,
    translator: &Translator<'_>,
    entry: &mut Section,
) -> Result<(), Invalid> {
    let role = fields.required_text("role")?.to_lowercase();
    let node = fields.mapping("attachMetadata", |it| it.get::<bool>("node"))?.flatten();
    // The operator ignores the field for other roles.
    if node == Some(true) && matches!(role.as_str(), "pod" | "endpoints" | "endpointslice") {
        set(entry, "attach_metadata", Some(json!({"node": true})));
    }
    set(entry, "role", Some(role));
    fields.copy::<String>(&[("apiServer", "api_server")], entry)?;
    let namespaces = fields.mapping("namespaces", |it| {
        let mut namespaces = Section::new();
        it.copy::<Vec<String>>(&[("names", "names")], &mut namespaces)?;
        it.copy::<bool>(&[("ownNamespace", "own_namespace")], &mut namespaces)?;
        Ok(namespaces)
    })?;
    set(entry, "namespaces", namespaces);
    let selectors = fields.list("selectors", |it| {
        let mut selector = Section::new();
        set(&mut selector, "role", Some(it.required_text("role")?.to_lowercase()));
        it.copy::<String>(&[("label", "label"), ("field", "field")], &mut selector)?;
        Ok(selector)
    })?;
    set(entry, "selectors", (!selectors.is_empty()).then_some(selectors));
    add_client(fields, translator, entry)
}

fn consul(
    fields: &mut Fields,
    translator: &Translator<'_>,
    entry: &mut Section,
) -> Result<(), Invalid> {
    set(entry, "server", Some(fields.required_text("server")?));
    set(entry, "token", secret(fields, "tokenRef", translator)?);
    let texts = [
        ("pathPrefix", "path_prefix"),
        ("datacenter", "datacenter"),
        ("namespace", "namespace"),
        ("partition", "partition"),
        ("filter", "filter"),
        ("healthFilter", "health_filter"),
        TAG_SEPARATOR,
        REFRESH_INTERVAL,
    ];
    fields.copy::<String>(&texts, entry)?;
    fields.copy::<Vec<String>>(&[("services", "services"), ("tags", "tags")], entry)?;
    fields.copy::<BTreeMap<String, String>>(&[("nodeMeta", "node_meta")], entry)?;
    fields.copy::<bool>(&[("allowStale", "allow_stale")], entry)?;
    add_scheme(fields, entry)?;
    add_client(fields, translator, entry)
}

fn docker(
    fields: &mut Fields,
    translator: &Translator<'_>,
    entry: &mut Section,
) -> Result<(), Invalid> {
    set(entry, "host", Some(fields.required_text("host")?));
    let texts = [("hostNetworkingHost", "host_networking_host"), REFRESH_INTERVAL];
    fields.copy::<String>(&texts, entry)?;
    fields.copy::<bool>(&[("matchFirstNetwork", "match_first_network")], entry)?;
    fields.copy::<u64>(&[PORT], entry)?;
    add_filters(fields, entry)?;
    add_client(fields, translator, entry)
}

fn ec2(
    fields: &mut Fields,
    translator: &Translator<'_>,
    entry: &mut Section,
) -> Result<(), Invalid> {
    let access_key = secret(fields, "accessKey", translator)?;
    let secret_key = secret(fields, "secretKey", translator)?;
    if access_key.is_some() != secret_key.is_some() {
        return Err(fields.invalid("accessKey", "set both accessKey and secretKey, or neither"));
    }
    set(entry, "access_key", access_key);
    set(entry, "secret_key", secret_key);
    let texts = [("region", "region"), ("roleARN", "role_arn"), REFRESH_INTERVAL];
    fields.copy::<String>(&texts, entry)?;
    fields.copy::<u64>(&[PORT], entry)?;
    fields.copy::<bool>(&[FOLLOW_REDIRECTS], entry)?;
    add_filters(fields, entry)?;
    add_transport(fields, translator, entry)
}

fn azure(
    fields: &mut Fields,
    translator: &Translator<'_>,
    entry: &mut Section,
) -> Result<(), Invalid> {
    set(entry, "subscription_id", Some(fields.required_text("subscriptionID")?));
    set(entry, "client_secret", secret(fields, "clientSecret", translator)?);
    let texts = [
        ("environment", "environment"),
        ("authenticationMethod", "authentication_method"),
        ("tenantID", "tenant_id"),
        ("clientID", "client_id"),
        ("resourceGroup", "resource_group"),
        REFRESH_INTERVAL,
    ];
    fields.copy::<String>(&texts, entry)?;
    fields.copy::<u64>(&[PORT], entry)?;
    add_client(fields, translator, entry)
}

fn gce(fields: &mut Fields, _: &Translator<'_>, entry: &mut Section) -> Result<(), Invalid> {
    for key in ["project", "zone"] {
        set(entry, key, Some(fields.required_text(key)?));
    }
    fields.copy::<String>(&[("filter", "filter"), TAG_SEPARATOR, REFRESH_INTERVAL], entry)?;
    fields.copy::<u64>(&[PORT], entry)
}

fn add_client(
    fields: &mut Fields,
    translator: &Translator<'_>,
    entry: &mut Section,
) -> Result<(), Invalid> {
    fields.copy::<bool>(&[FOLLOW_REDIRECTS], entry)?;
    add_transport(fields, translator, entry)?;
    add_login(fields, translator, entry)
}

fn add_filters(fields: &mut Fields, entry: &mut Section) -> Result<(), Invalid> {
    let filters = fields.list("filters", |it| {
        Ok(json!({"name": it.required_text("name")?, "values": it.texts("values")?}))
    })?;
    set(entry, "filters", (!filters.is_empty()).then_some(filters));
    Ok(())
}
