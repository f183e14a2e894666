//! Everybody who can log in, by what they prove who they are with.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use x509::CertificateNames;

use super::issuers::Issuers;
use super::jwt::JwtLogins;
use crate::access::{Login, Scope};
use crate::hashed::{PasswordHash, TokenHash};
use crate::server::logins::{LoginFile, LoginSettings, Proof};

/// The cost of checking the password of somebody unknown where nobody has one.
const USUAL_COST: u32 = 10;

/// The logins of both files, as they were read at one moment.
#[derive(Debug)]
pub(super) struct Accounts {
    /// By the beginning of their hashes, so that finding one takes as long as finding none.
    tokens: HashMap<u64, Vec<(TokenHash, Arc<Login>)>>,
    users: HashMap<String, (PasswordHash, Arc<Login>)>,
    certificates: HashMap<String, Arc<Login>>,
    pub(super) jwt: JwtLogins,
    /// What the passwords of unknown users are compared with, so that nobody learns from the time who is known.
    nobody: PasswordHash,
}

impl Accounts {
    /// `users` are those of `basic_auth_users`. They may do everything, as in Prometheus, unless a login has the same
    /// name: then what that one says holds for both.
    pub(super) fn new(
        users: &BTreeMap<String, PasswordHash>,
        file: Option<&LoginFile>,
        issuers: &Issuers,
    ) -> Self {
        let mut accounts = Self {
            tokens: HashMap::new(),
            users: HashMap::new(),
            certificates: HashMap::new(),
            jwt: JwtLogins::new(issuers.clock()),
            nobody: PasswordHash::nobodys(USUAL_COST),
        };
        for (name, hash) in users {
            let login = Login { name: Arc::from(name.as_str()), ..Login::anybody() };
            accounts.users.insert(name.clone(), (hash.clone(), Arc::new(login)));
        }
        for settings in file.iter().flat_map(|file| &file.logins) {
            accounts.add(settings, issuers);
        }
        let costs = accounts.users.values().map(|(hash, _)| hash.cost());
        accounts.nobody = PasswordHash::nobodys(costs.max().unwrap_or(USUAL_COST));
        accounts
    }

    fn add(&mut self, settings: &LoginSettings, issuers: &Issuers) {
        let scope = settings.tenants.clone().map_or(Scope::All, Scope::Listed);
        let name = Arc::from(settings.name.as_str());
        let (rights, matchers) = (settings.rights.clone(), settings.matchers.clone());
        let login = Arc::new(Login { name, rights, scope, matchers });
        if let Some((_, user)) = self.users.get_mut(&settings.name) {
            *user = Arc::clone(&login);
        }
        match &settings.proof {
            Proof::Token(hash) => {
                self.tokens.entry(hash.beginning()).or_default().push((*hash, login));
            }
            Proof::Password(hash) => {
                self.users.insert(settings.name.clone(), (hash.clone(), login));
            }
            Proof::Certificate(name) => {
                self.certificates.insert(name.clone(), login);
            }
            Proof::Jwt(jwt) => self.jwt.add(jwt, login, issuers),
        }
    }

    /// Whether some can only log in with a certificate.
    pub(super) fn has_certificates(&self) -> bool {
        !self.certificates.is_empty()
    }

    pub(super) fn of_token(&self, hash: &TokenHash) -> Option<&Arc<Login>> {
        let found = self.tokens.get(&hash.beginning())?;
        found.iter().find(|(known, _)| known == hash).map(|(_, login)| login)
    }

    /// The hash to compare a password with; nobody's for an unknown user.
    pub(super) fn of_user(&self, name: &str) -> (&PasswordHash, Option<&Arc<Login>>) {
        match self.users.get(name) {
            Some((hash, login)) => (hash, Some(login)),
            None => (&self.nobody, None),
        }
    }

    pub(super) fn of_certificate(&self, names: &CertificateNames) -> Option<&Arc<Login>> {
        names.all().find_map(|name| self.certificates.get(name))
    }
}
