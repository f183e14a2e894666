//! Rules, alerts and targets from Prometheus' HTTP API.

use std::fmt;

use http::Method;

use super::Api;
use super::json::{Envelope, parse};
use super::splitter::{ListPosition, Splitter};
use crate::SourceError;
use crate::inventory::{Inventory, InventoryQuery, InventoryRequest};
use crate::protocol::add_warning;

/// Parses a response as it arrives, one entry at a time.
pub struct InventoryReader<'a> {
    request: InventoryRequest<'a>,
    splitter: Splitter,
    inventory: Inventory,
}

impl<'a> InventoryReader<'a> {
    /// For the response to [`InventoryRequest::target`].
    #[must_use]
    pub fn new(request: InventoryRequest<'a>) -> Self {
        let splitter = Splitter::new(position(request), request.account);
        Self { request, splitter, inventory: Inventory::new(request.account) }
    }

    /// Reads the next piece of the body.
    ///
    /// # Errors
    /// When it is invalid, or the request exceeds a limit.
    pub fn push(&mut self, piece: &[u8]) -> Result<(), SourceError> {
        self.request.account.check()?;
        let (request, inventory) = (self.request, &mut self.inventory);
        self.splitter.push(piece, &mut |element: &[u8]| match request.query {
            InventoryQuery::Targets { .. } => inventory.push_target(parse(element)?),
            _ if request.reads_groups() => inventory.push_group(parse(element)?),
            _ => inventory.push_alert(parse(element)?),
        })
    }

    /// The entries of the whole body.
    ///
    /// # Errors
    /// When it is truncated, or reports an error.
    pub fn finish(mut self) -> Result<Inventory, SourceError> {
        for warning in parse::<Envelope>(&self.splitter.finish()?)?.checked()?.warnings() {
            add_warning(&mut self.inventory.warnings, &warning);
        }
        Ok(self.inventory)
    }
}

impl fmt::Debug for InventoryReader<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("InventoryReader").field(&self.request).finish()
    }
}

impl Api<'_> {
    pub(crate) async fn inventory(
        self,
        request: InventoryRequest<'_>,
    ) -> Result<Inventory, SourceError> {
        let (route, parameters) = request.route();
        let mut response = match self.send(Method::GET, route, &parameters).await {
            Err(error) if is_unsupported(&error) => return Ok(Inventory::new(request.account)),
            // The login may still be allowed to query, so this says nothing about the endpoint's health.
            Err(error @ SourceError::Status { status: 401 | 403, .. }) => {
                return Err(SourceError::Rejected(format!(
                    "{error}; allow the source's login to read /api/v1/{route}"
                )));
            }
            response => response?,
        };
        let splitter = self.splitter(&response, position(request))?;
        let mut reader = InventoryReader { splitter, ..InventoryReader::new(request) };
        while let Some(piece) = response.chunk().await? {
            reader.push(&piece)?;
        }
        reader.finish()
    }
}

fn position(request: InventoryRequest<'_>) -> ListPosition {
    match request.query {
        InventoryQuery::Targets { .. } => ListPosition::TARGETS,
        _ if request.reads_groups() => ListPosition::GROUPS,
        _ => ListPosition::ALERTS,
    }
}

/// Whether the server has no such route. VictoriaMetrics reports that only in the text of a 400 response.
fn is_unsupported(error: &SourceError) -> bool {
    let SourceError::Status { status, message } = error else { return false };
    matches!(status, 404 | 501) || (*status == 400 && message.contains("unsupported path"))
}
