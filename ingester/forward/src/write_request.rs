//! One request of remote write, for who sends it on another way than a `RemoteStorage`.

use model::Labels;
use model::forwarded::ForwardedSample;

use crate::message::encode_v1;

/// The compressed body of a request of remote write 1.0. The samples of a series have to come in the order of their time.
///
/// # Errors
/// When there are too many samples for a request, some 4 GiB.
pub fn write_request(samples: &[ForwardedSample<Labels>]) -> Result<Vec<u8>, String> {
    let message = encode_v1(samples.iter());
    let compressed = snap::raw::Encoder::new().compress_vec(&message);
    compressed
        .map_err(|error| format!("cannot encode {} samples as a request: {error}", samples.len()))
}
