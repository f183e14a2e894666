//! Values that only this file has, and what becomes of paths in it.

use super::*;

#[test]
fn times_are_read_as_go_reads_them() {
    let read = |text: &str| text.parse().ok().map(|GoDuration(time)| time);
    for (text, expected_ms) in [
        ("0", Some(0)),
        ("1000000", Some(1)),
        ("1s", Some(1_000)),
        ("1.5s", Some(1_500)),
        ("1m30s", Some(90_000)),
        ("2h", Some(7_200_000)),
        ("250ms", Some(250)),
        ("1000us", Some(1)),
        ("1000µs", Some(1)),
        ("", None),
        ("s", None),
        ("1.s.", None),
        ("1d", None),
        ("-1s", None),
        ("1.5", None),
    ] {
        assert_eq!(read(text), expected_ms.map(Duration::from_millis), "{text}");
    }
}

#[test]
fn paths_begin_where_the_file_is() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("web.yml");
    let text = "tls_server_config: {cert_file: a/b.pem, key_file: /c.key}";
    std::fs::write(&path, text).unwrap();
    let config = WebConfig::read(&path).unwrap();
    let tls = config.tls().unwrap();
    let expected = folder.path().join("a/b.pem").display().to_string();
    assert_eq!(tls.files().map(Option::as_deref), [Some(&*expected), Some("/c.key"), None]);
}

#[test]
fn settings_that_only_say_how_do_not_ask_for_tls() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("web.yml");
    for text in [
        "",
        "{}",
        "# A comment.",
        "tls_server_config:\nbasic_auth_users:\nhttp_server_config:\nrate_limit:",
        "tls_server_config: {min_version: TLS12, prefer_server_cipher_suites: true}",
    ] {
        std::fs::write(&path, text).unwrap();
        assert!(WebConfig::read(&path).unwrap().tls().is_none(), "{text}");
    }
}
