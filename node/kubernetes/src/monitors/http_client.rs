//! How a job reaches its targets: credentials, TLS and proxies. The values of Secrets and ConfigMaps are inlined.

use std::collections::BTreeMap;

use super::fields::{Fields, Section, is_object_name, set};
use super::translator::Translator;
use crate::object::{Invalid, Kind, Reference, Store};

const TLS_TEXTS: [(&str, &str); 3] =
    [("serverName", "server_name"), ("minVersion", "min_version"), ("maxVersion", "max_version")];

const TLS_FILES: [(&str, &str); 3] =
    [("caFile", "ca_file"), ("certFile", "cert_file"), ("keyFile", "key_file")];

/// Adds everything but the proxy, which a Probe has in another place.
pub(super) fn add_client(
    fields: &mut Fields,
    translator: &Translator<'_>,
    job: &mut Section,
) -> Result<(), Invalid> {
    let switches = [("followRedirects", "follow_redirects"), ("enableHttp2", "enable_http2")];
    fields.copy::<bool>(&switches, job)?;
    let has_files = translator.id.kind == Kind::ServiceMonitor;
    if has_files {
        add_files(fields, &[("bearerTokenFile", "bearer_token_file")], translator, job)?;
    }
    let files: &[(&str, &str)] = if has_files { &TLS_FILES } else { &[] };
    set(job, "tls_config", fields.mapping("tlsConfig", |it| tls(it, files, translator))?);
    // Go clients write this selector with an empty name when it is not set.
    let token = fields.mapping("bearerTokenSecret", |it| reference(it, Store::Secret))?.flatten();
    set(job, "bearer_token", token.map(|token| translator.resolve(&token)).transpose()?);
    add_login(fields, translator, job)
}

/// Adds TLS, the proxy and the HTTP version as a ScrapeConfig spells them, for its job or its service discovery.
pub(super) fn add_transport(
    fields: &mut Fields,
    translator: &Translator<'_>,
    section: &mut Section,
) -> Result<(), Invalid> {
    fields.copy::<bool>(&[("enableHTTP2", "enable_http2")], section)?;
    set(section, "tls_config", fields.mapping("tlsConfig", |it| tls(it, &[], translator))?);
    add_proxy(fields, translator, section)
}

/// Adds the credentials that all kinds have.
pub(super) fn add_login(
    fields: &mut Fields,
    translator: &Translator<'_>,
    job: &mut Section,
) -> Result<(), Invalid> {
    set(job, "basic_auth", fields.mapping("basicAuth", |it| basic_auth(it, translator))?);
    set(job, "authorization", fields.mapping("authorization", |it| authorization(it, translator))?);
    set(job, "oauth2", fields.mapping("oauth2", |it| oauth2(it, translator))?);
    Ok(())
}

pub(super) fn add_proxy(
    fields: &mut Fields,
    translator: &Translator<'_>,
    section: &mut Section,
) -> Result<(), Invalid> {
    set(section, "proxy_url", url(fields, "proxyUrl", &["http", "https", "socks5"])?);
    fields.copy::<String>(&[("noProxy", "no_proxy")], section)?;
    if fields.get::<bool>("proxyFromEnvironment")? == Some(true) {
        // The variables may contain Varve's own password for the proxy.
        let path = fields.path("proxyFromEnvironment");
        translator.require_trust(path, "use the proxy of Varve's environment")?;
        set(section, "proxy_from_environment", Some(true));
    }
    let headers = fields.mapping("proxyConnectHeader", |headers| {
        headers.each(|it, name| it.list(name, |value| secret_value(value, translator)))
    })?;
    set(section, "proxy_connect_header", headers);
    Ok(())
}

fn add_files(
    fields: &mut Fields,
    names: &[(&str, &str)],
    translator: &Translator<'_>,
    section: &mut Section,
) -> Result<(), Invalid> {
    for (field, key) in names {
        if let Some(file) = fields.text(field)? {
            translator.require_trust(
                fields.path(field),
                "refer to files, only to Secrets and ConfigMaps",
            )?;
            set(section, key, Some(file));
        }
    }
    Ok(())
}

fn tls(
    fields: &mut Fields,
    files: &[(&str, &str)],
    translator: &Translator<'_>,
) -> Result<Section, Invalid> {
    let mut section = Section::new();
    add_files(fields, files, translator, &mut section)?;
    fields.copy::<String>(&TLS_TEXTS, &mut section)?;
    fields.copy::<bool>(&[("insecureSkipVerify", "insecure_skip_verify")], &mut section)?;
    let references = [
        ("ca", fields.mapping("ca", secret_or_config_map)?.flatten()),
        ("cert", fields.mapping("cert", secret_or_config_map)?.flatten()),
        ("key", fields.mapping("keySecret", |it| required_reference(it, Store::Secret))?),
    ];
    for (key, reference) in references {
        let Some(reference) = reference else { continue };
        let pem = translator.resolve(&reference)?;
        // An empty `ca` would mean the system's authorities.
        if pem.is_empty() {
            return Err(Invalid::Reference { reference, reason: "the value is empty".to_owned() });
        }
        set(&mut section, key, Some(pem));
    }
    Ok(section)
}

fn basic_auth(fields: &mut Fields, translator: &Translator<'_>) -> Result<Section, Invalid> {
    let mut section = Section::new();
    for key in ["username", "password"] {
        set(&mut section, key, Some(required_secret(fields, key, translator)?));
    }
    Ok(section)
}

fn authorization(fields: &mut Fields, translator: &Translator<'_>) -> Result<Section, Invalid> {
    let mut section = Section::new();
    let scheme = fields.text("type")?;
    set(&mut section, "type", Some(scheme.as_deref().map_or("Bearer", str::trim)));
    set(&mut section, "credentials", Some(required_secret(fields, "credentials", translator)?));
    Ok(section)
}

fn oauth2(fields: &mut Fields, translator: &Translator<'_>) -> Result<Section, Invalid> {
    let mut section = Section::new();
    let id = fields.mapping("clientId", secret_or_config_map)?.flatten();
    let id = id.ok_or_else(|| fields.missing("clientId"))?;
    set(&mut section, "client_id", Some(translator.resolve(&id)?));
    set(&mut section, "client_secret", Some(required_secret(fields, "clientSecret", translator)?));
    let token_url = url(fields, "tokenUrl", &["http", "https"])?;
    set(&mut section, "token_url", Some(token_url.ok_or_else(|| fields.missing("tokenUrl"))?));
    fields.copy::<Vec<String>>(&[("scopes", "scopes")], &mut section)?;
    let parameters = [("endpointParams", "endpoint_params")];
    fields.copy::<BTreeMap<String, String>>(&parameters, &mut section)?;
    set(&mut section, "tls_config", fields.mapping("tlsConfig", |it| tls(it, &[], translator))?);
    add_proxy(fields, translator, &mut section)?;
    Ok(section)
}

/// A URL with one of `schemes`. `prometheus.yml` also accepts the path of a local socket.
fn url(fields: &mut Fields, key: &str, schemes: &[&str]) -> Result<Option<String>, Invalid> {
    let Some(url) = fields.text(key)? else { return Ok(None) };
    if !url.split_once("://").is_some_and(|(scheme, _)| schemes.contains(&scheme)) {
        let reason = format!("expected a URL with the scheme {}", schemes.join(" or "));
        return Err(fields.invalid(key, reason));
    }
    Ok(Some(url))
}

fn required_secret(
    parent: &mut Fields,
    key: &str,
    translator: &Translator<'_>,
) -> Result<String, Invalid> {
    secret(parent, key, translator)?.ok_or_else(|| parent.missing(key))
}

/// The value that the Secret selector in the field `key` refers to.
pub(super) fn secret(
    parent: &mut Fields,
    key: &str,
    translator: &Translator<'_>,
) -> Result<Option<String>, Invalid> {
    parent.mapping(key, |it| secret_value(it, translator))
}

fn secret_value(selector: &mut Fields, translator: &Translator<'_>) -> Result<String, Invalid> {
    translator.resolve(&required_reference(selector, Store::Secret)?)
}

fn secret_or_config_map(fields: &mut Fields) -> Result<Option<Reference>, Invalid> {
    let secret = fields.mapping("secret", |it| required_reference(it, Store::Secret))?;
    let config_map = fields.mapping("configMap", |it| required_reference(it, Store::ConfigMap))?;
    if secret.is_some() && config_map.is_some() {
        return Err(fields.invalid("configMap", "set either secret or configMap"));
    }
    Ok(secret.or(config_map))
}

fn required_reference(selector: &mut Fields, store: Store) -> Result<Reference, Invalid> {
    reference(selector, store)?.ok_or_else(|| selector.missing("name"))
}

/// The key that a selector names; `None` if its name is empty.
fn reference(selector: &mut Fields, store: Store) -> Result<Option<Reference>, Invalid> {
    // The operator requires the key to exist even if it is optional.
    selector.get::<bool>("optional")?;
    let key = selector.text("key")?;
    let Some(name) = selector.text("name")? else { return Ok(None) };
    // The name becomes part of a URL, where a slash could reach another namespace.
    if !is_object_name(&name) {
        let reason = format!("expected the name of a {store} in this namespace");
        return Err(selector.invalid("name", reason));
    }
    Ok(Some(Reference { store, name, key: key.ok_or_else(|| selector.missing("key"))? }))
}
