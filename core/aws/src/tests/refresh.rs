//! Caching, refreshes and their failures.

use futures::FutureExt;
use futures::future::join_all;
use tokio::task::yield_now;

use super::*;

const DENIED: Fault = Fault::Respond(
    403,
    "<ErrorResponse><Error><Code>AccessDenied</Code><Message>bad JWT</Message></Error></ErrorResponse>",
);

/// A chain whose credentials expire in `left_ms`.
async fn expiring_in(left_ms: i64) -> (Arc<FakeAws>, CredentialChain) {
    let aws = FakeAws::new("");
    let chain = aws.chain(settings(), WEB);
    assert_eq!(identity(&chain).await, "JWT>web");
    aws.take_requests();
    aws.clock.advance(LIFETIME_MS - left_ms);
    (aws, chain)
}

#[tokio::test]
async fn callers_share_one_request_even_if_the_first_gives_up() {
    let (aws, chain) = expiring_in(0).await;
    assert_eq!(identity(&chain).now_or_never(), None);
    assert_eq!(join_all((0..20).map(|_| identity(&chain))).await, ["JWT>web"; 20]);
    assert_eq!(aws.take_requests().len(), 1);
}

#[tokio::test]
async fn credentials_are_refreshed_before_they_expire_with_the_current_token() {
    for (left_ms, expected) in [
        (301_000, ["JWT>web", "JWT>web"]),
        (299_000, ["JWT>web", "NEW>web"]),
        (29_000, ["NEW>web", "NEW>web"]),
    ] {
        let (aws, chain) = expiring_in(left_ms).await;
        aws.write("token", "NEW");
        let first = identity(&chain).await;
        yield_now().await;
        assert_eq!([first, identity(&chain).await], expected, "{left_ms}");
    }
}

#[tokio::test]
async fn valid_credentials_outlast_a_failed_refresh() {
    for (left_ms, fault) in [(60_000, Fault::Hang), (60_000, DENIED), (5_000, DENIED)] {
        let (aws, chain) = expiring_in(left_ms).await;
        aws.fail(&[fault]);
        assert_eq!(identity(&chain).await, "JWT>web");
        for _ in 0..3 {
            yield_now().await;
            assert_eq!(identity(&chain).now_or_never().unwrap(), "JWT>web");
        }
        assert_eq!(aws.take_requests().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn after_the_expiry_a_failure_is_reported_and_retried() {
    let (aws, chain) = expiring_in(0).await;
    aws.fail(&[DENIED, Fault::Respond(503, ""), Fault::Respond(400, "<Code>Throttling</Code>")]);
    for _ in 0..2 {
        assert_eq!(
            identity(&chain).await,
            "cannot assume the role web: AccessDenied: bad <secret>"
        );
    }
    aws.clock.advance(1_000);
    assert_eq!(identity(&chain).await, "JWT>web");
    assert_eq!(aws.take_requests().len(), 4);
}

#[tokio::test]
async fn credentials_that_arrive_expired_are_used_until_they_are_rejected() {
    let aws = FakeAws::new("");
    let old =
        r#"{"AccessKeyId":"OLD","SecretAccessKey":"s","Expiration":"2001-01-01T00:00:00.5+01:00"}"#;
    aws.fail(&[Fault::Respond(200, old)]);
    let chain = aws.chain(settings(), POD);
    assert_eq!([identity(&chain).await, identity(&chain).await], ["OLD"; 2]);
    chain.invalidate();
    assert_eq!(identity(&chain).await, "pod:");
}

#[tokio::test]
async fn rotated_keys_are_used_and_a_partly_written_file_is_not() {
    let aws = FakeAws::new("");
    let chain = aws.chain(settings(), "");
    for (profile, expected) in
        [(&*keys("A"), "A"), ("", "A"), ("aws_access_key_id=B", "A"), (&keys("B"), "B")]
    {
        aws.write(".aws/credentials", format!("[default]\n{profile}"));
        aws.clock.advance(1_000);
        assert_eq!(identity(&chain).await, expected);
    }
}

#[tokio::test]
async fn an_error_of_sts_is_found_in_any_envelope() {
    let (aws, chain) = expiring_in(0).await;
    let body = "<R><Errors><Error><Code>C</Code><Message>a &amp; b</Message></Error></Errors></R>";
    aws.fail(&[Fault::Respond(403, body)]);
    assert_eq!(identity(&chain).await, "cannot assume the role web: C: a & b");
}
