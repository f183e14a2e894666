//! Mail to servers with scripted replies. The expected commands are those of Alertmanager and Go's `net/smtp`.

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::*;

/// Replies that differ from the usual ones, by the prefix of the command. The greeting is the reply to `CONNECT`.
type Script<'a> = &'a [(&'a str, &'a [u8])];

const USUAL: Script<'_> = &[
    ("CONNECT", b"220 ready\r\n"),
    ("AUTH LOGIN", b"334 VXNlcm5hbWU6\r\n"),
    ("bWU=", b"334 UGFzc3dvcmQ6\r\n"),
    ("cHc=", b"235 ok\r\n"),
    ("AUTH", b"235 ok\r\n"),
    ("DATA", b"354 continue\r\n"),
    ("QUIT", b"221 bye\r\n"),
    ("", b"250 ok\r\n"),
];

/// At the end of a reply, closes the connection.
const CLOSE: &[u8] = b"<close>";

const ADDRESSES: &str = "from: a@b, to: c@d";

/// Serves one connection, and records its lines.
async fn serve(listener: TcpListener, script: Script<'_>, lines: &mut Vec<String>) -> Option<()> {
    let mut stream = BufReader::new(listener.accept().await.unwrap().0);
    let (mut line, mut is_message) = ("CONNECT".to_owned(), false);
    loop {
        if !is_message || line == ".\r\n" {
            is_message = line == "DATA\r\n";
            let (_, reply) = script.iter().chain(USUAL).find(|it| line.starts_with(it.0))?;
            stream.write_all(reply.strip_suffix(CLOSE).unwrap_or(reply)).await.ok()?;
            if reply.ends_with(CLOSE) {
                return None;
            }
        }
        line.clear();
        stream.read_line(&mut line).await.ok()?;
        lines.push(line.strip_suffix("\r\n")?.to_owned());
    }
}

/// Makes one attempt, and returns what the server received. For PLAIN, 127.0.0.2 is a remote host.
async fn attempt(settings: &str, script: Script<'_>) -> Result<Vec<String>, String> {
    let listener = TcpListener::bind("127.0.0.2:0").await.unwrap();
    let server = format!("smarthost: '{}', require_tls: false", listener.local_addr().unwrap());
    let settings = format!("email_configs: [{{{server}, html: '', {settings}}}]");
    let (sender, mut lines) = (sender(&settings, ConfigSource::File).unwrap(), Vec::new());
    let served = async {
        serve(listener, script, &mut lines).await;
        std::future::pending().await
    };
    let (target, notification) = (&sender.receivers["team"][0], notification());
    let (kept, deadline) = (BTreeMap::new(), Instant::now() + Duration::from_secs(20));
    let outcome = tokio::select! {
        outcome = sender.attempt(target, &notification, &kept, deadline) => outcome,
        never = served => never,
    };
    outcome.map(|_| lines).map_err(|failure| failure.text)
}

/// The commands between `EHLO` and `MAIL`.
async fn authentication(settings: &str, offer: &str) -> Result<String, String> {
    let reply = format!("250-server\r\n250 {offer}\r\n");
    let settings = format!("{ADDRESSES}, auth_username: me, {settings}");
    let lines = attempt(&settings, &[("EHLO", reply.as_bytes())]).await?.into_iter().skip(1);
    Ok(lines.take_while(|line| !line.starts_with("MAIL")).collect::<Vec<_>>().join("|"))
}

#[tokio::test]
async fn addresses_may_have_comments_groups_and_trailing_commas() {
    let lines = attempt("from: 'Prod (EU) <a@b>', to: 'c@d,, Ops: e@f;,'", &[]).await.unwrap();
    assert_eq!(lines[1..5], ["MAIL FROM:<a@b>", "RCPT TO:<c@d>", "RCPT TO:<e@f>", "DATA"]);
}

#[tokio::test]
async fn address_headers_may_be_free_text() {
    let headers = "headers: {From: '[Prod] Alerts <a@b>', To: on call, Cc: x@y}";
    let lines = attempt(&format!("{ADDRESSES}, {headers}"), &[]).await.unwrap();
    let expected = ["RCPT TO:<c@d>", "DATA", "Cc: x@y", "From: [Prod] Alerts <a@b>", "To: on call"];
    assert_eq!(lines[2..7], expected);
}

#[tokio::test]
async fn a_quoted_name_is_encoded_without_its_quotes() {
    let lines = attempt(r#"from: '"Überwachung, EU" <a@b>', to: c@d"#, &[]).await.unwrap();
    let from = lines.iter().find(|line| line.starts_with("From:")).unwrap();
    assert_eq!(from, "From: =?utf-8?b?w5xiZXJ3YWNodW5nLCBFVQ==?= <a@b>");
}

#[tokio::test]
async fn templates_cannot_inject_commands_or_headers() {
    let texts = r#"text: ".\nRSET\r.\r", headers: {Subject: "a\r\nBcc: x@y"}"#;
    let lines = attempt(&format!("{ADDRESSES}, {texts}"), &[]).await.unwrap();
    for line in ["Subject: a Bcc: x@y", "..", "RSET=0D.=0D"] {
        assert!(lines.iter().any(|it| it == line), "{line} is not in {lines:#?}");
    }
    for (settings, error) in [
        (r#"from: a@b, to: "<c@d>\r\nRCPT TO:<x@y>""#, "parse 'to' addresses"),
        (r#"from: a@b, to: c@d, hello: "a\r\nRSET""#, "hello must not contain a line break"),
    ] {
        assert!(attempt(settings, &[]).await.unwrap_err().starts_with(error), "{settings}");
    }
}

#[tokio::test]
async fn the_first_offered_mechanism_with_credentials_is_used() {
    for offer in ["AUTH LOGIN PLAIN", "AUTH NTLM CRAM-MD5 LOGIN"] {
        let commands = authentication("auth_password: pw", offer).await;
        assert_eq!(commands.as_deref(), Ok("AUTH LOGIN|bWU=|cHc="), "{offer}");
    }
    let error = authentication("auth_password: pw", "AUTH PLAIN LOGIN").await.unwrap_err();
    assert!(error.starts_with("PLAIN auth: unencrypted connection"), "{error}");
}

#[tokio::test]
async fn a_password_is_needed_only_if_the_server_can_use_it() {
    for (settings, offer) in
        [("", "HELP"), ("auth_password_file: /missing", "HELP"), ("auth_password: pw", "AUTH NTLM")]
    {
        assert_eq!(authentication(settings, offer).await.as_deref(), Ok(""), "{settings}");
    }
    let error = authentication("", "AUTH LOGIN").await.unwrap_err();
    assert!(error.starts_with("missing password for LOGIN auth mechanism"), "{error}");
}

#[tokio::test]
async fn cram_md5_gives_the_response_of_rfc_2195() {
    let script: Script<'_> = &[
        ("EHLO", b"250-server\r\n250 AUTH LOGIN CRAM-MD5\r\n"),
        ("AUTH", b"334 PDE4OTYuNjk3MTcwOTUyQHBvc3RvZmZpY2UucmVzdG9uLm1jaS5uZXQ+\r\n"),
        ("dGlt", b"235 ok\r\n"),
    ];
    let settings = format!("{ADDRESSES}, auth_username: tim, auth_secret: tanstaaftanstaaf");
    let lines = attempt(&settings, script).await.unwrap();
    assert_eq!(lines[1..3], ["AUTH CRAM-MD5", "dGltIGI5MTNhNjAyYzdlZGE3YTQ5NWI0ZTZlNzMzNGQzODkw"]);
}

#[tokio::test]
async fn a_server_that_rejects_ehlo_gets_helo() {
    for reply in [&b"502 unknown\r\n"[..], b"500-a\r\n500 b\r\n", b"what?\r\n"] {
        let lines = attempt(ADDRESSES, &[("EHLO", reply)]).await.unwrap();
        assert_eq!(lines[..3], ["EHLO localhost", "HELO localhost", "MAIL FROM:<a@b>"]);
    }
}

#[tokio::test]
async fn loose_replies_are_accepted() {
    let script: Script<'_> = &[
        ("CONNECT", b"220-Gr\xfc\xdfe\nno code\n\n554 another code\n220 \n"),
        ("EHLO", b"250-\r\n250-\r\n250-8BITMIME\r\n250 SMTPUTF8\r\n"),
        ("MAIL", b"250\r\n"),
        ("RCPT", b"251 forwarded\n"),
    ];
    let lines = attempt("from: a@b, to: é@d", script).await.unwrap();
    assert_eq!(lines[1..3], ["MAIL FROM:<a@b> BODY=8BITMIME SMTPUTF8", "RCPT TO:<é@d>"]);
}

#[tokio::test]
async fn a_reply_has_a_size_limit() {
    let greeting = b"220-more\r\n".repeat(10_000);
    let error = attempt(ADDRESSES, &[("CONNECT", &greeting)]).await.unwrap_err();
    assert!(error.contains("exceeds 65536 bytes"), "{error}");
}

#[tokio::test]
async fn only_the_code_after_the_message_decides_about_delivery() {
    for (command, reply, is_delivered) in [
        (".", &b"250-queued\r\n<close>"[..], true),
        (".", b"250 \xff", true),
        ("QUIT", b"", true),
        ("QUIT", b"500 no\r\n", true),
        ("QUIT", CLOSE, true),
        (".", b"451 later\r\n", false),
        (".", b"25<close>", false),
        (".", CLOSE, false),
    ] {
        let outcome = attempt(ADDRESSES, &[(command, reply)]).await;
        assert_eq!(outcome.is_ok(), is_delivered, "{}: {outcome:?}", reply.escape_ascii());
    }
}
