//! Mail servers: one connection a mail, encrypted at once, after `STARTTLS`, or not at all.
//!
//! The client of a configuration makes and encrypts connections, so that `tls_config` means the same everywhere and mail
//! keeps to the same addresses as all else.

mod session;

use std::time::Duration;

use alerting::config::receiver::email::Email;
use alerting::config::receiver::values::HostPort;
use alerting::notification::Notification;
use alerting::payload::{EncodedMail, PayloadContext, login, mail};
use chassis::{Context, Tasks};
use client::TcpClient;
use tokio::time::timeout;

use self::session::Session;
use super::Failure;

/// What servers are greeted as, unless the configuration says otherwise.
const HELLO: &str = "localhost";

/// How long a connection stays open after `QUIT`.
const QUIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Held by whoever writes a mail. One about hundreds of alerts takes a while, and all other notifications need a core, too.
static WRITING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// A server that takes mail.
#[derive(Debug)]
pub(super) struct MailServer {
    email: Box<Email>,
    client: TcpClient,
    address: HostPort,
    hello: String,
    tasks: Tasks,
    encryption: Encryption,
}

/// When a connection is encrypted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Encryption {
    AtOnce,
    StartTls,
    Never,
}

impl MailServer {
    pub(super) fn new(email: &Email, context: &Context) -> Result<Self, String> {
        let tls = email.tls_config.as_ref().map(|tls| &tls.0);
        let hello = email.hello.clone().filter(|hello| !hello.is_empty());
        let encryption = match (email.is_tls_implicit(), email.require_tls) {
            (true, _) => Encryption::AtOnce,
            (false, Some(false)) => Encryption::Never,
            (false, _) => Encryption::StartTls,
        };
        Ok(Self {
            email: Box::new(email.clone()),
            client: TcpClient::new(tls, context).map_err(|error| error.to_string())?,
            address: email.smarthost.clone().ok_or("no global SMTP smarthost set")?,
            hello: hello.unwrap_or_else(|| HELLO.to_owned()),
            tasks: context.tasks.clone(),
            encryption,
        })
    }

    /// Hands over a mail about a notification. The server answers for it from then on.
    pub(super) async fn deliver(
        &self,
        notification: &Notification,
        context: &PayloadContext<'_>,
    ) -> Result<(), Failure> {
        let mail = {
            let _turn = WRITING.lock().await;
            // Whoever has a short message goes first.
            tokio::task::yield_now().await;
            mail(&self.email, notification, context)?.encode()?
        };
        let mut session = self.connect().await?;
        let outcome = self.submit(&mut session, &mail, context).await;
        // In a task, so that a server that hangs now cannot turn a delivery into a timeout.
        self.tasks.spawn("smtp-quit", async { drop(timeout(QUIT_TIMEOUT, session.quit()).await) });
        outcome
    }

    async fn connect(&self) -> Result<Session, Failure> {
        let HostPort { host, port } = &self.address;
        let mut stream = self.client.connect(host, *port).await.map_err(Failure::passing)?;
        if self.encryption == Encryption::AtOnce {
            stream = self.client.encrypt(stream, host).await.map_err(Failure::passing)?;
        }
        let mut session = Session::new(stream);
        session.read_greeting().await?;
        session.hello(&self.hello).await?;
        if self.encryption != Encryption::StartTls {
            return Ok(session);
        }
        if session.extension("STARTTLS").is_none() {
            return Err(Failure::passing(format!(
                "'require_tls' is true (default) but \"{}\" does not advertise the STARTTLS extension",
                self.address
            )));
        }
        let stream = self.client.encrypt(session.start_tls().await?, host).await;
        let mut session = Session::new(stream.map_err(Failure::passing)?);
        session.hello(&self.hello).await?;
        Ok(session)
    }

    /// Authenticates if the server offers it, and sends the mail.
    async fn submit(
        &self,
        session: &mut Session,
        mail: &EncodedMail,
        context: &PayloadContext<'_>,
    ) -> Result<(), Failure> {
        let offered = session.extension("AUTH").unwrap_or_default();
        if let Some(login) = login(&self.email, offered, context)? {
            let is_local = ["localhost", "127.0.0.1", "::1"].contains(&self.address.host.as_str());
            if login.is_plain() && self.encryption == Encryption::Never && !is_local {
                return Err(Failure::lasting(
                    "PLAIN auth: unencrypted connection; set require_tls to true",
                ));
            }
            session.authenticate(&login).await?;
        }
        session.send(mail).await
    }
}
