//! How the responses of a store become errors that name a remedy.

use super::*;

fn of(said: &str) -> Error {
    Error::of("s3://a", &object_store::Error::Generic { store: "S3", source: said.into() })
}

#[test]
fn a_refusal_says_what_to_do() {
    for (said, text) in [
        (
            "404 <Error><Code>NoSuchBucket</Code><Message>x</Message></Error>",
            "the archive s3://a responded with NoSuchBucket: there is no such bucket: create it, or correct \
             --archive.url (store response: x)",
        ),
        (
            "403 <Error><Code>RequestTimeTooSkewed</Code></Error>",
            "the archive s3://a responded with RequestTimeTooSkewed: this machine's clock is wrong: set it, and \
             keep it synchronized with NTP",
        ),
        (
            "connection refused",
            "the archive s3://a is temporarily unavailable and will be retried: Generic S3 error: connection \
             refused; check the endpoint's port, and that the store is running",
        ),
        (
            "503\n  <Code>SlowDown</Code>",
            "the archive s3://a is temporarily unavailable and will be retried: Generic S3 error: 503 \
             <Code>SlowDown</Code>",
        ),
    ] {
        let error = of(said);
        assert_eq!(error.to_string(), text);
        assert_eq!(error.is_retryable(), text.contains("will be retried"));
    }
}

#[test]
fn the_message_is_kept_and_selects_the_remedy() {
    for (code, message, expected) in [
        (
            "AccessDenied",
            "no kms:GenerateDataKey on &quot;k&quot;",
            "on the bucket's KMS key (store response: no kms:GenerateDataKey on \"k\")",
        ),
        (
            "InvalidRequest",
            "Content-MD5 is required",
            "add checksum=true to --archive.url (store response: Content-MD5 is required)",
        ),
        ("AuthorizationFailure", "No.\nRequestId:1", "delete objects (store response: No.)"),
        ("AccessDenied", "arn:aws:sts::1", "delete objects (store response: arn:aws:sts::1)"),
        ("SlowDown", "Reduce your rate.", "… SlowDown: Reduce your rate."),
    ] {
        let request = "x".repeat(1_000);
        let said = format!("{request} <Code>{code}</Code><Message>{message}</Message>");
        let text = of(&said).to_string();
        assert!(text.ends_with(expected), "{text}");
    }
}

#[test]
fn a_rejected_role_is_not_blamed_on_the_bucket() {
    let [role, code, message] = ["r", "AccessDenied", "explicit deny"].map(str::to_owned);
    let source = ChainError::Rejected { role, code, message }.into();
    let error = Error::of("s3://a", &object_store::Error::Generic { store: "credentials", source });
    let expected = format!(
        "no credentials for the archive s3://a: STS rejected the request for the role r: explicit deny \
         (AccessDenied); {ROLE_REMEDY}"
    );
    assert_eq!(error.to_string(), expected);
    assert!(!error.is_retryable());
}

#[test]
fn a_long_answer_is_cut_between_characters() {
    let Error::Away { said, .. } = of(&"é".repeat(1_000)) else { panic!("it may pass") };
    assert_eq!(said.chars().count(), SAID_CHARS_MAX + 1);
}

#[test]
fn a_response_that_is_not_a_listing_points_to_the_endpoint() {
    const LIST: &str = "Error performing list request: Server returned non-2xx status code:";
    const NO_KEY: &str = "404 Not Found: <Code>NoSuchKey</Code><Message>No such key.</Message>";
    for (response, is_endpoint) in [
        ("Got invalid list response: unexpected `Event::Eof`".to_owned(), true),
        (format!("{LIST} {NO_KEY}"), true),
        (format!("{LIST} 404 Not Found: "), true),
        (format!("{LIST} 404 Not Found: <Code>NoSuchBucket</Code>"), false),
        (format!("{LIST} 503 Service Unavailable: "), false),
        (format!("Error performing GET: {NO_KEY}"), false),
    ] {
        let text = of(&response).to_string();
        assert_eq!(text.ends_with("without the bucket in its path"), is_endpoint, "{text}");
    }
}
