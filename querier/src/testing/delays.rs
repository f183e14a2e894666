//! Fragments whose messages arrive late, in a reproducible way.

use std::hash::{DefaultHasher, Hash, Hasher};

use cluster::client::FragmentStream;
use futures::StreamExt;
use promql::fragment::Fragment;

/// Aggregations above joins. They round differently if the rows come in another order.
pub(crate) const JOINS: [&str; 4] = [
    "stddev(http_total / 7 * on (instance) group_left () up)",
    "stddev(up / 3 * on (instance) group_right () http_total) / sum(up - up offset 30s)",
    "stddev(http_total / 7 unless on (instance) up{instance=\"a\"})",
    "stddev(up / 3 or http_total / 7)",
];

/// Lets the task yield up to seven times before each message of `fragment`; never if `seed` is 0.
pub(super) fn delayed(messages: FragmentStream, seed: u64, fragment: &Fragment) -> FragmentStream {
    if seed == 0 {
        return messages;
    }
    let mut hasher = DefaultHasher::new();
    fragment.to_string().hash(&mut hasher);
    let messages = messages.then(move |message| {
        seed.hash(&mut hasher);
        let turns = hasher.finish() % 8;
        async move {
            for _ in 0..turns {
                tokio::task::yield_now().await;
            }
            message
        }
    });
    messages.boxed()
}
