//! The gateway of this process among those that scrape.

use std::sync::Arc;

use chassis::{Context, process};
use cluster::client::{Registration, ScrapersClient};
use discovery::Discovery;
use futures::FutureExt;
use gateway::{Gateway, Scraper, Scraping};

use super::ingesters::Ingesters;
use super::kubernetes_status;
use crate::wiring::reload::{CombinedSettings, Reloader};

/// A gateway that has enlisted, and does not scrape yet.
pub(super) struct EnlistedGateway {
    registration: Arc<Registration>,
    scraping: Scraping,
    combined: CombinedSettings,
}

impl EnlistedGateway {
    /// Enlists the gateway of this process, which answers on `port`.
    pub(super) fn new(
        ingesters: &Ingesters,
        reloader: &Reloader,
        port: u16,
        discovery: &Discovery,
        context: &Context,
    ) -> Self {
        // Several processes may run on a machine. After a restart, each gets its targets back by its name.
        let name: Arc<str> = format!("{}:{port}", process::hostname()).into();
        let (settings, client) = (reloader.scraping.clone(), ingesters.scrapers());
        let registration = Registration::start(&name, settings.clone(), &client, context);
        let scraping = Scraping {
            name,
            cluster_id: ingesters.topology().current().cluster,
            port,
            discovery: discovery.clone(),
            settings,
            schedule: registration.schedule(),
        };
        Self { registration: Arc::new(registration), scraping, combined: reloader.combined.clone() }
    }

    /// What gives its targets to others when the process stops.
    pub(super) fn registration(&self) -> Arc<Registration> {
        Arc::clone(&self.registration)
    }

    /// What asks all other gateways.
    pub(super) fn others(&self) -> ScrapersClient {
        self.registration.others().clone()
    }

    /// Begins to scrape.
    pub(super) fn start(self, gateway: &Gateway) -> Scraper {
        let others = Arc::new(self.others());
        let scraper = gateway.scrape(self.scraping);
        scraper.share_outdated_jobs(others);
        let (answering, combined) = (scraper.clone(), self.combined);
        self.registration.answer_with(move |question| {
            if let Some(status) = kubernetes_status::answer(&question, &combined) {
                return std::future::ready(Ok(status)).boxed();
            }
            let scraper = answering.clone();
            async move { scraper.answer(question).await }.boxed()
        });
        scraper
    }
}
