//! One gRPC call. tonic splits the response into messages and checks its status; the endpoint's HTTP client carries it.
//!
//! A message is charged to the query while it arrives, and what decoding it takes is charged before it is decoded.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::{Buf, Bytes};
use futures::StreamExt;
use http::header::{CONTENT_TYPE, TE};
use http::{HeaderValue, Method};
use http_body_util::BodyExt;
use promql::account::Account;
use prost::Message;
use tonic::codec::{DecodeBuf, Decoder};
use tonic::{Code, Status, Streaming};

use super::layout::ResponseMessage;
use crate::charge::Charge;
use crate::error::excerpt;
use crate::{Endpoint, SourceError};

const GRPC: &str = "application/grpc";

/// A store gateway sends a series in one message. This is enough for years of it.
const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// Replaces a store's own error, which a Thanos Query wraps in a description of any length.
pub(super) const NO_EXTREMES: &str = "the store has no minimum and maximum of a downsampled series";

/// Before each message: a compression flag and the length.
const PREFIX_BYTES: usize = 5;

/// The most memory that a decoded string or nested message takes, without its content.
const FIELD_BYTES: usize = size_of::<proto::thanos::TimedChunk>();

/// A call whose response is being read. Dropping it cancels the call.
pub(super) struct Call<'a> {
    endpoint: &'a Endpoint,
    account: &'a Account,
    /// `None` for a response without a body.
    messages: Option<Streaming<Bytes>>,
    received_bytes: Arc<AtomicUsize>,
    consumed_bytes: usize,
    charge: Charge,
}

/// Leaves messages encoded.
struct Undecoded;

impl<'a> Call<'a> {
    /// Sends `message` to `method`, and waits for the response's headers.
    pub(super) async fn start(
        endpoint: &'a Endpoint,
        method: &str,
        message: &impl Message,
        account: &'a Account,
    ) -> Result<Self, SourceError> {
        Self::start_if_implemented(endpoint, method, message, account).await?.ok_or_else(|| {
            SourceError::invalid(format!(
                "the server has no {method}; check that it is a Thanos component"
            ))
        })
    }

    /// The same, but `None` if the server does not have the method.
    pub(super) async fn start_if_implemented(
        endpoint: &'a Endpoint,
        method: &str,
        message: &impl Message,
        account: &'a Account,
    ) -> Result<Option<Self>, SourceError> {
        let length =
            u32::try_from(message.encoded_len()).expect("selectors are smaller than 4 GiB");
        let body = [&[0][..], &length.to_be_bytes(), &message.encode_to_vec()].concat();
        let mut request = match method.ends_with("/Info") {
            true => endpoint.preliminary_request(Method::POST, method, body.into()),
            false => endpoint.request(Method::POST, method, body.into()),
        };
        request.headers.insert(CONTENT_TYPE, HeaderValue::from_static(GRPC));
        request.headers.insert(TE, HeaderValue::from_static("trailers"));
        let (head, body) = endpoint.http().send_grpc(request).await?.into_parts();
        let content_type = head.headers.get(CONTENT_TYPE);
        let is_grpc = content_type.is_some_and(|it| it.as_bytes().starts_with(GRPC.as_bytes()));
        let received_bytes = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&received_bytes);
        let body = body.map_frame(move |frame| {
            counter.fetch_add(frame.data_ref().map_or(0, Bytes::len), Ordering::Relaxed);
            frame
        });
        let messages = match Status::from_header_map(&head.headers) {
            Some(status) if status.code() == Code::Ok => None,
            Some(status) if status.code() == Code::Unimplemented => return Ok(None),
            Some(status) => return Err(error(&status)),
            None if is_grpc && head.status.is_success() => Some(Streaming::new_response(
                Undecoded,
                body,
                head.status,
                None,
                Some(MESSAGE_BYTES_MAX),
            )),
            None => {
                let message = "not a gRPC response; check the port and the credentials".to_owned();
                return Err(SourceError::Status { status: head.status.as_u16(), message });
            }
        };
        let charge = Charge::new(account);
        Ok(Some(Self { endpoint, account, messages, received_bytes, consumed_bytes: 0, charge }))
    }

    /// The next message. `None` only after the server has reported success.
    pub(super) async fn next<M: ResponseMessage>(&mut self) -> Result<Option<M>, SourceError> {
        let Some(messages) = &mut self.messages else { return Ok(None) };
        tokio::task::coop::consume_budget().await;
        self.account.check()?;
        let mut buffered = 0;
        let next = poll_fn(|cx| {
            let next = messages.poll_next_unpin(cx);
            buffered = self.received_bytes.load(Ordering::Relaxed) - self.consumed_bytes;
            self.charge.grow_to(buffered)?;
            next.map(|next| next.transpose().map_err(|status| error(&status)))
        });
        let Some(message) = next.await? else { return Ok(None) };
        self.consumed_bytes += PREFIX_BYTES + message.len();
        self.charge
            .grow_to(buffered + message.len() + FIELD_BYTES * M::LAYOUT.fields(&message)?)?;
        M::decode(message).map(Some).map_err(SourceError::invalid)
    }

    /// The response of a unary call. It stays charged until the call is dropped.
    pub(super) async fn single<M: ResponseMessage>(&mut self) -> Result<M, SourceError> {
        match (self.next().await?, self.next::<()>().await?) {
            (Some(message), None) => Ok(message),
            _ => Err(SourceError::invalid("the response does not have exactly one message")),
        }
    }

    pub(super) fn into_received_bytes(self) -> u64 {
        self.consumed_bytes as u64
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        self.endpoint.count_received(self.received_bytes.load(Ordering::Relaxed) as u64);
    }
}

impl Decoder for Undecoded {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(message.copy_to_bytes(message.remaining())))
    }
}

fn error(status: &Status) -> SourceError {
    // Thanos has no status code of its own for this error.
    if status.message().contains("aggregate min does not exist") {
        return SourceError::Rejected(NO_EXTREMES.to_owned());
    }
    let error = SourceError::Grpc { code: status.code(), message: excerpt(status.message()) };
    match status.code() {
        Code::InvalidArgument | Code::ResourceExhausted | Code::OutOfRange => {
            SourceError::Rejected(error.to_string())
        }
        _ => error,
    }
}
