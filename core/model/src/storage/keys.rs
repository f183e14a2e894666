//! What machines and their replication have to agree on in the state store.
//!
//! ```text
//!  every column    state_id u64 BE │ the machine's own key  → its value
//!  column `meta`   state_id u64 BE │ 01                     → applied: what a checkpoint covers
//!                  state_id u64 BE │ 10…FF                  the machine's
//!  column `chunks` state_id u64 BE │ window, 4 bytes │ …
//!                  values:     encoding u8 │ 8 bytes │ sealed at u64 │ …      little endian
//! ```
//!
//! Big-endian numbers make the byte order of keys the order of their numbers. The formats are described byte by byte in
//! `docs/internals/formats/rocksdb_keys.md`.

/// The last byte of the key under which a replica's `applied` record stands.
const APPLIED_TAG: u8 = 0x01;

/// Length of the prefix that the keys of one replica's window share in the column `chunks`.
pub const WINDOW_PREFIX_BYTES: usize = 12;

/// The key of a replica's `applied` record, in the state store's `meta` column.
#[must_use]
pub fn applied_key(state_id: u64) -> [u8; 9] {
    let mut key = [APPLIED_TAG; 9];
    key[..8].copy_from_slice(&state_id.to_be_bytes());
    key
}

/// The entry at which a chunk was sealed, which stands at the same place in every value of the column
/// `chunks`. Verifies nothing.
#[must_use]
pub fn sealed_at(chunk: &[u8]) -> Option<u64> {
    let (_, rest) = chunk.split_first_chunk::<9>()?;
    rest.first_chunk().map(|sealed_at| u64::from_le_bytes(*sealed_at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_layout_is_a_disk_contract() {
        assert_eq!(applied_key(7), [0, 0, 0, 0, 0, 0, 0, 7, 1]);
        assert_eq!(sealed_at(&[1, 0, 0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 9]), Some(5));
        assert_eq!(sealed_at(&[1; 16]), None);
    }
}
