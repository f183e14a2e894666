//! The file of `--web.logins.file`: who may log in, with what, to do what, for whom.
//!
//! ```yaml
//! logins:
//!   - name: grafana
//!     token_sha256: ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad
//!     rights: [read]
//!     tenants: [team-a, team-b]
//! ```

mod jwt;

use std::collections::{BTreeSet, HashMap};
use std::path::Path;

use config::distinct::{Distinct, Named};
use config::inline::{Check, Checked};
use config::values::NonEmpty;
use model::TenantId;
use serde::{Deserialize, Deserializer};

pub use self::jwt::{IssuerSettings, JwtSettings, KeySource, NewKeySource};
use self::jwt::{WrittenIssuer, WrittenJwt};
use super::web_config::{WebFileError, read_file};
use crate::access::{LoginMatchers, Right};
use crate::hashed::{PasswordHash, TokenHash};

/// The most characters of a name, which stands in the log.
const NAME_CHARS_MAX: usize = 128;

/// Such a file, with one login at least.
#[derive(Debug)]
pub struct LoginFile {
    /// All have different names, tokens and certificates.
    pub logins: Vec<LoginSettings>,
    /// The issuers of the JWT logins.
    pub(super) issuers: Vec<IssuerSettings>,
    /// The entries of `issuers` that no login names.
    unused_issuers: Vec<String>,
    /// The names of the logins with `all_tenants: true`.
    pub(super) unrestricted: BTreeSet<String>,
}

/// Somebody who may log in.
#[derive(Debug)]
pub struct LoginSettings {
    /// As the log calls them; also the user's name that belongs to a password.
    pub name: String,
    /// What they prove who they are with.
    pub proof: Proof,
    /// What they may do.
    pub rights: Vec<Right>,
    /// For whom; `None` for everybody.
    pub tenants: Option<Vec<TenantId>>,
    /// The series that they may read; `None` for all.
    pub matchers: Option<LoginMatchers>,
}

/// What somebody proves who they are with.
#[derive(Debug)]
pub enum Proof {
    /// `Authorization: Bearer …` or `Token …`.
    Token(TokenHash),
    /// `Authorization: Basic …`.
    Password(PasswordHash),
    /// The name in a certificate: a subject alternative name, or the common name.
    Certificate(String),
    /// A JSON Web Token, sent like a static token.
    Jwt(JwtSettings),
}

/// The file as it is written.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    logins: Option<Distinct<Checked<WrittenLogin>>>,
    issuers: Option<Vec<WrittenIssuer>>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenLogin {
    name: NonEmpty,
    token_sha256: Option<TokenHash>,
    password: Option<PasswordHash>,
    certificate: Option<NonEmpty>,
    jwt: Option<WrittenJwt>,
    rights: Vec<Right>,
    #[serde(default, deserialize_with = "null_as_empty")]
    tenants: Option<Vec<TenantId>>,
    all_tenants: Option<bool>,
    #[serde(default, deserialize_with = "LoginMatchers::present")]
    matchers: Option<LoginMatchers>,
}

impl LoginFile {
    /// Reads a file.
    ///
    /// # Errors
    /// For the first thing in it that has no place there, and if nobody could log in.
    pub fn read(path: &Path) -> Result<Self, WebFileError> {
        let written: Written = read_file(path, config::yaml::Dialect::Own)?;
        let logins = written.logins.map(|Distinct(logins)| logins).unwrap_or_default();
        if logins.is_empty() {
            return Err(WebFileError::new(
                path,
                "no logins are defined, so no client could authenticate",
            ));
        }
        let unrestricted = logins.iter().filter(|Checked(login)| login.all_tenants == Some(true));
        let unrestricted = unrestricted.map(|Checked(login)| login.name.0.clone()).collect();
        let logins: Vec<_> = logins.into_iter().map(|Checked(login)| login.settings()).collect();
        let used = logins.iter().filter_map(|login| match &login.proof {
            Proof::Jwt(jwt) => Some(jwt.issuer.as_str()),
            _ => None,
        });
        let folder = path.parent().unwrap_or(path);
        let entries = written.issuers.unwrap_or_default();
        let mut unused_issuers: Vec<_> = entries.iter().map(|it| it.issuer.0.clone()).collect();
        let issuers = jwt::issuers(entries, used, folder);
        let issuers = issuers.map_err(|reason| WebFileError::new(path, reason))?;
        unused_issuers.retain(|name| issuers.iter().all(|it| it.issuer != *name));
        match twice(&logins) {
            None => Ok(Self { logins, issuers, unused_issuers, unrestricted }),
            Some(reason) => Err(WebFileError::new(path, reason)),
        }
    }

    /// The logins that reach all tenants only because they lack the key `tenants`.
    pub(super) fn open_by_omission(&self) -> impl Iterator<Item = &str> {
        let open = self.logins.iter().filter(|login| login.tenants.is_none());
        open.map(|login| login.name.as_str()).filter(|name| !self.unrestricted.contains(*name))
    }

    /// What is valid in the file, but probably not intended.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        let warnings = [self.tenants_warning(), self.issuers_warning()];
        warnings.into_iter().flatten().reduce(|first, second| format!("{first}. Also, {second}"))
    }

    fn issuers_warning(&self) -> Option<String> {
        let names: Vec<_> = self.unused_issuers.iter().map(|name| format!("{name:?}")).collect();
        (!names.is_empty()).then(|| {
            format!(
                "these entries of issuers match no login and have no effect: {}; write each exactly as in \
                 jwt.issuer, including any trailing slash, or remove it",
                names.join(", ")
            )
        })
    }

    /// A warning if some logins are restricted to tenants, and others may have lost their restriction.
    fn tenants_warning(&self) -> Option<String> {
        let names: Vec<_> = self.open_by_omission().map(|name| format!("{name:?}")).collect();
        let has_restricted = self.logins.iter().any(|login| login.tenants.is_some());
        (has_restricted && !names.is_empty()).then(|| {
            format!(
                "these logins have no tenants and so can access all tenants, unlike others in the file: {}; if \
                 this is intended, write `all_tenants: true`",
                names.join(", ")
            )
        })
    }
}

/// `tenants:` without a value is a list that has lost its last entry, not an absent key.
fn null_as_empty<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Vec<TenantId>>, D::Error> {
    Ok(Some(Option::deserialize(deserializer)?.unwrap_or_default()))
}

/// What is wrong if two logins prove who they are with the same.
fn twice(logins: &[LoginSettings]) -> Option<String> {
    let (mut tokens, mut certificates) = (HashMap::new(), HashMap::new());
    let mut jwts = HashMap::new();
    logins.iter().find_map(|login| {
        let (other, what) = match &login.proof {
            Proof::Token(hash) => (tokens.insert(hash.to_string(), &login.name), "token"),
            Proof::Certificate(name) => (certificates.insert(name, &login.name), "certificate"),
            Proof::Jwt(jwt) => (jwts.insert(jwt, &login.name), "issuer, audience and claims"),
            Proof::Password(_) => return None,
        };
        other.map(|other| format!("{other:?} and {:?} have the same {what}", login.name))
    })
}

impl WrittenLogin {
    fn settings(self) -> LoginSettings {
        let token = self.token_sha256.map(Proof::Token);
        let proof = token.or_else(|| self.password.map(Proof::Password));
        let proof =
            proof.or_else(|| self.certificate.map(|NonEmpty(name)| Proof::Certificate(name)));
        let proof = proof.or_else(|| self.jwt?.settings().ok().map(Proof::Jwt));

        LoginSettings {
            name: self.name.0,
            proof: proof.expect("a login is checked for one as it is read"),
            rights: self.rights,
            tenants: self.tenants,
            matchers: self.matchers,
        }
    }
}

impl Check for WrittenLogin {
    fn check(&self, (): &()) -> Result<(), String> {
        let NonEmpty(name) = &self.name;
        let proofs = [
            self.token_sha256.is_some(),
            self.password.is_some(),
            self.certificate.is_some(),
            self.jwt.is_some(),
        ];
        let wrong = if name.chars().count() > NAME_CHARS_MAX || name.contains(char::is_control) {
            format!(
                "a name must have at most {NAME_CHARS_MAX} characters and no control characters"
            )
        } else if proofs.into_iter().filter(|is_given| *is_given).count() != 1 {
            format!("login {name:?} needs one of token_sha256, password, certificate and jwt")
        } else if let Some(Err(reason)) = self.jwt.as_ref().map(WrittenJwt::settings) {
            format!("login {name:?}: {reason}")
        } else if self.password.is_some() && name.contains(':') {
            format!("login {name:?} has a colon, which basic authentication does not allow")
        } else if self.rights.is_empty() {
            let all = Right::ALL.map(Right::name).join(", ");
            format!("login {name:?} has no permissions; set rights to one or more of {all}")
        } else if self.matchers.is_some() && self.rights.iter().any(|right| *right != Right::Read) {
            format!(
                "login {name:?} has matchers, which restrict only reads; set rights to [read], or use a second login"
            )
        } else if self.tenants.as_ref().is_some_and(Vec::is_empty) {
            format!(
                "login {name:?} has no tenant; list some, remove the login, or write `all_tenants: true` instead"
            )
        } else if self.all_tenants == Some(self.tenants.is_some()) {
            format!("login {name:?} needs either tenants or `all_tenants: true`")
        } else {
            return Ok(());
        };
        Err(wrong)
    }
}

impl Named for WrittenLogin {
    const WHAT: &'static str = "logins with the name";

    fn name(&self) -> Option<&str> {
        Some(&self.name.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ABC: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

    pub(super) fn read(text: &str) -> Result<LoginFile, String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("logins.yml");
        std::fs::write(&path, text).unwrap();
        let place = folder.path().display().to_string() + "/";
        LoginFile::read(&path).map_err(|error| error.to_string().replace(&place, ""))
    }

    #[test]
    fn a_login_has_one_proof_with_rights_and_tenants() {
        let file = read(&format!(
            "logins:
               - {{name: grafana, token_sha256: {ABC}, rights: [read], tenants: [a, b]}}
               - {{name: bob, password: {}, rights: [read, rules]}}
               - {{name: agent, certificate: agent.example, rights: [write]}}",
            PasswordHash::nobodys(10).as_str()
        ));
        let logins = file.unwrap().logins;
        let [grafana, bob, agent] = logins.as_slice() else { unreachable!("{logins:?}") };
        let tenants = grafana.tenants.as_ref().unwrap().iter().map(TenantId::as_str);
        assert_eq!(tenants.collect::<Vec<_>>(), ["a", "b"]);
        assert!(matches!(&grafana.proof, Proof::Token(hash) if *hash == TokenHash::of(b"abc")));
        assert_eq!(bob.rights, [Right::Read, Right::Rules]);
        assert!(bob.tenants.is_none() && matches!(bob.proof, Proof::Password(_)));
        assert!(matches!(&agent.proof, Proof::Certificate(name) if name == "agent.example"));
    }

    #[test]
    fn matchers_are_only_for_readers_and_never_empty() {
        let login = |rest: &str| read(&format!("logins:\n- name: a\n  certificate: a\n  {rest}\n"));
        let file = login("rights: [read]\n  matchers: '{team=\"a\"}'").unwrap();
        assert_eq!(file.logins[0].matchers.as_ref().unwrap().to_string(), r#"{team="a"}"#);
        let error = login("rights: [read, write]\n  matchers: '{team=\"a\"}'").unwrap_err();
        assert!(error.contains("restrict only reads"), "{error}");
        let error = login("rights: [read]\n  matchers: {job=\"demo\"}").unwrap_err();
        assert!(error.contains("write one selector in single quotes"), "{error}");
        for empty in ["", "''", "'{}'"] {
            assert!(login(&format!("rights: [read]\n  matchers: {empty}")).is_err(), "{empty}");
        }
    }

    #[test]
    fn a_login_without_tenants_beside_restricted_ones_is_warned_of() {
        let warning = |first: &str, second: &str| {
            let login = |name, rest| {
                format!("- {{name: {name}, certificate: {name}, rights: [read], {rest}}}\n")
            };
            read(&format!("logins:\n{}{}", login("a", first), login("b", second)))
                .unwrap()
                .warning()
        };
        assert!(warning("tenants: [t]", "").unwrap().contains(r#"in the file: "b";"#));
        assert_eq!(warning("tenants: [t]", "all_tenants: true"), None);
        assert_eq!(warning("", ""), None);
    }

    #[test]
    fn a_mistake_is_named_with_its_place_and_no_secret() {
        let rest = "rights: [read]";
        for (text, expected) in [
            (String::new(), "logins.yml: no logins are defined, so no client could authenticate"),
            ("logins: []".to_owned(), "logins.yml: no logins are defined"),
            (format!("logins: [{{name: a, {rest}}}]"), r#"login "a" needs one of token_sha256, "#),
            (
                format!("logins: [{{name: a, token_sha256: {ABC}, certificate: b, {rest}}}]"),
                r#"login "a" needs one of token_sha256, password, certificate and jwt"#,
            ),
            (format!("logins: [{{name: a, certificate: '', {rest}}}]"), "must not be empty"),
            (format!("logins: [{{name: '', certificate: b, {rest}}}]"), "must not be empty"),
            (format!("logins: [{{name: a, token_sha256: secret, {rest}}}]"), "not a SHA-256"),
            (format!("logins: [{{name: a, password: secret, {rest}}}]"), "not a bcrypt hash"),
            (
                format!(
                    "logins: [{{name: a, password: {}, {rest}}}]",
                    PasswordHash::nobodys(31).as_str()
                ),
                "the hash has cost 31",
            ),
            ("logins: [{name: a, certificate: b, rights: []}]".to_owned(), "has no permissions"),
            (
                "logins: [{name: a, certificate: b, rights: [wirte]}]".to_owned(),
                "did you mean `write`?",
            ),
            (
                format!("logins: [{{name: a, certificate: b, {rest}, tenants: [..]}}]"),
                "logins.yml:1:",
            ),
            (format!("logins: [{{name: a, certificate: b, {rest}, tenants: []}}]"), "no tenant"),
            (
                format!(
                    "logins: [{{name: a, certificate: b, {rest}}}, {{name: a, certificate: c, {rest}}}]"
                ),
                r#"found multiple logins with the name "a""#,
            ),
            (
                format!(
                    "logins: [{{name: a, certificate: b, {rest}}}, {{name: c, certificate: b, {rest}}}]"
                ),
                r#"logins.yml: "a" and "c" have the same certificate"#,
            ),
            (format!("logins: [{{name: a, certificate: b, {rest}, tenants: }}]"), "no tenant"),
            (format!("logins:\n- name: a\n  certificate: b\n  {rest}\n  tenants:\n"), "no tenant"),
            (
                format!("logins: [{{name: a, certificate: b, {rest}, all_tenants: false}}]"),
                "either",
            ),
            (
                format!(
                    "logins: [{{name: a, certificate: b, {rest}, tenants: [c], all_tenants: true}}]"
                ),
                "either",
            ),
            ("login: []".to_owned(), "did you mean `logins`?"),
        ] {
            let error = read(&text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
