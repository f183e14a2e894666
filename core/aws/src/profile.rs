//! Profiles in `~/.aws/config` and `~/.aws/credentials`, and options that a variable or a profile can set.

use std::path::{Path, PathBuf};

use crate::files::{Section, Sections, parse_sections, read_text};
use crate::{AwsCredentials, AwsEnvironment, ChainError, Result};

/// These are taken from one section together, so that a key never gets the token of another.
const KEYS: [&str; 3] = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"];

/// The content of both files.
pub(crate) struct SharedFiles {
    config: Sections,
    credentials: Sections,
}

/// The settings of one profile, from both files.
#[derive(Default, PartialEq, Eq)]
pub(crate) struct Profile {
    values: Section,
    /// The section that its `services` names.
    services: Section,
}

/// The environment with the selected profile. A variable takes precedence.
pub(crate) struct Options {
    pub environment: AwsEnvironment,
    pub profile: Profile,
}

impl SharedFiles {
    pub(crate) fn read(environment: &AwsEnvironment) -> Result<Self> {
        let read = |variable, name| -> Result<Sections> {
            let path = match environment.get(variable)? {
                Some(path) => {
                    Some(PathBuf::from(path)).filter(|path| path.try_exists().unwrap_or(true))
                }
                // A service often has no access to the directory in HOME.
                None => environment
                    .get("HOME")?
                    .map(|home| Path::new(home).join(name))
                    .filter(|path| path.exists()),
            };
            let text = path.as_deref().map(read_text).transpose().map_err(ChainError::Source)?;
            Ok(parse_sections(&text.unwrap_or_default()))
        };
        Ok(Self {
            config: read("AWS_CONFIG_FILE", ".aws/config")?,
            credentials: read("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials")?,
        })
    }

    pub(crate) fn profile(&self, name: &str) -> Option<Profile> {
        let prefixed = format!("profile {name}");
        let default = self.config.get(name).filter(|_| name == "default");
        let standard = merge([self.config.get(&prefixed).or(default), self.credentials.get(name)]);
        // The SDK ignores a section that is titled as in the other file. Varve has always read its keys and region.
        let mut swapped = merge([self.config.get(name), self.credentials.get(&prefixed)]);
        if let (Some(swapped), Some(_)) = (&mut swapped, &standard) {
            swapped.retain(|key, _| key == "region" || KEYS.contains(&key.as_str()));
        }
        let values = merge([swapped.as_ref(), standard.as_ref()])?;
        let services =
            values.get("services").and_then(|name| self.config.get(&format!("services {name}")));
        Some(Profile { services: services.cloned().unwrap_or_default(), values })
    }
}

/// The second section overrides the first.
fn merge(sections: [Option<&Section>; 2]) -> Option<Section> {
    sections.into_iter().flatten().cloned().reduce(|mut first, second| {
        if KEYS[..2].iter().all(|key| second.contains_key(*key)) {
            first.remove(KEYS[2]);
        }
        first.extend(second);
        first
    })
}

impl Profile {
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(crate) fn keys(&self) -> Result<Option<AwsCredentials>, &'static str> {
        let [key_id, secret, token] = KEYS.map(|key| self.get(key));
        if key_id.is_some() != secret.is_some() {
            return Err("has only one of aws_access_key_id and aws_secret_access_key; set both");
        }
        Ok(AwsCredentials::from_keys(key_id, secret, token))
    }

    pub(crate) fn endpoint(&self, service: &str) -> Option<&str> {
        let own = self.services.get(&format!("{service}.endpoint_url"));
        own.map(String::as_str).filter(|url| !url.is_empty()).or_else(|| self.get("endpoint_url"))
    }
}

impl Options {
    /// The value of a variable `AWS_SOME_NAME`, or of `some_name` in the profile.
    pub(crate) fn get(&self, variable: &str) -> Result<Option<&str>> {
        let key = variable.trim_start_matches("AWS_").to_lowercase();
        Ok(self.environment.get(variable)?.or_else(|| self.profile.get(&key)))
    }

    pub(crate) fn is_enabled(&self, variable: &str) -> Result<bool> {
        Ok(self.get(variable)?.is_some_and(|value| value.eq_ignore_ascii_case("true")))
    }
}
