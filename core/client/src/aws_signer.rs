//! `sigv4`: in whose name requests to Amazon's services are signed, and for which region. The first of these that there is:
//!
//! 1. the keys of the section
//! 2. those of the `profile` that it names
//! 3. the variables `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`
//! 4. those of the usual profile: `AWS_PROFILE`, or `default`
//!
//! All of these are at hand, and files are read again when they change. A role would have to be asked for, so `role_arn` is
//! refused by name. A configuration that came over HTTP has only the keys in it: those of the process are not its author's.

use std::collections::HashMap;
use std::fmt;
use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use chassis::Context;
use chassis::egress::Egress;
use config::inline::Check;
use config::sections::remote::SigV4;
use model::Clock;

use super::ClientRequest;
use super::aws_signature::{AwsCredentials, AwsScope, sign};
use super::from_files::{FromFiles, Source};

/// The variables that Amazon's own tools read.
const VARIABLES: [&str; 9] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_REGION",
    "AWS_DEFAULT_REGION",
    "AWS_PROFILE",
    "AWS_CONFIG_FILE",
    "AWS_SHARED_CREDENTIALS_FILE",
    "HOME",
];

/// Signs requests to one service of Amazon, as a section `sigv4` says.
pub struct AwsSigner {
    account: FromFiles<AwsAccount>,
    service: String,
    clock: Arc<dyn Clock>,
}

/// Who signs, and where.
#[derive(Clone)]
struct AwsAccount {
    credentials: AwsCredentials,
    region: String,
}

/// Where accounts are looked for.
struct AccountSources {
    settings: SigV4,
    variables: HashMap<&'static str, String>,
    /// A later one wins.
    files: Vec<PathBuf>,
}

impl AwsSigner {
    /// A signer for `service`, unless the section names another one.
    ///
    /// # Errors
    /// When the section asks for what no file can mend, such as a role.
    pub fn new(settings: &SigV4, service: &str, context: &Context) -> Result<Self, String> {
        let is_foreign = context.egress == Egress::PublicOnly;
        let given = |text: &Option<String>| text.as_ref().is_some_and(|text| !text.is_empty());
        if is_foreign && given(&settings.profile) {
            return Err("sigv4: a configuration uploaded over HTTP cannot use a profile; set access_key and secret_key"
                .to_owned());
        }
        let variables = VARIABLES.into_iter().filter(|_| !is_foreign);
        let variables = variables.filter_map(|name| Some((name, environment_variable(name)?)));
        Self::from_variables(settings, service, variables.collect(), context)
    }

    fn from_variables(
        settings: &SigV4,
        service: &str,
        variables: HashMap<&'static str, String>,
        context: &Context,
    ) -> Result<Self, String> {
        settings.check(&())?;
        if settings.role_arn.as_ref().is_some_and(|role| !role.is_empty()) {
            return Err("sigv4: assuming an AWS role is not supported: remove role_arn, and set access_key and \
                secret_key, or a profile that has them"
                .to_owned());
        }
        let service =
            settings.service_name.as_deref().filter(|name| !name.is_empty()).unwrap_or(service);
        let sources = AccountSources::new(settings, variables);
        let files: Vec<_> = sources.files.iter().cloned().map(Source::File).collect();
        Ok(Self {
            account: FromFiles::new(&files, move || sources.find()),
            service: service.to_owned(),
            clock: Arc::clone(&context.clock),
        })
    }

    /// Signs a request, which must not change any more ([`sign`]).
    ///
    /// # Errors
    /// When there are no credentials at the moment, or the region is unknown.
    pub fn sign(&self, request: &mut ClientRequest) -> Result<(), String> {
        let AwsAccount { credentials, region } = self.account.get()?;
        let scope = AwsScope { region: &region, service: &self.service };
        sign(request, &credentials, scope, self.clock.now_ms())
    }

    /// Where the service is, in the region.
    ///
    /// # Errors
    /// As [`AwsSigner::sign`].
    pub fn url(&self) -> Result<String, String> {
        let (service, region) = (&self.service, self.account.get()?.region);
        let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
        Ok(format!("https://{service}.{region}.{domain}/"))
    }
}

impl fmt::Debug for AwsSigner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AwsSigner").field("service", &self.service).finish_non_exhaustive()
    }
}

#[expect(clippy::disallowed_methods, reason = "Amazon's tools share these variables")]
fn environment_variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

impl AccountSources {
    fn new(settings: &SigV4, variables: HashMap<&'static str, String>) -> Self {
        let home = variables.get("HOME");
        let file = |variable, name| {
            let own = variables.get(variable).map(PathBuf::from);
            own.or_else(|| Some(PathBuf::from(home?).join(".aws").join(name)))
        };
        let config = file("AWS_CONFIG_FILE", "config");
        let credentials = file("AWS_SHARED_CREDENTIALS_FILE", "credentials");
        let files = config.into_iter().chain(credentials).collect();
        Self { settings: settings.clone(), variables, files }
    }

    fn find(&self) -> Result<AwsAccount, String> {
        let settings = &self.settings;
        let secret = settings.secret_key.as_ref().map(|secret| secret.as_ref().to_owned());
        let own = AwsCredentials::of_keys(settings.access_key.clone(), secret, None);
        let own_profile = settings.profile.as_ref().filter(|name| !name.is_empty());
        let name = own_profile.or_else(|| self.variables.get("AWS_PROFILE"));
        let mut profile = self.profile(name.map_or("default", String::as_str))?;
        let mut take = |key| profile.remove(key);
        let of_profile = AwsCredentials::of_keys(
            take("aws_access_key_id"),
            take("aws_secret_access_key"),
            take("aws_session_token"),
        );
        let given = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
        let variable = |name| self.variables.get(name).cloned();
        let region = given(&settings.region)
            .or_else(|| variable("AWS_REGION"))
            .or_else(|| variable("AWS_DEFAULT_REGION"))
            .or_else(|| take("region"));
        let of_variables = AwsCredentials::of_keys(
            variable("AWS_ACCESS_KEY_ID"),
            variable("AWS_SECRET_ACCESS_KEY"),
            variable("AWS_SESSION_TOKEN"),
        );
        let credentials = match own_profile {
            Some(_) => own.or(of_profile),
            None => own.or(of_variables).or(of_profile),
        };
        Ok(AwsAccount {
            credentials: credentials.ok_or_else(|| match own_profile {
                Some(name) => {
                    format!(
                        "sigv4: profile {name:?} has no aws_access_key_id and aws_secret_access_key"
                    )
                }
                None => "sigv4: there are no credentials: set access_key and secret_key".to_owned(),
            })?,
            region: region.ok_or("sigv4: the region is unknown: set region")?,
        })
    }

    /// The settings of a profile, from both files that may have them.
    fn profile(&self, name: &str) -> Result<HashMap<String, String>, String> {
        let mut settings = HashMap::new();
        for file in &self.files {
            match fs::read_to_string(file) {
                Ok(text) => settings.extend(aws_profile(&text, name)),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => {
                    return Err(format!("sigv4: cannot read {}: {error}", file.display()));
                }
            }
        }
        Ok(settings)
    }
}

/// The settings in `[name]` or `[profile name]` of a file of Amazon's tools, such as `~/.aws/credentials`.
#[must_use]
pub fn aws_profile(text: &str, name: &str) -> HashMap<String, String> {
    let title = |line: &str| {
        let title = line.strip_prefix('[')?.split_once(']')?.0.trim();
        Some(title.strip_prefix("profile ").unwrap_or(title).trim() == name)
    };
    let (mut settings, mut is_inside) = (HashMap::new(), false);
    for line in text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';'])) {
        if let Some(is_wanted) = title(line) {
            is_inside = is_wanted;
        } else if let Some((key, value)) = line.split_once('=').filter(|_| is_inside) {
            settings.insert(key.trim().to_owned(), value.trim().to_owned());
        }
    }
    settings
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use config::yaml;
    use http::header::AUTHORIZATION;
    use http::{HeaderMap, Method};
    use model::clock::ManualClock;

    use super::*;

    fn signer(
        section: &str,
        variables: &[(&'static str, &str)],
        egress: Egress,
    ) -> Result<AwsSigner, String> {
        let context = Context::new(Arc::new(ManualClock::new(1_440_938_160_000)));
        let context = Context { egress, ..context };
        let settings: SigV4 = yaml::read(section).unwrap();
        let variables = variables.iter().map(|(name, value)| (*name, (*value).to_owned()));
        AwsSigner::from_variables(&settings, "aps", variables.collect(), &context)
    }

    /// Who signs a request where, and with which token.
    fn signed(section: &str, variables: &[(&'static str, &str)]) -> Result<String, String> {
        let mut request = ClientRequest {
            method: Method::POST,
            url: "http://127.0.0.1/".to_owned(),
            unix_socket: None,
            headers: HeaderMap::new(),
            body: Bytes::new(),
        };
        signer(section, variables, Egress::Anywhere)?.sign(&mut request)?;
        let headers = &request.headers;
        let login = headers[AUTHORIZATION].to_str().unwrap().split(['=', ',']).nth(1).unwrap();
        let token = headers.get("x-amz-security-token").map_or("", |token| token.to_str().unwrap());
        Ok(format!("{login} {token}"))
    }

    #[test]
    fn credentials_are_the_first_that_there_are() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("credentials");
        let text = "[default]\naws_access_key_id = USUAL\naws_secret_access_key=s\nregion = eu-west-1\n\
                    # keys\n[profile prod]\naws_access_key_id=PROD\naws_secret_access_key = s\naws_session_token = t\n\
                    [empty]\n";
        fs::write(&path, text).unwrap();
        let file = ("AWS_SHARED_CREDENTIALS_FILE", path.to_str().unwrap());
        let keys = [("AWS_ACCESS_KEY_ID", "VARIABLE"), ("AWS_SECRET_ACCESS_KEY", "s"), file];
        let none = [("HOME", folder.path().to_str().unwrap())];
        for (section, variables, expected) in [
            (
                "{access_key: OWN, secret_key: s, region: eu-west-2, profile: prod}",
                &keys[..],
                Ok("OWN/20150830/eu-west-2/aps/aws4_request "),
            ),
            (
                "{profile: prod, region: r, service_name: sns}",
                &keys,
                Ok("PROD/20150830/r/sns/aws4_request t"),
            ),
            ("{}", &keys, Ok("VARIABLE/20150830/eu-west-1/aps/aws4_request ")),
            ("{}", &[file], Ok("USUAL/20150830/eu-west-1/aps/aws4_request ")),
            (
                "{profile: empty, region: r}",
                &keys,
                Err("sigv4: profile \"empty\" has no aws_access_key_id and aws_secret_access_key"),
            ),
            ("{}", &none, Err("sigv4: there are no credentials: set access_key and secret_key")),
            (
                "{access_key: a, secret_key: s}",
                &none,
                Err("sigv4: the region is unknown: set region"),
            ),
            (
                "{access_key: a}",
                &keys,
                Err(
                    "must provide a AWS SigV4 Access key and Secret Key if credentials are specified in the SigV4 \
                     config",
                ),
            ),
            (
                "{role_arn: 'arn:r'}",
                &keys,
                Err(
                    "sigv4: assuming an AWS role is not supported: remove role_arn, and set access_key and \
                     secret_key, or a profile that has them",
                ),
            ),
        ] {
            let signed = signed(section, variables);
            assert_eq!(signed.as_deref().map_err(String::as_str), expected, "{section}");
        }
    }

    #[test]
    fn a_configuration_that_came_over_http_has_only_its_own_keys() {
        let context = Context::new(Arc::new(ManualClock::new(0)));
        let context = Context { egress: Egress::PublicOnly, ..context };
        let read = |section| yaml::read::<SigV4>(section).unwrap();
        let refused = AwsSigner::new(&read("{profile: prod}"), "sns", &context).unwrap_err();
        assert!(refused.contains("cannot use a profile"), "{refused}");
        let signer = AwsSigner::new(&read("{region: r}"), "sns", &context).unwrap();
        assert!(signer.url().unwrap_err().contains("there are no credentials"));
        let own = read("{region: r, access_key: a, secret_key: s}");
        let url = AwsSigner::new(&own, "sns", &context).unwrap().url();
        assert_eq!(url.as_deref(), Ok("https://sns.r.amazonaws.com/"));
    }
}
