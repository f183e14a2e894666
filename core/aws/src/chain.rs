//! The credential chain of one section. It follows changes of the shared files, so keys can be rotated without a reload.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use http::Request;
use model::{Clock, TimestampMs};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tracing::warn;
use url::Url;

use crate::cache::Cache;
use crate::fetch::Fetcher;
use crate::profile::{Options, SharedFiles};
use crate::signature::{AwsScope, sign};
use crate::source::{Selection, Source};
use crate::{AwsCredentials, AwsEnvironment, AwsTransport, ChainError, Result};

/// How long the shared files are used before they are read again.
const FILES_LIFETIME_MS: i64 = 1_000;

/// What a section or flags configure. It takes precedence over the environment.
#[derive(Debug, Clone, Default)]
pub struct AwsSettings {
    /// Static credentials.
    pub keys: Option<AwsCredentials>,
    /// The profile in the shared files.
    pub profile: Option<String>,
    /// A role to assume with the credentials that the chain finds.
    pub role_arn: Option<String>,
    /// The external ID that this role requires.
    pub external_id: Option<String>,
    /// The region.
    pub region: Option<String>,
    /// The region if none is configured anywhere.
    pub default_region: DefaultRegion,
    /// Whether roles are assumed at the FIPS endpoint of STS.
    pub uses_fips_sts: bool,
    /// Whether instance metadata and the ECS agent may be contacted.
    pub allows_instance: bool,
}

/// The region if neither the settings, the environment nor the profile have one.
#[derive(Debug, Clone, Copy, Default)]
pub enum DefaultRegion {
    /// That is an error.
    #[default]
    None,
    /// The region of this instance.
    Instance,
    /// This region.
    Fixed(&'static str),
}

/// Finds credentials, region and endpoints, and signs requests.
pub struct CredentialChain {
    settings: AwsSettings,
    environment: AwsEnvironment,
    transport: Arc<dyn AwsTransport>,
    clock: Arc<dyn Clock>,
    loaded: Mutex<Option<Loaded>>,
}

struct Loaded {
    cache: Arc<Cache>,
    read_ms: TimestampMs,
    /// Whether the last version of the files was rejected, which is logged once.
    is_outdated: bool,
}

impl CredentialChain {
    /// A chain that uses nothing but these arguments.
    #[must_use]
    pub fn new(
        settings: AwsSettings,
        environment: AwsEnvironment,
        transport: Arc<dyn AwsTransport>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self { settings, environment, transport, clock, loaded: Mutex::default() }
    }

    /// Checks, without any request, that a source of credentials is configured.
    ///
    /// # Errors
    /// When there is none, or its configuration is invalid.
    pub fn check(&self) -> Result<()> {
        let cache = self.cache();
        let identity = cache.fetcher.identity()?;
        if !identity.roles.is_empty() || matches!(identity.source, Source::WebIdentity { .. }) {
            cache.fetcher.options.configured_endpoint("sts")?;
        }
        Ok(())
    }

    /// Credentials that are valid now.
    ///
    /// # Errors
    /// When the source fails, and no valid credentials are cached.
    pub async fn credentials(&self) -> Result<AwsCredentials> {
        self.cache().get().await
    }

    /// Discards the cached credentials, after a service has rejected them.
    pub fn invalidate(&self) {
        self.cache().invalidate();
    }

    /// The region.
    ///
    /// # Errors
    /// When it is unknown.
    pub async fn region(&self) -> Result<String> {
        self.cache().fetcher.region().await.map(str::to_owned)
    }

    /// The region, if it is known without a request.
    ///
    /// # Errors
    /// When its variable is invalid.
    pub fn configured_region(&self) -> Result<Option<String>> {
        Ok(self.cache().fetcher.configured_region()?.map(str::to_owned))
    }

    /// The URL of `service`: the configured one, or else that in `region`.
    ///
    /// # Errors
    /// When the configured URL or the region is invalid.
    pub fn endpoint(&self, service: &str, region: &str) -> Result<Url> {
        self.cache().fetcher.endpoint(service, region)
    }

    /// The URL of `service`, if the environment or the profile sets one.
    ///
    /// # Errors
    /// When it is invalid.
    pub fn configured_endpoint(&self, service: &str) -> Result<Option<Url>> {
        self.cache().fetcher.options.configured_endpoint(service)
    }

    /// Signs a request to `service`, which is not S3. The request must not change afterwards.
    ///
    /// # Errors
    /// When there is no region or no credentials.
    pub async fn sign(&self, service: &str, request: &mut Request<Bytes>) -> Result<()> {
        let cache = self.cache();
        let scope = AwsScope { region: cache.fetcher.region().await?, service };
        let credentials = cache.get().await?;
        sign(request, &credentials, scope, self.clock.now_ms()).map_err(ChainError::Source)
    }

    /// The cache for the current version of the shared files.
    fn cache(&self) -> Arc<Cache> {
        let mut loaded = self.loaded.lock();
        let now_ms = self.clock.now_ms();
        let loaded = loaded.get_or_insert_with(|| Loaded {
            cache: Arc::new(Cache::new(self.load())),
            read_ms: now_ms,
            is_outdated: false,
        });
        if !(0..FILES_LIFETIME_MS).contains(&(now_ms - loaded.read_ms)) {
            loaded.read_ms = now_ms;
            loaded.update(self.load());
        }
        Arc::clone(&loaded.cache)
    }

    fn load(&self) -> Fetcher {
        let Self { settings, environment, .. } = self;
        let name = match &settings.profile {
            Some(name) => Ok(Some(name.as_str())),
            None => environment.either("AWS_PROFILE", "AWS_DEFAULT_PROFILE"),
        };
        let files = name.clone().and_then(|_| SharedFiles::read(environment));
        let (files, profile_name) = (files.as_ref(), name.unwrap_or_default());
        let profile = files.ok().and_then(|files| files.profile(profile_name.unwrap_or("default")));
        let options =
            Options { environment: environment.clone(), profile: profile.unwrap_or_default() };
        Fetcher {
            identity: Selection { settings, options: &options, files, profile_name }.identity(),
            settings: settings.clone(),
            options,
            transport: Arc::clone(&self.transport),
            clock: Arc::clone(&self.clock),
            instance_region: OnceCell::new(),
        }
    }
}

impl Loaded {
    /// A file that is being rewritten must neither fail requests nor switch them to the instance's role.
    fn update(&mut self, new: Fetcher) {
        let old = &self.cache.fetcher;
        let is_emptied = old.options.profile.has_identity() && !new.options.profile.has_identity();
        let is_outdated = old.identity.is_ok()
            && old.identity != new.identity
            && (new.identity.is_err() || is_emptied);
        if is_outdated && !self.is_outdated {
            let error = new.identity.as_ref().err().map(ToString::to_string);
            warn!(
                error,
                "the AWS profile no longer provides credentials; using its previous version"
            );
        }
        self.is_outdated = is_outdated;
        if !is_outdated
            && (old.identity != new.identity || old.options.profile != new.options.profile)
        {
            self.cache = Arc::new(Cache::new(new));
        }
    }
}

impl fmt::Debug for CredentialChain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CredentialChain").finish_non_exhaustive()
    }
}
