//! `varve check web-config` and `varve check logins`: the files that say who may call a node.

use std::io::{self, Write};
use std::path::PathBuf;

use anyhow::{Context, bail};
use chassis::access::Right;
use chassis::server;
use chassis::server::logins::{LoginFile, LoginSettings, Proof};
use model::TenantId;

use crate::commands::output::{ExitWith, print, table};

/// Says for each file whether it is valid, on standard error and in the words of `promtool`.
pub(super) fn check_web_config(files: &[PathBuf]) -> anyhow::Result<()> {
    let mut is_valid = true;
    for path in files {
        let name = path.display();
        let result = server::check_web_config(path);
        is_valid &= result.is_ok();
        let line = match result {
            Ok(None) => format!("{name} SUCCESS"),
            Ok(Some(warning)) => format!("{name} WARNING: {warning}\n{name} SUCCESS"),
            Err(error) => format!("{name} FAILED: {error}"),
        };
        writeln!(io::stderr(), "{line}").context("cannot write to standard error")?;
    }
    if is_valid { Ok(()) } else { Err(ExitWith(1).into()) }
}

/// Shows who may do what. Checks every file, so that one mistake does not hide the next file's.
pub(super) fn check(files: &[PathBuf]) -> anyhow::Result<()> {
    let mut errors = Vec::new();
    for path in files {
        match LoginFile::read(path) {
            Ok(file) => {
                let warning = file.warning().map(|warning| format!("\n  warning: {warning}"));
                let (name, warning) = (path.display(), warning.unwrap_or_default());
                print(&format!("{name} is valid{warning}\n{}", shown(&file.logins)))?;
            }
            Err(error) => errors.push(error.to_string()),
        }
    }
    if errors.is_empty() { Ok(()) } else { bail!(errors.join("\n")) }
}

fn shown(logins: &[LoginSettings]) -> String {
    let rows = logins.iter().map(|login| {
        let proof = match &login.proof {
            Proof::Token(_) => "token".to_owned(),
            Proof::Password(_) => "password".to_owned(),
            Proof::Certificate(name) => format!("certificate of {name}"),
            Proof::Jwt(jwt) if jwt.claims.is_empty() => {
                format!("JWT of any account of {}", jwt.issuer)
            }
            Proof::Jwt(jwt) => format!("JWT of {}", jwt.issuer),
        };
        let rights = login.rights.iter().copied().map(Right::name).collect::<Vec<_>>().join(", ");
        let tenants = login.tenants.as_ref().map_or_else(
            || "all".to_owned(),
            |tenants| tenants.iter().map(TenantId::as_str).collect::<Vec<_>>().join(", "),
        );
        let series = login.matchers.as_ref().map_or_else(|| "all".to_owned(), ToString::to_string);
        vec![login.name.clone(), proof, rights, tenants, series]
    });
    table(&["LOGIN", "PROOF", "RIGHTS", "TENANTS", "SERIES"], rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_may_do_what_is_shown_without_secrets() {
        let login = |name: &str, proof, rights: &[Right], tenants| LoginSettings {
            name: name.to_owned(),
            proof,
            rights: rights.to_vec(),
            tenants,
            matchers: None,
        };
        let agent = Proof::Certificate("agent.example".to_owned());
        let token = Proof::Token(
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad".parse().unwrap(),
        );
        let tenants = ["a", "b"].map(|id| TenantId::new(id).unwrap()).to_vec();
        let shown = shown(&[
            login("agent", agent, &[Right::Write], None),
            login("grafana", token, &[Right::Read, Right::Rules], Some(tenants)),
            LoginSettings {
                matchers: Some(r#"{team="a"}"#.parse().unwrap()),
                ..login("team", Proof::Certificate("a".to_owned()), &[Right::Read], None)
            },
        ]);
        let lines: Vec<Vec<&str>> = shown
            .lines()
            .map(|line| line.split("  ").filter(|cell| !cell.is_empty()).map(str::trim).collect())
            .collect();
        assert_eq!(lines[1], ["agent", "certificate of agent.example", "write", "all", "all"]);
        assert_eq!(lines[2], ["grafana", "token", "read, rules", "a, b", "all"]);
        assert_eq!(lines[3][4], r#"{team="a"}"#);
    }
}
