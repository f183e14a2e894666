//! How a storage is reached, and who asks: the settings of an HTTP client, and the logins that only `remote_write` has.
//!
//! | section | becomes |
//! |---|---|
//! | `sigv4` | a signature of each request, by Amazon's rules |
//! | `azuread` with `oauth` | `oauth2` with the server of the cloud |
//! | `google_iam` with `credentials_file` | `oauth2` with an assertion, signed with the key of the file |
//!
//! Managed identities of Azure and Google Cloud are not supported, and such sections are rejected by name.

use std::fs;

use chassis::Context;
use client::AwsSigner;
use config::inline::{Checked, With};
use config::sections::client::{Http, HttpClient, OAuth2};
use config::sections::remote::{AzureAd, AzureIdentity, GoogleIam, RemoteWrite, SigV4};
use serde_json::{Value, json};

/// The service that signatures are for unless `service_name` says something else: Amazon's managed Prometheus.
const AWS_SERVICE: &str = "aps";

/// Each cloud of Azure with its login server, and the scope of its monitoring.
const AZURE_CLOUDS: [(&str, &str, &str); 3] = [
    ("AzurePublic", "https://login.microsoftonline.com", "https://monitor.azure.com//.default"),
    ("AzureGovernment", "https://login.microsoftonline.us", "https://monitor.azure.us//.default"),
    ("AzureChina", "https://login.chinacloudapi.cn", "https://monitor.azure.cn//.default"),
];

/// What a key of Google has to be allowed to do.
const GOOGLE_SCOPE: &str = "https://www.googleapis.com/auth/monitoring.write";

/// See the module's documentation.
#[derive(Debug, Clone, Hash)]
pub(crate) struct StorageAccess {
    pub(crate) client: HttpClient,
    sigv4: Option<SigV4>,
}

impl StorageAccess {
    /// # Errors
    /// When the section asks for a login that Varve cannot have.
    pub(super) fn new(section: &Http<RemoteWrite>) -> Result<Self, String> {
        let With { own, inline } = section;
        let oauth2 = match (&own.azuread, &own.google_iam) {
            (Some(azure), _) => Some(azure_login(azure)?),
            (_, Some(google)) => Some(google_login(google)?),
            (None, None) => None,
        };
        let mut client = inline.clone();
        client.oauth2 = client.oauth2.or(oauth2);
        Ok(Self { client, sigv4: own.sigv4.clone() })
    }

    /// Signs requests, if the storage wants that.
    ///
    /// # Errors
    /// As [`AwsSigner::new`].
    pub(crate) fn signer(&self, context: &Context) -> Result<Option<AwsSigner>, String> {
        let signer = self.sigv4.as_ref().map(|own| AwsSigner::new(own, AWS_SERVICE, context));
        signer.transpose()
    }
}

fn azure_login(settings: &AzureAd) -> Result<Checked<OAuth2>, String> {
    let Some(AzureIdentity { client_id, client_secret, tenant_id, .. }) = &settings.oauth else {
        return Err("azuread supports only oauth, since Varve does not query instance metadata for an identity: set \
            client_id, client_secret and tenant_id, or point url at a signing proxy"
            .to_owned());
    };
    let cloud = settings.cloud.as_ref().map_or("", |cloud| &cloud.0);
    let is_wanted = |(name, ..): &&(&str, &str, &str)| cloud.is_empty() || *name == cloud;
    let known = AZURE_CLOUDS.iter().find(is_wanted);
    let (_, server, scope) = known.ok_or_else(|| {
        let names = AZURE_CLOUDS.map(|(name, ..)| name).join(", ");
        format!("azuread: unknown cloud {cloud:?}; supported: {names}")
    })?;
    let tenant = required("azuread: oauth", "tenant_id", tenant_id.as_deref())?;
    let scope = settings.scope.as_deref().filter(|scope| !scope.is_empty()).unwrap_or(scope);
    login(json!({
        "client_id": required("azuread: oauth", "client_id", client_id.as_deref())?,
        "client_secret": required("azuread: oauth", "client_secret", client_secret.as_ref().map(AsRef::as_ref))?,
        "token_url": format!("{server}/{tenant}/oauth2/v2.0/token"),
        "scopes": [scope],
    }))
}

fn google_login(settings: &GoogleIam) -> Result<Checked<OAuth2>, String> {
    let file = settings.credentials_file.as_deref().filter(|path| !path.is_empty());
    let file = file.ok_or(
        "google_iam needs credentials_file with a service account key, since Varve does not query instance metadata \
         for an identity",
    )?;
    let wrong = |why: &str| format!("google_iam: {file}: {why}");
    let text = fs::read(file).map(|bytes| config::decode_text_lossy(&bytes).into_bytes());
    let text = text.map_err(|error| wrong(&error.to_string()))?;
    let key: Value = serde_json::from_slice(&text).map_err(|error| wrong(&error.to_string()))?;
    if key["type"] != "service_account" {
        return Err(wrong("not a service account key"));
    }
    let field = |name| required(&format!("google_iam: {file}"), name, key[name].as_str());
    login(json!({
        "grant_type": "urn:ietf:params:oauth:grant-type:jwt-bearer",
        "iss": field("client_email")?,
        "client_certificate_key": field("private_key")?,
        "client_certificate_key_id": key["private_key_id"],
        "token_url": field("token_uri")?,
        "scopes": [GOOGLE_SCOPE],
    }))
}

/// A section `oauth2`. The clouds' own libraries look at the environment for a proxy.
fn login(mut section: Value) -> Result<Checked<OAuth2>, String> {
    section["proxy_from_environment"] = true.into();
    serde_json::from_value(section).map(Checked).map_err(|error| error.to_string())
}

fn required<'a>(section: &str, name: &str, text: Option<&'a str>) -> Result<&'a str, String> {
    let text = text.filter(|text| !text.is_empty());
    text.ok_or_else(|| format!("{section} has no {name}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::settings_of;

    /// How the storage of a section is reached, or why it is not.
    fn access(section: &str) -> Result<StorageAccess, String> {
        let yaml = format!("remote_write: [{{url: 'http://a/write', {section}}}]");
        let mut settings = settings_of(&yaml, false);
        match settings.refused.pop() {
            Some(refused) => Err(refused.split_once(": ").unwrap().1.to_owned()),
            None => Ok(settings.storages[0].access.clone()),
        }
    }

    #[test]
    fn a_client_of_azure_asks_the_server_of_its_cloud_for_a_token() {
        let oauth = "oauth: {client_id: 11111111-1111-1111-1111-111111111111, client_secret: s3cret, tenant_id: t}";
        for (cloud, url, scope) in [
            (
                "",
                "https://login.microsoftonline.com/t/oauth2/v2.0/token",
                "https://monitor.azure.com//.default",
            ),
            (
                "cloud: AzureGovernment, ",
                "https://login.microsoftonline.us/t/oauth2/v2.0/token",
                "https://monitor.azure.us//.default",
            ),
            (
                "cloud: AzureChina, scope: own, ",
                "https://login.chinacloudapi.cn/t/oauth2/v2.0/token",
                "own",
            ),
        ] {
            let client = access(&format!("azuread: {{{cloud}{oauth}}}")).unwrap().client;
            let Checked(login) = client.oauth2.unwrap();
            assert_eq!(login.token_url.unwrap().as_ref(), url);
            assert_eq!(login.scopes.unwrap(), [scope]);
            assert_eq!(login.client_secret.unwrap().as_ref(), "s3cret");
        }
    }

    #[test]
    fn a_login_that_cannot_be_had_is_refused_with_what_is_missing() {
        for (section, reason) in [
            ("azuread: {managed_identity: {client_id: a}}", "azuread supports only oauth"),
            ("azuread: {sdk: {}}", "azuread supports only oauth"),
            (
                "azuread: {oauth: {client_id: a, tenant_id: b}}",
                "azuread: oauth has no client_secret",
            ),
            (
                "azuread: {cloud: AzureMoon, oauth: {client_id: a}}",
                "azuread: unknown cloud \"AzureMoon\"; supported: AzurePublic, AzureGovernment, AzureChina",
            ),
            ("google_iam: {}", "google_iam needs credentials_file"),
            ("google_iam: {credentials_file: /none.json}", "google_iam: /none.json: No such file"),
        ] {
            let refused = access(section).unwrap_err();
            assert!(refused.starts_with(reason), "{refused}");
        }
    }
}
