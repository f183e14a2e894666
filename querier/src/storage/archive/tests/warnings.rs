//! Each way to read says when samples may be missing.

use ::archive::incomplete::IncompleteReason;
use chassis::status::WARNING;
use proto::remote_read::read_request::ResponseType;

use super::*;

async fn streamed(request: Request) -> Request {
    let (parts, body) = request.into_parts();
    let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
    let body = snap::raw::Decoder::new().decompress_vec(&body).unwrap();
    let accepted_response_types = vec![ResponseType::StreamedXorChunks.into()];
    let request = ReadRequest { accepted_response_types, ..ReadRequest::decode(&*body).unwrap() };
    let body = snap::raw::Encoder::new().compress_vec(&request.encode_to_vec()).unwrap();
    Request::from_parts(parts, Body::from(body))
}

/// For each way to read: its status, and whether its headers or its body have `warning`.
async fn outcomes(sides: &Sides, warning: &str) -> Vec<(u16, bool)> {
    let sql = |query: &str| get("/api/v1/sql", &[("query", query.to_owned())]);
    let mut outcomes = Vec::new();
    for request in [
        range("up", 0, 2, STEP),
        get("/api/v1/labels", &[]),
        sql("SELECT count(*) FROM up"),
        sql("SELECT * FROM promql('up')"),
        get("/federate", &[("match[]", "up".to_owned())]),
        remote_read("up", 0, 60),
        streamed(remote_read("up", 0, 60)).await,
        streamed(remote_read("no_series", 0, 60)).await,
    ] {
        let response = sides.divided.router().oneshot(request).await.unwrap();
        let status = response.status().as_u16();
        let is_in_header = response.headers().get_all(WARNING).iter().any(|it| it == warning);
        let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        outcomes.push((status, is_in_header || String::from_utf8_lossy(&body).contains(warning)));
    }
    outcomes
}

#[tokio::test]
async fn reads_warn_on_a_copy_and_after_a_recovery_and_some_fail_while_this_node_recovers() {
    let history = History::new(5);
    let mut sides = Sides::new(&history, &history, 2, features(false));
    Box::pin(sides.hand_over(&history, false)).await;
    let of_copy = IncompleteReason::OutdatedCopy.warning();
    assert_eq!(outcomes(&sides, of_copy).await, [(200, false); 8]);
    sides.opened.set_incomplete(Some(IncompleteReason::OutdatedCopy), TimestampMs::MAX);
    assert_eq!(outcomes(&sides, of_copy).await, [(200, true); 8]);
    sides.opened.set_incomplete(None, TimestampMs::MAX);

    let of_recovery = IncompleteReason::Restoring.warning();
    sides.opened.conditions.update(|conditions| conditions.has_recovered_partition = true);
    assert_eq!(outcomes(&sides, of_recovery).await, [(200, true); 8]);
    sides.opened.conditions.update(|conditions| conditions.is_recovering = true);
    assert_eq!(outcomes(&sides, of_recovery).await, [[(200, true); 4], [(503, true); 4]].concat());

    // These reads begin after the start of the process, or after the node has noticed that it is a copy.
    let started_ms = TimestampMs::MIN + 1;
    sides.opened.set_incomplete(None, started_ms);
    assert_eq!(outcomes(&sides, of_recovery).await[4..], [(200, true); 4]);
    sides.opened.set_incomplete(Some(IncompleteReason::OutdatedCopy), started_ms);
    assert_eq!(outcomes(&sides, of_copy).await, [(200, true); 8]);
}
