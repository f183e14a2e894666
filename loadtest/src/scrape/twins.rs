//! Targets that give each of two servers the same pages, in the same order, however far apart these ask.
//!
//! So what one has stored of its nth scrape of a target is what the other has of its nth.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context;
use testkit::clock::now_ms;
use testkit::listener::{PageListener, ServedPage};

use crate::pages::target_addresses;
use crate::server::Product;

/// The two. They say in each request who they are.
pub(super) const SIDES: [Product; 2] = [Product::Varve, Product::Prometheus];

/// Where pages come from.
#[derive(Debug, Clone, Copy)]
pub(super) enum PageSource {
    /// By number.
    Own(fn(u64) -> ServedPage),
    /// From an exporter, to the byte.
    Exporter(SocketAddr),
}

/// Targets that answer until this is dropped.
#[derive(Debug)]
pub(super) struct TwinTargets {
    listener: PageListener,
    targets: Arc<[TwinTarget]>,
}

#[derive(Debug)]
struct TwinTarget {
    source: PageSource,
    asked: Mutex<Asked>,
}

#[derive(Debug, Default)]
struct Asked {
    /// When each side asked, in milliseconds.
    at_ms: [Vec<i64>; 2],
    /// Those that one side has had, and the other has not.
    pages: BTreeMap<usize, ServedPage>,
}

impl TwinTargets {
    /// Starts a target for each source.
    pub(super) fn start(sources: &[PageSource]) -> anyhow::Result<Self> {
        let target = |source: &PageSource| TwinTarget { source: *source, asked: Mutex::default() };
        let targets: Arc<[TwinTarget]> = sources.iter().map(target).collect();
        let addresses =
            target_addresses(Ipv4Addr::new(127, 2, 0, 1), u32::try_from(sources.len())?)?;
        let asked = Arc::clone(&targets);
        let listener =
            PageListener::start(addresses, move |target, head| asked[target].answer(head))?;
        Ok(Self { listener, targets })
    }

    /// Where each of them is.
    pub(super) fn addresses(&self) -> &[SocketAddr] {
        &self.listener.addresses
    }

    /// When each side asked a target.
    pub(super) fn asked_ms(&self, target: usize) -> [Vec<i64>; 2] {
        self.targets[target].lock().at_ms.clone()
    }
}

impl TwinTarget {
    fn lock(&self) -> std::sync::MutexGuard<'_, Asked> {
        // Whoever panicked has left a page out at most.
        self.asked.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn answer(&self, head: &str) -> ServedPage {
        let at_ms = now_ms();
        let asks = |side: &Product| {
            let agent = format!("user-agent: {side}/").to_lowercase();
            head.to_lowercase().contains(&agent)
        };
        let Some(side) = SIDES.iter().position(asks) else {
            return ServedPage::new("403 Forbidden", "text/plain", "this is for two servers\n");
        };
        let mut asked = self.lock();
        let number = asked.at_ms[side].len();
        asked.at_ms[side].push(at_ms);
        if let Some(page) = asked.pages.remove(&number) {
            return page;
        }
        let page = self.source.page(number, head);
        asked.pages.insert(number, page.clone());
        page
    }
}

impl PageSource {
    fn page(self, number: usize, head: &str) -> ServedPage {
        match self {
            Self::Own(page) => page(number as u64),
            Self::Exporter(address) => pass_on(address, head).unwrap_or_else(|error| {
                ServedPage::new("502 Bad Gateway", "text/plain", &format!("{error:#}\n"))
            }),
        }
    }
}

/// Asks an exporter what this program was asked, on a connection that ends with the answer.
fn pass_on(address: SocketAddr, head: &str) -> anyhow::Result<ServedPage> {
    let mut stream =
        TcpStream::connect(address).with_context(|| format!("connect to {address}"))?;
    let (start, headers) = head.split_once("\r\n").context("a request has lines")?;
    write!(stream, "{start}\r\nConnection: close\r\n{headers}")?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer)?;
    Ok(ServedPage { bytes: answer.into(), is_last: true })
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use testkit::ports::free_socket_address;

    fn ask(address: SocketAddr, agent: &str) -> String {
        let head = format!("GET / HTTP/1.1\r\nhost: a\r\nUser-Agent: {agent}\r\n\r\n");
        let answer = pass_on(address, &head).unwrap();
        String::from_utf8(answer.bytes.to_vec()).unwrap()
    }

    #[test]
    fn both_sides_get_the_same_pages_in_the_same_order() {
        let next = AtomicUsize::new(0);
        let exporter = PageListener::start(vec![free_socket_address().unwrap()], move |_, _| {
            let number = next.fetch_add(1, Ordering::Relaxed);
            ServedPage::new("200 OK", "text/plain", &format!("page {number}"))
        });
        let exporter = exporter.unwrap();
        let twins = TwinTargets::start(&[PageSource::Exporter(exporter.addresses[0])]).unwrap();
        let ask = |agent: &str| {
            let answer = ask(twins.addresses()[0], agent);
            answer.rsplit("\r\n\r\n").next().unwrap().to_owned()
        };
        assert_eq!(ask("Varve/1.0"), "page 0");
        assert_eq!(ask("Varve/1.0"), "page 1");
        assert_eq!(ask("Prometheus/2.42"), "page 0");
        assert_eq!(ask("curl/8"), "this is for two servers\n");
        assert_eq!(ask("Prometheus/2.42"), "page 1");
        assert_eq!(ask("Prometheus/2.42"), "page 2");
        assert_eq!(ask("Varve/1.0"), "page 2");
        assert_eq!(twins.asked_ms(0).map(|at_ms| at_ms.len()), [3, 3]);
    }
}
