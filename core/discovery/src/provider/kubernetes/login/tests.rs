//! Logins by files for `kubectl`, as tools write them.

use expect_test::{Expect, expect};

use super::*;

const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----\n";

/// A file with this user, and one whom nobody asks for.
fn config(user: &str) -> String {
    let data = BASE64_STANDARD.encode(CERTIFICATE);
    format!(
        "
apiVersion: v1
kind: Config
preferences: {{}}
current-context: prod
contexts:
- name: test
  context: {{cluster: test, user: nobody}}
- name: prod
  context: {{cluster: eu, namespace: shop, user: me}}
clusters:
- name: eu
  cluster: {{server: 'https://10.0.0.1:6443', certificate-authority-data: {data}}}
users:
- name: nobody
  user: {{exec: {{command: none}}}}
- name: me
  user: {user}
"
    )
}

fn login(text: &str) -> Result<Login, String> {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("config");
    std::fs::write(&file, text).unwrap();
    let login = Login::of_file(&file);
    login.map_err(|reason| reason.replace(folder.path().to_str().unwrap(), "FOLDER"))
}

#[test]
fn a_file_gives_the_server_and_the_login_of_its_context() {
    let tls = json!({ "ca": CERTIFICATE, "insecure_skip_verify": false });
    for (user, expected) in [
        ("{token: abc}", json!({ "authorization": { "credentials": "abc" }, "tls_config": tls })),
        (
            "{username: me, password: secret}",
            json!({ "basic_auth": { "username": "me", "password": "secret" }, "tls_config": tls }),
        ),
        (
            "{tokenFile: /token, token: old}",
            json!({ "authorization": { "credentials_file": "/token" }, "tls_config": tls }),
        ),
        (
            "{client-certificate: /me.crt, client-key: /me.key}",
            json!({
                "tls_config": {
                    "ca": CERTIFICATE, "insecure_skip_verify": false, "cert_file": "/me.crt", "key_file": "/me.key",
                },
            }),
        ),
    ] {
        let mut section = expected;
        section["role"] = json!("pod");
        section["api_server"] = json!("https://10.0.0.1:6443/");
        let section = Http::<Kubernetes>::deserialize(&section).unwrap();
        let expected = Login::new(&section, &HashMap::new()).unwrap();
        // Secrets are shown to nobody, but compared.
        assert!(login(&config(user)).unwrap() == expected, "{user}");
    }
}

#[test]
fn a_file_that_cannot_be_followed_says_why() {
    let check = |text: &str, expected: Expect| expected.assert_eq(&login(text).unwrap_err());
    check(
        &config("{exec: {command: aws}}"),
        expect![[
            r#"user "me" authenticates with a credential plugin ('exec'), which is not supported: give it a token or a client certificate, such as the token of a service account ('kubectl create token')"#
        ]],
    );
    check(
        &config("{client-certificate-data: '?', client-key-data: '?'}"),
        expect!["a certificate or key is not base64-encoded PEM"],
    );
    check(
        &config("{}").replace("current-context: prod", ""),
        expect!["no context is selected: see 'kubectl config use-context'"],
    );
    check(&config("{}").replace("name: eu", "name: us"), expect![[r#"cluster "eu" not found"#]]);
}

#[test]
fn a_pod_uses_its_account() {
    let variables = [("KUBERNETES_SERVICE_HOST", "fd00::1"), ("KUBERNETES_SERVICE_PORT", "443")];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let section = Http::<Kubernetes>::deserialize(json!({ "role": "pod" })).unwrap();
    let login = Login::new(&section, &HashMap::from(variables)).unwrap();
    assert_eq!(login.server, "https://[fd00::1]:443");
    let files = serde_json::to_value(&login.client).unwrap();
    assert_eq!(
        files["tls_config"]["ca_file"],
        "/var/run/secrets/kubernetes.io/serviceaccount/ca.crt"
    );
    assert_eq!(
        files["authorization"]["credentials_file"],
        "/var/run/secrets/kubernetes.io/serviceaccount/token"
    );
}
