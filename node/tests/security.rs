//! Debian's programs against a node that speaks TLS and asks for logins: Prometheus sends, `promtool`, `amtool` and `varve`
//! ask, and certificates are replaced meanwhile.
//!
//! Its `promtool` is a 2.42, which has no `--http.config.file` yet: it logs in by its URL.

#[path = "security/chart.rs"]
mod chart;

use std::fs;
use std::time::Duration;

use testkit::peer::PeerServer;
use testkit::ports::free_address;
use testkit::terminal::Terminal;
use testkit::wait::await_for;

const TIMEOUT: Duration = Duration::from_secs(60);

/// All passwords and tokens begin so: none of them may ever be in a log.
const SECRET: &str = "canary-";

/// SHA-256 of `canary-agent`.
const AGENT_HASH: &str = "6e8759a6f0c7430429b339ebf680371f53898a11971a83ed6e07e5f911a121a1";

/// Everybody's alerts go to nobody.
const ALERTMANAGER: &str = "{route: {receiver: nobody}, receivers: [{name: nobody}]}\n";

/// A node with logins in a folder of its own. `NAME` logs in with the password `canary-NAME`.
struct Site(Terminal);

impl Site {
    fn start() -> Self {
        let mut site = Self(Terminal::new());
        site.run("openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=authority -keyout ca.key -out ca.crt");
        site.renew_certificate("first");
        // As saved on Windows: neither the byte order mark nor the line break is part of the password.
        let hash = |name: &str| {
            site.run(&format!(r"printf '\357\273\277%s\r\n' {SECRET}{name} | varve hash-password"))
        };
        let login = |name: &str, rights: &str| {
            format!("- {{name: {name}, password: '{}', rights: [{rights}]}}\n", hash(name).trim())
        };
        let logins = [
            "logins:\n".to_owned(),
            login("sender", "write"),
            login("viewer", "read"),
            login("operator", "read, rules, admin, cluster"),
            format!("- {{name: agent, token_sha256: {AGENT_HASH}, rights: [write]}}\n"),
        ];
        site.write("logins.yml", &logins.concat());
        site.write("web.yml", "tls_server_config: {cert_file: varve.crt, key_file: varve.key}\n");
        site.write("alertmanager.yml", ALERTMANAGER);
        for name in ["viewer", "operator"] {
            let login = format!("{{username: {name}, password: {SECRET}{name}}}");
            let client =
                format!("basic_auth: {login}\ntls_config: {{ca_file: {}}}\n", site.path("ca.crt"));
            site.write(&format!("{name}.yml"), &client);
        }
        let node = format!(
            "varve run --web.listen-address={} --web.config.file=web.yml --web.logins.file=logins.yml \
             --alertmanager.config-file=alertmanager.yml",
            site.0.address
        );
        site.0.start(&node);
        site.0.await_answer("msg=ready url=https://");
        site
    }

    fn path(&self, name: &str) -> String {
        self.0.folder.path().join(name).display().to_string()
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect("the folder is writable");
    }

    /// What a command says that succeeds.
    fn run(&self, command: &str) -> String {
        let (code, said) = self.0.run(command);
        assert_eq!(code, Some(0), "{command}\n{said}");
        said
    }

    /// What one says that fails.
    fn run_in_vain(&self, command: &str) -> String {
        let (code, said) = self.0.run(command);
        assert_ne!(code, Some(0), "{command}\n{said}");
        said
    }

    /// Replaces the node's certificate and key, one after the other.
    fn renew_certificate(&self, subject: &str) {
        self.run(&format!(
            "openssl req -x509 -CA ca.crt -CAkey ca.key -newkey rsa:2048 -nodes -days 2 -subj /CN={subject} \
             -addext basicConstraints=critical,CA:FALSE -addext subjectAltName=IP:127.0.0.1 \
             -keyout new.key -out new.crt && mv new.key varve.key && mv new.crt varve.crt"
        ));
    }

    /// What the node answers to a viewer's query; empty if it does not answer.
    fn query(&self, query: &str) -> String {
        let login = format!("viewer:{SECRET}viewer");
        let url = format!("https://{}/api/v1/query", self.0.address);
        let command =
            format!("curl -sS --cacert ca.crt -u {login} {url} --data-urlencode 'query={query}'");
        self.0.run(&command).1
    }

    /// Whether the subject of the certificate that the node shows is `subject`.
    fn shows(&self, subject: &str) -> bool {
        let command =
            format!("openssl s_client -connect {} </dev/null 2>/dev/null", self.0.address);
        self.0.run(&command).1.contains(&format!("subject=CN = {subject}"))
    }

    /// Its log without a secret in it.
    fn log(&self) -> String {
        let log = fs::read_to_string(self.path("log")).expect("it has said something");
        assert!(!log.contains(SECRET), "{log}");
        log
    }
}

#[test]
#[ignore = "needs openssl"]
fn a_prometheus_sends_with_a_password_and_with_a_token() {
    let site = Site::start();
    let address = free_address();
    let section = |way: &str, login: &str| {
        format!(
            "- url: https://{}/api/v1/write\n  {login}\n  tls_config: {{ca_file: {}}}\n  \
             queue_config: {{max_shards: 1, batch_send_deadline: 100ms}}\n  \
             write_relabel_configs: [{{target_label: way, replacement: {way}}}]\n",
            site.0.address,
            site.path("ca.crt")
        )
    };
    let basic = |name: &str, password: &str| {
        format!("basic_auth: {{username: {name}, password: {SECRET}{password}}}")
    };
    let config = [
        "global: {scrape_interval: 1s, scrape_timeout: 1s}\nremote_write:\n".to_owned(),
        section("password", &basic("sender", "sender")),
        section("token", &format!("authorization: {{credentials: {SECRET}agent}}")),
        section("wrong-password", &basic("sender", "agent")),
        section("wrong-right", &basic("viewer", "viewer")),
        format!(
            "scrape_configs: [{{job_name: a, static_configs: [{{targets: ['{address}']}}]}}]\n"
        ),
    ];
    site.write("prometheus.yml", &config.concat());
    let _prometheus = PeerServer::prometheus(site.0.folder.path(), &address, &[]);
    let mut answer = String::new();
    let stored = await_for("samples of both ways", TIMEOUT, || {
        answer = site.query("count by (way) (up)");
        ["password", "token"]
            .iter()
            .all(|way| answer.contains(&format!(r#""way":"{way}""#)))
            .then_some(())
    });
    assert!(stored.is_some(), "{answer}\n{}", site.log());
    assert!(!answer.contains("wrong"), "{answer}");
    let refused = await_for("refusals", TIMEOUT, || {
        let log = fs::read_to_string(site.path("prometheus.log")).expect("it has said something");
        ["401 Unauthorized", "403 Forbidden"].iter().all(|it| log.contains(it)).then_some(())
    });
    assert!(refused.is_some(), "Prometheus says why its samples are not taken");
    site.log();
}

#[test]
#[ignore = "needs openssl"]
fn tools_log_in_and_the_audit_log_says_who_has_changed_what() {
    let site = Site::start();
    let address = &site.0.address;
    let promtool = |password: &str| {
        format!(
            "SSL_CERT_FILE=ca.crt promtool query instant https://viewer:{SECRET}{password}@{address} 'vector(42)'"
        )
    };
    assert!(site.run(&promtool("viewer")).contains("42"));
    site.run_in_vain(&promtool("sender"));

    let amtool = |login: &str, order: &str| {
        format!(
            "HOME=. amtool --no-version-check --alertmanager.url=https://{address} --http.config.file={} {order}",
            site.path(&format!("{login}.yml"))
        )
    };
    let known = await_for("the alerts to be known", TIMEOUT, || {
        (site.0.run(&amtool("viewer", "silence query")).0 == Some(0)).then_some(())
    });
    assert!(known.is_some(), "{}", site.log());
    let silence = "silence add alertname=foo -c why -a me -d 1h";
    site.run_in_vain(&amtool("viewer", silence));
    let id = site.run(&amtool("operator", silence));

    let varve = |command: &str, login: &str| {
        format!("varve {command} --url=https://{address} --http.config.file={login}.yml")
    };
    assert!(site.run(&varve("cluster status", "operator")).contains("1 node"));
    assert!(
        site.run_in_vain(&varve("cluster status", "viewer"))
            .contains(r#"lacks the permission "cluster""#)
    );
    // Probes have no login, but they have to trust the certificate.
    site.write("nobody.yml", &format!("tls_config: {{ca_file: {}}}\n", site.path("ca.crt")));
    assert!(site.run(&varve("check ready", "nobody")).contains("is ready"));
    assert!(site.run_in_vain(&varve("cluster nodes", "nobody")).contains("--http.config.file"));
    let plain = site.run_in_vain(&format!("varve cluster status --url=http://{address}"));
    assert!(plain.contains("requires TLS: use an https:// URL"), "{plain}");

    let log = site.log();
    for line in [
        r#"who=viewer from=… action="POST /api/v2/silences" result=err-varve-not-allowed"#
            .to_owned(),
        format!(
            r#"who=operator from=… action="POST /api/v2/silences: silence {} of tenant anonymous" result=success"#,
            id.trim()
        ),
    ] {
        let (first, rest) = line.split_once('…').expect("ports differ");
        let is_it = |it: &str| {
            it.contains("target=varve::audit")
                && it.contains(first)
                && it.contains(&format!("{rest} request_id="))
        };
        assert!(log.lines().any(is_it), "{line} is not in\n{log}");
    }
}

#[test]
#[ignore = "needs openssl"]
fn no_request_fails_while_a_certificate_is_replaced() {
    let site = Site::start();
    assert!(site.shows("first"));
    let answers = std::thread::scope(|scope| {
        let renewing = scope.spawn(|| {
            site.renew_certificate("second");
            await_for("the new certificate", TIMEOUT, || site.shows("second").then_some(()))
        });
        let mut answers = Vec::new();
        // Each on a connection of its own.
        while !renewing.is_finished() {
            answers.push(site.query("vector(42)"));
        }
        let renewed = renewing.join().expect("it does not panic");
        assert!(renewed.is_some(), "{}", site.log());
        answers
    });
    let failed: Vec<_> = answers.iter().filter(|answer| !answer.contains(r#""42""#)).collect();
    assert!(failed.is_empty() && !answers.is_empty(), "of {}: {failed:?}", answers.len());
}
