//! A checkpoint whose connection breaks goes on where it was.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// Rows that the leader has in the column `chunks`, and how large each is.
const ROWS: u32 = 96;
const ROW_BYTES: usize = 64 << 10;
/// What a connection brings before it breaks: most of them.
const BROKEN_AFTER: usize = 4 << 20;

/// A way to a node on which one connection breaks.
#[derive(Debug, Default)]
struct BadWire {
    /// What has come for the node, over all connections.
    passed: AtomicUsize,
    breaks: AtomicUsize,
}

impl BadWire {
    /// Takes connections, and passes on what comes to `target`.
    async fn listen(self: &Arc<Self>, target: SocketAddr, context: &Context) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (wire, tasks) = (Arc::clone(self), context.tasks.clone());
        let listening = async move {
            while let Ok((from, _)) = listener.accept().await {
                let Ok(to) = TcpStream::connect(target).await else { continue };
                let (wire, stopping) = (Arc::clone(&wire), tasks.stopping());
                tasks.spawn("bad-wire", async move {
                    let passing = std::pin::pin!(wire.pass(from, to));
                    futures::future::select(passing, std::pin::pin!(stopping)).await;
                });
            }
        };
        let stopping = context.tasks.stopping();
        context.tasks.spawn("bad-wires", async move {
            futures::future::select(std::pin::pin!(listening), std::pin::pin!(stopping)).await;
        });
        address
    }

    async fn pass(&self, from: TcpStream, to: TcpStream) {
        let ((mut from, mut back), (mut answers, mut to)) = (from.into_split(), to.into_split());
        let there = async {
            let (mut buffer, mut brought) = (vec![0; 64 << 10], 0);
            while let Ok(count @ 1..) = from.read(&mut buffer).await {
                brought += count;
                self.passed.fetch_add(count, Ordering::SeqCst);
                let breaks = || self.breaks.fetch_add(1, Ordering::SeqCst) == 0;
                if brought >= BROKEN_AFTER && breaks() {
                    return;
                }
                if to.write_all(&buffer[..count]).await.is_err() {
                    return;
                }
            }
        };
        // Both directions end with the first one.
        let answers = tokio::io::copy(&mut answers, &mut back);
        futures::future::select(std::pin::pin!(there), std::pin::pin!(answers)).await;
    }
}

fn row_key(state_id: u64, row: u32) -> Vec<u8> {
    [&state_id.to_be_bytes()[..], &row.to_be_bytes()].concat()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_checkpoint_whose_connection_breaks_goes_on_where_it_was() {
    let mut trio = Trio::form().await;
    let away = trio.outdate().await;
    let leader = trio.leader().await;
    let (mut batch, state_id) = (leader.disk.state.batch(), leader.state_id());
    for row in 0..ROWS {
        batch.put(Column::Chunks, &row_key(state_id, row), &vec![0; ROW_BYTES]);
    }
    leader.disk.state.write(batch).unwrap();
    let (wire, follower) =
        (Arc::new(BadWire::default()), Node::start_on(away, 3, "127.0.0.1:0").await);
    let detour = wire.listen(follower.address().parse().unwrap(), &leader.context).await;
    for node in &trio.nodes {
        follower.meet(node);
        node.surroundings.addresses.lock().insert(3, detour.clone());
    }
    trio.nodes.push(follower);
    trio.all_have("abcd").await;
    let follower = &trio.nodes[2];
    let state_id = follower.state_id();
    for row in 0..ROWS {
        let value = follower.disk.state.get(Column::Chunks, &row_key(state_id, row)).unwrap();
        assert_eq!(value.map(|value| value.len()), Some(ROW_BYTES), "row {row}");
    }
    assert!(wire.breaks.load(Ordering::SeqCst) > 0, "no connection broke");
    let (passed, whole) = (wire.passed.load(Ordering::SeqCst), ROWS as usize * ROW_BYTES);
    assert!(passed < whole + BROKEN_AFTER / 2, "{passed} bytes for {whole}: it began anew");
    trio.stop().await;
}
