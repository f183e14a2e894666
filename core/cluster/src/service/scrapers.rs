//! The other end of [`ScrapersClient`](crate::client::ScrapersClient).

use std::future::ready;
use std::sync::Arc;

use async_trait::async_trait;
use futures::stream::{BoxStream, StreamExt};
use proto::questions::{AskReply, AskRequest};
use proto::scrapers as pb;
use proto::scrapers::scrapers_server::{Scrapers, ScrapersServer};
use tonic::{Request, Response, Status, Streaming};

use crate::client::ScraperRegistry;
use crate::client::questions::MESSAGE_BYTES_MAX;

/// Serves what one node knows of gateways that scrape.
#[derive(Debug, Clone)]
pub struct ScrapersService(Arc<dyn ScraperRegistry>);

impl ScrapersService {
    /// A service to be mounted with [`chassis::grpc::mount`].
    #[must_use]
    pub fn server(registry: Arc<dyn ScraperRegistry>) -> ScrapersServer<Self> {
        ScrapersServer::new(Self(registry)).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }
}

#[async_trait]
impl Scrapers for ScrapersService {
    type EnlistStream = BoxStream<'static, Result<pb::EnlistReply, Status>>;

    async fn enlist(
        &self,
        request: Request<Streaming<pb::EnlistRequest>>,
    ) -> Result<Response<Self::EnlistStream>, Status> {
        // Nothing comes after an error.
        let requests = request.into_inner().filter_map(|request| ready(request.ok()));
        Ok(Response::new(self.0.enlist(requests.boxed()).await?))
    }

    type AskStream = BoxStream<'static, Result<AskReply, Status>>;

    async fn ask(&self, request: Request<AskRequest>) -> Result<Response<Self::AskStream>, Status> {
        Ok(Response::new(self.0.ask(request.into_inner()).await?))
    }
}
