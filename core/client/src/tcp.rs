//! Connections for protocols beside HTTP, such as that of mail servers.

use std::fmt;

use chassis::Context;
use chassis::network::Connection;
use config::sections::client::TlsConfig;

use super::connect::Connector;
use super::error::ClientError;
use super::proxy::Proxies;
use super::tls::Tls;

/// Connects to servers by TCP, and encrypts connections as a `tls_config` says: at once, or after some plain words.
pub struct TcpClient {
    connector: Connector,
}

impl TcpClient {
    /// A client with these settings. Files that they name are read when they are needed.
    ///
    /// # Errors
    /// When the settings ask for what no file can fix.
    pub fn new(tls: Option<&TlsConfig>, context: &Context) -> Result<Self, ClientError> {
        let tls = Tls::new(tls).map_err(ClientError::new)?;
        Ok(Self { connector: Connector::new(tls, Proxies::default(), context) })
    }

    /// Connects to a server. Nothing is encrypted yet.
    ///
    /// # Errors
    /// When it cannot be reached, or must not be ([`Egress`](chassis::egress::Egress)).
    pub async fn connect(&self, host: &str, port: u16) -> Result<Box<dyn Connection>, ClientError> {
        let (stream, _) = self.connector.dial(host, port).await.map_err(ClientError::new)?;
        Ok(stream)
    }

    /// Encrypts a connection to `host`, which has to prove that it is that.
    ///
    /// # Errors
    /// When it cannot, or a file with certificates cannot be read.
    pub async fn encrypt(
        &self,
        stream: Box<dyn Connection>,
        host: &str,
    ) -> Result<Box<dyn Connection>, ClientError> {
        let tls = &self.connector.tls;
        let client = tls.client().map_err(ClientError::new)?;
        Ok(Box::new(tls.encrypt(client, stream, host, false).await.map_err(ClientError::new)?))
    }
}

impl fmt::Debug for TcpClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TcpClient").finish_non_exhaustive()
    }
}
