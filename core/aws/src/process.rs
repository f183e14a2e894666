//! `credential_process`: a command that prints credentials.
//!
//! Its arguments and its output may contain secrets, so errors repeat neither.

use std::process::Stdio;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::process::Command;
use tokio::time::timeout;

use crate::RESPONSE_BYTES_MAX;
use crate::credentials::{Issued, JsonObject};

const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn credentials(command: &str) -> Result<Issued, String> {
    let output = timeout(TIMEOUT, output(command)).await;
    let output =
        output.map_err(|_| format!("it did not finish within {} s", TIMEOUT.as_secs()))??;
    let object = JsonObject::parse(&output)?;
    if object.get("Version").is_none_or(|version| version != 1) {
        return Err("its output must have \"Version\": 1".to_owned());
    }
    object.credentials()
}

async fn output(command: &str) -> Result<Vec<u8>, String> {
    let mut child = Command::new("/bin/sh")
        .args(["-c", command])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| format!("cannot start /bin/sh: {error}"))?;
    let mut output = Vec::new();
    if let Some(stdout) = child.stdout.take() {
        let mut stdout = stdout.take(RESPONSE_BYTES_MAX as u64 + 1);
        stdout.read_to_end(&mut output).await.map_err(|error| error.to_string())?;
    }
    if output.len() > RESPONSE_BYTES_MAX {
        return Err(format!("its output is longer than {RESPONSE_BYTES_MAX} bytes"));
    }
    match child.wait().await.map_err(|error| error.to_string())? {
        status if status.success() => Ok(output),
        status => Err(format!("{status}; run the command as Varve's user to see why")),
    }
}
