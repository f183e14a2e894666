//! PEM as tools and editors save it: with any line ending, byte order marks, in UTF-16, and with text between blocks.
//!
//! As in Go, a damaged block is skipped, and one that is indented or commented out is not a block.

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use tokio_rustls::rustls::pki_types::CertificateDer;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// What is between `BEGIN` and `END`.
#[derive(Default)]
pub(crate) struct Block {
    pub(crate) label: String,
    pub(crate) headers: String,
    pub(crate) bytes: Vec<u8>,
}

pub(crate) fn blocks(pem: &[u8]) -> Vec<Block> {
    // Blocks are ASCII, so this removes byte order marks and decodes UTF-16.
    let text: String =
        pem.iter().filter(|byte| matches!(byte, 1..0x80)).copied().map(char::from).collect();
    let (mut blocks, mut open) = (Vec::new(), None);
    for line in text.split(['\r', '\n']) {
        let label = |marker| Some(line.strip_prefix(marker)?.split_once("-----")?.0);
        if let Some(label) = label("-----BEGIN ") {
            open = Some(Block { label: label.to_owned(), ..Block::default() });
        } else if let Some(label) = label("-----END ") {
            let block = open.take().filter(|block| block.label == label);
            blocks.extend(block.and_then(|block| {
                Some(Block { bytes: BASE64.decode(&block.bytes).ok()?, ..block })
            }));
        } else if let Some(block) = &mut open {
            if block.bytes.is_empty() && line.contains(':') {
                block.headers.push_str(line);
            } else {
                block.bytes.extend(line.bytes().filter(|byte| !byte.is_ascii_whitespace()));
            }
        }
    }
    blocks
}

impl Block {
    pub(crate) fn into_certificate(self) -> Option<CertificateDer<'static>> {
        (self.label == "CERTIFICATE").then(|| self.bytes.into())
    }
}
