//! Selects where credentials come from, without any request. The first of these that is configured:
//!
//! 1. the keys of the section
//! 2. keys in the environment, unless the section names a profile
//! 3. a web identity in the environment, unless the section names a profile
//! 4. the profile
//! 5. the container's role
//! 6. the instance's role
//!
//! Roles are then assumed in turn: those of the source profiles, that of the profile, and that of the section.

use std::path::PathBuf;

use url::Url;

use crate::endpoint::parse_url;
use crate::instance::InstanceMetadata;
use crate::profile::{Options, Profile, SharedFiles};
use crate::{AwsCredentials, AwsSettings, ChainError, Result};

/// Where the ECS agent serves the credentials of tasks.
const ECS_AGENT: &str = "http://169.254.170.2";

/// How many profiles may be linked by `source_profile`.
const LINKED_PROFILES_MAX: usize = 32;

/// A profile may have one of these. All but the last require `role_arn`.
const SOURCE_KEYS: [&str; 4] =
    ["source_profile", "credential_source", "web_identity_token_file", "credential_process"];

/// Keys of profiles that need a login in a browser.
const INTERACTIVE_KEYS: [&str; 6] = [
    "sso_session",
    "sso_start_url",
    "sso_account_id",
    "sso_role_name",
    "sso_region",
    "login_session",
];

/// How to get the credentials that requests are signed with.
#[derive(PartialEq, Eq)]
pub(crate) struct Identity {
    pub source: Source,
    /// Each is assumed with the credentials of the one before.
    pub roles: Vec<Role>,
}

/// Where the first credentials come from.
#[derive(PartialEq, Eq)]
pub(crate) enum Source {
    Keys(AwsCredentials),
    WebIdentity { token_file: PathBuf, role: Role },
    Process { command: String },
    Container(Url),
    Instance(InstanceMetadata),
}

#[derive(Default, PartialEq, Eq)]
pub(crate) struct Role {
    pub arn: String,
    pub external_id: Option<String>,
    pub session_name: Option<String>,
    pub duration_seconds: Option<u32>,
}

/// What the selection depends on.
pub(crate) struct Selection<'a> {
    pub settings: &'a AwsSettings,
    pub options: &'a Options,
    /// An error matters only if credentials have to come from the files.
    pub files: Result<&'a SharedFiles, &'a ChainError>,
    /// Unless it is the default.
    pub profile_name: Option<&'a str>,
}

impl From<Source> for Identity {
    fn from(source: Source) -> Self {
        Self { source, roles: Vec::new() }
    }
}

impl Profile {
    /// Whether the profile determines an identity, rather than only options such as the region.
    pub(crate) fn has_identity(&self) -> bool {
        self.has_source() || self.get("role_arn").is_some()
    }

    fn has_source(&self) -> bool {
        let mut keys = SOURCE_KEYS.iter().chain(&INTERACTIVE_KEYS).chain(&["aws_access_key_id"]);
        keys.any(|key| self.get(key).is_some())
    }

    /// The role to assume, after a check that the profile's settings fit together.
    fn role(&self) -> Result<Option<Role>, String> {
        let mut sources = SOURCE_KEYS.into_iter().filter(|key| self.get(key).is_some());
        let source = sources.next();
        if let Some((first, second)) = source.zip(sources.next()) {
            return Err(format!("has both {first} and {second}; remove one"));
        }
        let Some(arn) = self.get("role_arn") else {
            let source = source.filter(|key| *key != "credential_process");
            return source
                .map_or(Ok(None), |key| Err(format!("has {key} without role_arn; set role_arn")));
        };
        if self.get("mfa_serial").is_some() {
            return Err("has mfa_serial, but Varve cannot ask for a code; use a role without MFA"
                .to_owned());
        }
        Ok(Some(Role {
            arn: arn.to_owned(),
            external_id: self.get("external_id").map(str::to_owned),
            session_name: self.get("role_session_name").map(str::to_owned),
            duration_seconds: self.get("duration_seconds").and_then(|text| text.parse().ok()),
        }))
    }
}

impl Selection<'_> {
    pub(crate) fn identity(&self) -> Result<Identity> {
        let mut identity = self.base_identity()?;
        if let Some(arn) = self.settings.role_arn.clone() {
            let external_id = self.settings.external_id.clone();
            identity.roles.push(Role { arn, external_id, ..Role::default() });
        }
        Ok(identity)
    }

    fn base_identity(&self) -> Result<Identity> {
        if let Some(keys) = &self.settings.keys {
            return Ok(Source::Keys(keys.clone()).into());
        }
        if self.settings.profile.is_none()
            && let Some(source) = self.environment_source()?
        {
            return Ok(source.into());
        }
        let files = self.files.map_err(Clone::clone)?;
        if self.profile_name.is_none() && files.profile("default").is_none() {
            return Ok(self.platform_source()?.into());
        }
        self.profile_identity(files, self.profile_name.unwrap_or("default"), &[])
    }

    fn environment_source(&self) -> Result<Option<Source>> {
        let environment = &self.options.environment;
        if let Some(keys) = environment.keys()? {
            return Ok(Some(Source::Keys(keys)));
        }
        let Some(file) = environment.get("AWS_WEB_IDENTITY_TOKEN_FILE")? else { return Ok(None) };
        let arn = environment.get("AWS_ROLE_ARN")?.ok_or_else(|| {
            ChainError::Source("AWS_WEB_IDENTITY_TOKEN_FILE is set without AWS_ROLE_ARN".to_owned())
        })?;
        let session_name = environment.get("AWS_ROLE_SESSION_NAME")?.map(str::to_owned);
        let role = Role { arn: arn.to_owned(), session_name, ..Role::default() };
        Ok(Some(Source::WebIdentity { token_file: file.into(), role }))
    }

    /// `visited` has the profiles that led here by `source_profile`.
    fn profile_identity(
        &self,
        files: &SharedFiles,
        name: &str,
        visited: &[&str],
    ) -> Result<Identity> {
        let invalid = |reason: &str| invalid_profile(name, reason);
        let profile = files.profile(name).ok_or_else(|| {
            invalid(
                "does not exist; check ~/.aws, or AWS_CONFIG_FILE and AWS_SHARED_CREDENTIALS_FILE",
            )
        })?;
        let keys = profile.keys().map_err(invalid)?;
        if visited.contains(&name) {
            // A profile may be its own source, which means its keys.
            let keys =
                keys.ok_or_else(|| invalid("is in a loop of source_profile, and has no keys"))?;
            return Ok(Source::Keys(keys).into());
        }
        if visited.len() >= LINKED_PROFILES_MAX {
            return Err(invalid(&format!(
                "follows {LINKED_PROFILES_MAX} links of source_profile; use fewer"
            )));
        }
        if !visited.is_empty() && !profile.has_source() {
            return Err(invalid("is a source_profile, but has no credentials"));
        }
        let mut role = profile.role().map_err(|reason| invalid(&reason))?;
        // Keys end the chain in every profile but the first.
        let next = profile.get("source_profile").filter(|_| visited.is_empty() || keys.is_none());
        let mut identity = if let Some(next) = next {
            self.profile_identity(files, next, &[visited, &[name]].concat())?
        } else if let Some(keys) = keys {
            Source::Keys(keys).into()
        } else if let Some(file) = profile.get("web_identity_token_file")
            && let Some(role) = role.take()
        {
            Source::WebIdentity { token_file: file.into(), role }.into()
        } else {
            self.external_source(name, &profile)?.into()
        };
        identity.roles.extend(role);
        Ok(identity)
    }

    /// The source of a profile that has neither keys nor a token.
    fn external_source(&self, name: &str, profile: &Profile) -> Result<Source> {
        let invalid = |reason: &str| invalid_profile(name, reason);
        let interactive = INTERACTIVE_KEYS.into_iter().find(|key| profile.get(key).is_some());
        match (profile.get("credential_source"), interactive, profile.get("credential_process")) {
            (Some("Ec2InstanceMetadata"), ..) => self.instance_source(),
            (Some("Environment"), ..) => self.options.environment.keys()?.map(Source::Keys).ok_or_else(|| {
                invalid("needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, which are not set")
            }),
            (Some("EcsContainer"), ..) => self.container_source()?.ok_or_else(|| {
                invalid("needs AWS_CONTAINER_CREDENTIALS_RELATIVE_URI or AWS_CONTAINER_CREDENTIALS_FULL_URI")
            }),
            (Some(_), ..) => {
                Err(invalid("has an unknown credential_source; use Environment, EcsContainer or Ec2InstanceMetadata"))
            }
            (None, Some(key), _) => Err(invalid(&format!(
                "has {key}, but SSO and console logins are not supported; use another profile with \
                 `credential_process = aws configure export-credentials --profile {name}`"
            ))),
            (None, None, Some(command)) => Ok(Source::Process { command: command.to_owned() }),
            (None, None, None) => self.platform_source(),
        }
    }

    fn platform_source(&self) -> Result<Source> {
        self.container_source()?.map_or_else(|| self.instance_source(), Ok)
    }

    fn container_source(&self) -> Result<Option<Source>> {
        const PATH: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
        const URL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
        let environment = &self.options.environment;
        let url = match environment.get(PATH)? {
            Some(_) if !self.settings.allows_instance => {
                return Err(ChainError::InstanceNotAllowed);
            }
            Some(path) if path.starts_with('/') => {
                Some(parse_url(PATH, &format!("{ECS_AGENT}{path}"))?)
            }
            Some(_) => {
                return Err(ChainError::Setting(format!(
                    "{PATH} is not a path like /v2/credentials/id"
                )));
            }
            None => environment.get(URL)?.map(|url| parse_url(URL, url)).transpose()?,
        };
        Ok(url.map(Source::Container))
    }

    fn instance_source(&self) -> Result<Source> {
        let metadata = InstanceMetadata::new(self.settings, self.options)?;
        metadata.map(Source::Instance).ok_or_else(|| {
            ChainError::Source(
                "no AWS credentials found, and AWS_EC2_METADATA_DISABLED excludes the instance's role: configure \
                 access keys or a profile"
                    .to_owned(),
            )
        })
    }
}

fn invalid_profile(name: &str, reason: &str) -> ChainError {
    ChainError::Source(format!("the AWS profile {name:?} {reason}"))
}
