//! Opens a container of Azure Blob Storage.

use std::sync::Arc;

use object_store::ObjectStore;
use object_store::azure::{AzureConfigKey as Key, AzureCredential, MicrosoftAzureBuilder};
use url::Url;

use super::{Access, below, invalid, options, renewal, without_slash};
use crate::store::Error;
use crate::store::credentials::{self, Provider};
use crate::store::location::{AZURE_PUBLIC_DOMAIN, Container, parse_endpoint, wrong};
use crate::store::retry::RESUMPTIONS;
use crate::store::variables::check_characters;

/// The storage domains of sovereign clouds, and where their identities log in.
const SOVEREIGN_AUTHORITIES: [(&str, &str); 2] = [
    (".usgovcloudapi.net", "https://login.microsoftonline.us"),
    (".chinacloudapi.cn", "https://login.chinacloudapi.cn"),
];

/// What proves a service's identity: a secret, or a token that Kubernetes renews.
const PROOFS: [(&str, Key); 2] = [
    ("AZURE_CLIENT_SECRET", Key::ClientSecret),
    ("AZURE_FEDERATED_TOKEN_FILE", Key::FederatedTokenFile),
];

impl Access<'_> {
    /// A container of Azure.
    pub(in crate::store) fn azure(
        &self,
        container: &Container,
    ) -> Result<Arc<dyn ObjectStore>, Error> {
        let account = match &container.account {
            Some(account) => Some(account.clone()),
            None => self.variable(&["AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT"])?,
        };
        let account = account.ok_or_else(|| {
            wrong("it names no account; for example, az://metrics/varve?account=acme")
        })?;
        let endpoint = container.endpoint.clone().or_else(|| {
            let url = parse_endpoint(&format!("https://{account}.blob.{AZURE_PUBLIC_DOMAIN}"));
            url.filter(|_| is_name(&account))
        });
        let endpoint = endpoint.ok_or_else(|| {
            wrong("its account, or AZURE_STORAGE_ACCOUNT, is not a name like acme")
        })?;
        let builder = MicrosoftAzureBuilder::new()
            .with_account(account)
            .with_container_name(&container.name)
            .with_endpoint(without_slash(&endpoint).to_owned())
            .with_client_options(options(&endpoint))
            .with_retry(RESUMPTIONS)
            .with_http_connector(self.retrying(&self.connections));
        let credentials = self.azure_credentials(builder.clone(), &endpoint)?;
        let store = builder.with_credentials(credentials::guarded(&credentials)).build();
        Ok(below(&container.prefix, store.map_err(|error| self.unusable(&error))?))
    }

    fn azure_credentials(
        &self,
        mut builder: MicrosoftAzureBuilder,
        endpoint: &Url,
    ) -> Result<Provider<AzureCredential>, Error> {
        if let Some(file) = &self.config.credentials_file {
            let keys = credentials::from_file(file, credentials::azure);
            return keys.map_err(|reason| self.lacking(reason));
        }
        let key = credentials::azure(self.value_of).map_err(|reason| self.lacking(reason))?;
        if let Some(key) = key {
            return Ok(credentials::fixed(key));
        }
        // A machine may have several identities; this alone selects one.
        if let Some(client) = self.variable(&["AZURE_CLIENT_ID"])? {
            builder = builder.with_config(Key::ClientId, client);
        }
        let is_service =
            self.is_set("AZURE_CLIENT_ID") && PROOFS.iter().any(|(name, _)| self.is_set(name));
        let builder = match self.variable(&["AZURE_TENANT_ID"])? {
            Some(tenant) if is_service => self.service_identity(builder, tenant, endpoint)?,
            _ if self.config.instance_credentials => self.managed_identity(builder)?,
            _ => return Err(self.lacking("AZURE_STORAGE_ACCOUNT_KEY is not set")),
        };
        let store = builder.build().map_err(|error| self.unusable(&error))?;
        Ok(renewal::in_background(store.credentials()))
    }

    fn managed_identity(
        &self,
        mut builder: MicrosoftAzureBuilder,
    ) -> Result<MicrosoftAzureBuilder, Error> {
        // The library reads this variable itself, untrimmed.
        let header = (self.value_of)("IDENTITY_HEADER").unwrap_or_default();
        check_characters("IDENTITY_HEADER", &header).map_err(invalid)?;
        // Container Apps and App Service do not have the metadata service of virtual machines.
        if let Some(endpoint) = self.address(&["IDENTITY_ENDPOINT"])? {
            builder = builder.with_msi_endpoint(endpoint.as_str());
        }
        Ok(builder.with_http_connector(self.retrying(&self.direct)))
    }

    fn service_identity(
        &self,
        mut builder: MicrosoftAzureBuilder,
        tenant: String,
        endpoint: &Url,
    ) -> Result<MicrosoftAzureBuilder, Error> {
        if !is_name(&tenant) {
            return Err(invalid("AZURE_TENANT_ID is neither an ID nor a domain".to_owned()));
        }
        let named = self.address(&["AZURE_AUTHORITY_HOST"])?;
        if let Some(host) = named.as_ref().map(without_slash).or_else(|| authority_of(endpoint)) {
            builder = builder.with_config(Key::AuthorityHost, host);
        }
        for (name, key) in PROOFS {
            if let Some(value) = self.variable(&[name])? {
                builder = builder.with_config(key, value);
            }
        }
        Ok(builder.with_config(Key::AuthorityId, tenant))
    }
}

/// Where identities log in for `endpoint`, unless that is the public cloud, which must not get their secrets.
fn authority_of(endpoint: &Url) -> Option<&'static str> {
    let host = endpoint.host_str()?;
    let cloud = SOVEREIGN_AUTHORITIES.iter().find(|(domain, _)| host.ends_with(domain));
    cloud.map(|(_, authority)| *authority)
}

/// Whether `text` can be part of a URL without escaping.
fn is_name(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Config;

    /// Only values are compared; no request is sent.
    #[test]
    fn a_managed_identity_uses_the_endpoint_of_its_host() {
        let config = Config::default();
        for endpoint in [None, Some("http://127.0.0.1:1/msi/token")] {
            let value_of =
                |name: &str| endpoint.filter(|_| name == "IDENTITY_ENDPOINT").map(str::to_owned);
            let access = Access::new("az://m", &config, &value_of).unwrap();
            let builder = access.managed_identity(MicrosoftAzureBuilder::new()).unwrap();
            assert_eq!(builder.get_config_value(&Key::MsiEndpoint).as_deref(), endpoint);
        }
    }

    #[test]
    fn a_sovereign_cloud_has_its_own_authority() {
        for (endpoint, expected) in [
            ("https://a.blob.core.usgovcloudapi.net", Some("https://login.microsoftonline.us")),
            ("https://a.blob.core.chinacloudapi.cn", Some("https://login.chinacloudapi.cn")),
            ("https://a.blob.core.windows.net", None),
        ] {
            assert_eq!(authority_of(&Url::parse(endpoint).unwrap()), expected);
        }
    }
}
