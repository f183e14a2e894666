//! The restrictions of `--web.logins.file`, none of which ends because a part of the file is gone.
//!
//! A file that was cut off while it was written is often valid. A login in it may lack its tenants or matchers, and so
//! reach all data. Or it lacks a login whose name is also in `basic_auth_users`, and that user may do everything.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::login_history::LoginHistory;
use super::watched_file::Reading;
use crate::hashed::PasswordHash;
use crate::server::logins::LoginFile;
use crate::server::web_config::WebFileError;

/// A version of the file, with what earlier versions have restricted.
#[derive(Debug)]
pub(super) struct GuardedLogins {
    pub(super) file: LoginFile,
    /// As [`LoginHistory::with_tenants`].
    with_tenants: BTreeSet<String>,
    /// As [`LoginHistory::with_matchers`].
    with_matchers: BTreeSet<String>,
}

impl GuardedLogins {
    /// Reads the file, unless it grants more than `history` only by what it lacks. `users` are those of `basic_auth_users`.
    pub(super) fn read(
        path: &Path,
        history: &LoginHistory,
        users: &BTreeMap<String, PasswordHash>,
    ) -> Result<Reading<Self>, WebFileError> {
        let file = LoginFile::read(path)?;
        let mut with_tenants = history.with_tenants.clone();
        if let Some(name) = file.open_by_omission().find(|name| with_tenants.contains(*name)) {
            let reason = format!(
                "login {name:?} no longer has tenants, so the file may be truncated; to allow all tenants, write \
                 `all_tenants: true`"
            );
            return Err(WebFileError::new(path, reason));
        }
        let mut with_matchers = history.with_matchers.clone();
        for login in &file.logins {
            if login.matchers.is_some() {
                with_matchers.insert(login.name.clone());
            } else if with_matchers.contains(&login.name) {
                let reason = format!(
                    "login {:?} no longer has matchers, so the file may be truncated; to allow all series, rename \
                     the login",
                    login.name
                );
                return Err(WebFileError::new(path, reason));
            }
        }
        let is_gone = |name: &&String| file.logins.iter().all(|login| login.name != **name);
        let of_users = history.of_users.iter();
        if let Some(name) = of_users.filter(|name| users.contains_key(*name)).find(is_gone) {
            let reason = format!(
                "it no longer has login {name:?}, which would give that user of basic_auth_users full access; remove \
                 the user there, too"
            );
            return Err(WebFileError::new(path, reason));
        }
        with_tenants.retain(|name| !file.unrestricted.contains(name));
        let restricted = file.logins.iter().filter(|login| login.tenants.is_some());
        with_tenants.extend(restricted.map(|login| login.name.clone()));
        Ok(Reading { value: Self { file, with_tenants, with_matchers }, named: Vec::new() })
    }

    /// What the next version of the file is compared with.
    pub(super) fn history(&self, users: &BTreeMap<String, PasswordHash>) -> LoginHistory {
        let names = self.file.logins.iter().map(|login| &login.name);
        let of_users = names.filter(|name| users.contains_key(*name)).cloned().collect();
        let (with_tenants, with_matchers) = (self.with_tenants.clone(), self.with_matchers.clone());
        LoginHistory { with_tenants, with_matchers, of_users }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: &str = "logins:\n- {name: a, certificate: a, rights: [read]}\n";
    const SECOND: &str = "- name: b\n  certificate: b\n  rights: [read]\n";

    /// Which of the versions that follow one in which `b` has tenants are applied.
    fn applied(versions: &[&str], users: &[&str]) -> Vec<bool> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("logins.yml");
        let write = |rest: &str| std::fs::write(&path, format!("{FIRST}{rest}")).unwrap();
        let user = |name: &&str| ((*name).to_owned(), PasswordHash::nobodys(10));
        let users = users.iter().map(user).collect();
        write(&format!("{SECOND}  tenants: [t]\n"));
        let mut logins =
            GuardedLogins::read(&path, &LoginHistory::default(), &users).unwrap().value;
        let apply = |version: &&str| {
            write(version);
            let read = GuardedLogins::read(&path, &logins.history(&users), &users);
            read.map(|reading| logins = reading.value).is_ok()
        };
        versions.iter().map(apply).collect()
    }

    #[test]
    fn a_login_loses_its_tenants_only_if_the_file_says_so() {
        assert_eq!(applied(&[SECOND], &[]), [false]);
        assert_eq!(applied(&["", SECOND], &[]), [true, false], "written line by line");
        let explicit = format!("{SECOND}  all_tenants: true\n");
        assert_eq!(applied(&[&explicit, SECOND], &[]), [true, true]);
    }

    #[test]
    fn a_login_loses_its_matchers_only_under_another_name() {
        let open = format!("{SECOND}  tenants: [t]\n");
        let restricted = format!("{open}  matchers: '{{team=\"a\"}}'\n");
        let renamed = open.replace("name: b", "name: c");
        let versions = [restricted.as_str(), &open, "", &open, &renamed];
        assert_eq!(applied(&versions, &[]), [true, false, true, false, true]);
    }

    #[test]
    fn a_user_gets_no_full_access_because_its_login_is_gone() {
        assert_eq!(applied(&[""], &["b"]), [false]);
        assert_eq!(applied(&[""], &["a"]), [true]);
    }
}
