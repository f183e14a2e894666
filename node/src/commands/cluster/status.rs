//! Shows a cluster: once, or anew every second.

use std::time::Duration;

use anyhow::bail;
use clap::Args;
use cluster::overview::Overview;
use tokio::time::Instant;

use super::{overview, pause, problems, redraw, show};
use crate::commands::output::{Output, print};
use crate::commands::server::Server;

/// How to show something.
#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// Output format: text for people, json for scripts.
    #[arg(short, long, value_enum, default_value_t = Output::Text, value_name = "FORMAT")]
    output: Output,
    /// Refresh the output every second, until interrupted.
    #[arg(long)]
    watch: bool,
    #[command(flatten)]
    server: Server,
}

/// What is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StatusSection {
    Whole,
    Nodes,
    Partitions,
}

impl StatusArgs {
    /// Shows a part of the cluster.
    pub(super) fn show(&self, part: StatusSection) -> anyhow::Result<()> {
        loop {
            self.draw(part, &overview(&self.server)?)?;
            if !self.watch {
                return Ok(());
            }
            pause();
        }
    }

    /// Shows the cluster once nothing is amiss in it; to whoever watches, also before. A node that does not answer may
    /// have been restarted a moment ago.
    ///
    /// # Errors
    /// When something is still amiss after `timeout`.
    pub(super) fn await_healthy(&self, timeout: Duration) -> anyhow::Result<()> {
        let started = Instant::now();
        loop {
            let first = match overview(&self.server) {
                Ok(now) => {
                    let first = problems::own_removal(&now)
                        .or_else(|| show::amiss(&now).into_iter().next());
                    if self.watch || first.is_none() {
                        self.draw(StatusSection::Whole, &now)?;
                    }
                    first
                }
                Err(error) => Some(format!("{error:#}")),
            };
            match first {
                None => return Ok(()),
                Some(first) if started.elapsed() >= timeout => {
                    bail!("after {timeout:?}, {first}")
                }
                Some(_) => {}
            }
            pause();
        }
    }

    fn draw(&self, part: StatusSection, now: &Overview) -> anyhow::Result<()> {
        let picture = part.of(now, self.output)?;
        if self.watch { redraw(&picture) } else { print(&picture) }
    }
}

impl StatusSection {
    fn of(self, now: &Overview, output: Output) -> serde_json::Result<String> {
        match (output, self) {
            (Output::Text, Self::Whole) => Ok(show::status(now)),
            (Output::Text, Self::Nodes) => Ok(show::nodes(&now.nodes)),
            (Output::Text, Self::Partitions) => Ok(show::partitions(&now.partitions)),
            (Output::Json, Self::Whole) => serde_json::to_string(now),
            (Output::Json, Self::Nodes) => serde_json::to_string(&now.nodes),
            (Output::Json, Self::Partitions) => serde_json::to_string(&now.partitions),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;

    const WELL: &str =
        r#"{"cluster":"c","node":1,"level":2,"replication_factor":1,"nodes":[],"partitions":[]}"#;

    #[test]
    fn a_node_that_is_starting_is_waited_for() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = Server::at(&format!("http://{}", listener.local_addr().unwrap()));
        let args = StatusArgs { output: Output::Text, watch: false, server };
        let well = format!("{{\"data\":{WELL}}}");
        let answers = [("503 Service Unavailable", "opening the storage"), ("200 OK", &*well)];
        std::thread::scope(|scope| {
            scope.spawn(|| {
                // The client does not retry a node that has never responded.
                drop(listener.accept().unwrap());
                for (status, text) in answers {
                    let (mut stream, _) = listener.accept().unwrap();
                    assert!(stream.read(&mut [0; 4096]).unwrap() > 0);
                    let length = text.len();
                    let head = format!(
                        "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {length}"
                    );
                    stream.write_all(format!("{head}\r\n\r\n{text}").as_bytes()).unwrap();
                }
            });
            args.await_healthy(Duration::from_secs(60)).unwrap();
        });
    }

    #[test]
    fn programs_get_what_they_ask_for_and_nothing_around_it() {
        let now: Overview = serde_json::from_str(WELL).unwrap();
        assert_eq!(StatusSection::Whole.of(&now, Output::Json).unwrap(), WELL);
        assert_eq!(StatusSection::Nodes.of(&now, Output::Json).unwrap(), "[]");
        assert_eq!(StatusSection::Partitions.of(&now, Output::Json).unwrap(), "[]");
    }
}
