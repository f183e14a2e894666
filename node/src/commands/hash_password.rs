//! `varve hash-password`: what files have in place of a password or a token.
//!
//! A password never stands among the arguments: everybody on the machine can see these, and shells keep them.

use std::io::{self, BufRead, IsTerminal, Read, Write};

use anyhow::Context;
use chassis::hashed::{PasswordHash, TokenHash, random_token};

use crate::commands::output::print;

/// The most bytes that are read; a password is much shorter.
const READ_BYTES_MAX: u64 = 4096;

/// Makes a hash.
#[derive(Debug, clap::Args)]
pub(crate) struct HashPassword {
    /// Generate a random token instead, and print it with its hash. Does not read standard input.
    #[arg(long)]
    token: bool,
}

impl HashPassword {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        if self.token {
            let token = random_token()?;
            let hash = TokenHash::of(token.as_bytes());
            return print(&format!("token: {token}\ntoken_sha256: {hash}"));
        }
        print(PasswordHash::of(&read_password()?)?.as_str())
    }
}

/// What comes on standard input, without a byte order mark and the end of the line.
fn read_password() -> anyhow::Result<String> {
    let mut bytes = Vec::new();
    let input = io::stdin();
    let read = if input.is_terminal() {
        write!(io::stderr(), "Password (you will see it as you type): ")
            .context("cannot prompt for the password")?;
        input.lock().read_until(b'\n', &mut bytes)
    } else {
        input.lock().take(READ_BYTES_MAX).read_to_end(&mut bytes)
    };
    let read = read.and_then(|_| config::decode_text(&bytes));
    let mut password = read.context("cannot read the password from standard input")?;
    let length = password.trim_end_matches(['\r', '\n']).len();
    password.truncate(length);
    if password.trim() != password {
        writeln!(
            io::stderr(),
            "warning: the white space at the start or end is part of the password"
        )?;
    }
    Ok(password)
}
