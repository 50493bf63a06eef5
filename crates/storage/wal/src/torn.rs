//! Decides whether an invalid record in the last segment is a torn write, which may be cut off.
//!
//! As in etcd, a torn record has a sector of zeros that was never written. But a value can have
//! such a sector too, and cutting the WAL at its corrupt record would silently drop acknowledged
//! entries. A record therefore counts as corrupt if flipping a single bit in one of its other
//! sectors makes it valid.

use api::walpb::Record;
use prost::Message;

/// The bytes that a disk writes atomically.
const SECTOR_BYTES: usize = thresholds::SECTOR_BYTES;
/// The most bytes that precede the data of a record.
const HEADER_BYTES: usize = 16;
/// The most sectors that are searched for a flipped bit. A torn record of this size is mistaken for
/// a corrupt one once in 8,000 times, and the risk grows with the size.
const SEARCHED_SECTORS_MAX: usize = (64 << 10) / SECTOR_BYTES;
/// The polynomial of CRC-32C, with its bits reversed.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// `body` is a record of `size` bytes and its padding, and begins at `offset` in its file. `crc` is
/// the checksum of all records before it.
pub(crate) fn is_torn(body: &[u8], size: usize, offset: u64, crc: u32) -> bool {
    let skipped = (offset % SECTOR_BYTES as u64) as usize;
    let (first, rest) = body.split_at((SECTOR_BYTES - skipped).min(body.len()));
    let sectors =
        std::iter::once(first).filter(|it| !it.is_empty()).chain(rest.chunks(SECTOR_BYTES));
    let written: Vec<bool> = sectors.map(|sector| sector.iter().any(|byte| *byte != 0)).collect();
    let count = written.iter().filter(|is_written| **is_written).count();
    if count == written.len() {
        return false;
    }
    count > SEARCHED_SECTORS_MAX
        || flipped_byte(&body[..size], crc).is_none_or(|at| !written[(skipped + at) / SECTOR_BYTES])
}

/// Returns the position of a byte in which flipping one bit makes the record valid.
fn flipped_byte(record: &[u8], crc: u32) -> Option<usize> {
    // Returns the difference between the computed and the stored checksum, and the length of the
    // data.
    let check = |bytes: &[u8]| {
        let record = Record::decode(bytes).ok()?;
        Some((crc32c::crc32c_append(crc, &record.data) ^ record.crc, record.data.len()))
    };
    let mut copy = record.to_vec();
    for bit in 0..8 * HEADER_BYTES.min(record.len()) {
        copy[bit / 8] ^= 1 << (bit % 8);
        if matches!(check(&copy), Some((0, _))) {
            return Some(bit / 8);
        }
        copy[bit / 8] = record[bit / 8];
    }
    // A CRC is linear, so the difference depends only on the number of bits after the flipped one.
    let (difference, length) = check(record)?;
    let step = |it: &u32| Some((it >> 1) ^ if it & 1 == 1 { POLYNOMIAL } else { 0 });
    let mut differences = std::iter::successors(Some(POLYNOMIAL), step).take(8 * length);
    differences.position(|it| it == difference).map(|after| record.len() - 1 - after / 8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_torn_if_its_part_of_any_sector_is_zero() {
        let is_torn = |body: &[u8], offset| is_torn(body, body.len(), offset, 1);
        let mut body = vec![1; 1500];
        assert!(!is_torn(&body, 8));
        body[504..1016].fill(0);
        assert!(is_torn(&body, 8), "a whole sector");
        assert!(!is_torn(&body, 16), "as many zeros across two sectors");
        let mut body = vec![0; 20];
        assert!(is_torn(&body, 500));
        body[5] = 1;
        assert!(is_torn(&body, 500), "the part in the second sector is zero");
        body[12] = 1;
        assert!(!is_torn(&body, 500));
        assert!(!is_torn(&[], 8));
    }

    #[test]
    fn a_flipped_bit_in_a_record_with_a_zero_sector_is_not_a_torn_write() {
        let mut data = vec![0; 1200];
        data[..100].fill(7);
        data[1100] = 4;
        let crc = crc32c::crc32c_append(9, &data);
        let intact = Record { r#type: 2, crc, data: data.into() }.encode_to_vec();
        let last = intact.len() - 100;
        for (at, bit) in (0..40)
            .chain([last - 1, intact.len() - 1])
            .flat_map(|at| (0..8).map(move |bit| (at, bit)))
        {
            let mut body = intact.clone();
            body[at] ^= 1 << bit;
            assert!(!is_torn(&body, body.len(), 8, 9), "bit {bit} of byte {at}");
        }
        // The lost sector had only one bit set.
        let mut body = intact.clone();
        body[last] = 0;
        assert!(is_torn(&body, body.len(), 8, 9));
    }
}
