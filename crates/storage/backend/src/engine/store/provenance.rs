//! Keeps the [`Provenance`] among the engine's own records, whose page every commit writes anyway.

use heed::RwTxn;

use super::DataFile;
use crate::{Bucket, Provenance, engine::seal::Seals};

pub(in crate::engine) const KEY: &[u8] = b"provenance";
/// A longer row has a corrupt length, which may reach beyond the file.
const ROW_BYTES_MAX: usize = 64;

/// Returns `None` if the row is corrupt.
pub(in crate::engine) fn open(seals: &Seals, row: &[u8]) -> Option<Provenance> {
    if row.len() > ROW_BYTES_MAX {
        return None;
    }
    Provenance::decode(seals.open(Bucket::Key, KEY, row)?)
}

impl DataFile {
    pub(super) fn set_provenance(
        &self,
        txn: &mut RwTxn<'_>,
        provenance: &Provenance,
    ) -> Result<(), heed::Error> {
        let mut row = Vec::new();
        self.seals.seal(Bucket::Key, KEY, &provenance.encode(), &mut row);
        self.state.put(txn, KEY, &row)
    }
}

#[cfg(test)]
mod tests {
    use api::{
        ids::{ClusterId, RaftIndex, Term},
        raftpb::Entry,
    };

    use super::*;
    use crate::{
        Backend, Defragmented, Fingerprint, Window,
        engine::{LmdbBackend, tests::options},
        hash_all,
        schema::meta,
        snapshot::{DbSnapshot, tests::to_vec},
    };

    const CLUSTER: ClusterId = ClusterId(0xc1);
    /// The standard check value of CRC-32C.
    const ENTRY: Fingerprint = Fingerprint { index: RaftIndex(5), crc: 0xe306_9283 };

    fn entry(index: u64, data: &'static str) -> Entry {
        Entry { index, term: 2, data: data.into(), ..Entry::default() }
    }

    /// Returns a backend that has applied the entries 4 to 6, of which the last has no data.
    fn applied(dir: &tempfile::TempDir, window: &Window) -> LmdbBackend {
        let backend = LmdbBackend::open(dir.path(), options()).unwrap();
        window.append_entries(Vec::new(), &[entry(4, "earlier"), entry(5, "123456789")], 1);
        window.flush(&backend).unwrap();
        window.append_entries(Vec::new(), &[entry(6, "")], 1);
        window.flush(&backend).unwrap();
        backend
    }

    fn read(backend: &LmdbBackend) -> Option<Provenance> {
        Provenance::read(&*backend.read().unwrap()).unwrap()
    }

    #[test]
    fn the_record_keeps_its_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let file = applied(&dir, &Window::of(CLUSTER)).file();
        let view = file.view().unwrap();
        let row = file.state.get(&view.txn, b"provenance").unwrap().unwrap();
        let hex: String = row.iter().map(|byte| format!("{byte:02x}")).collect();
        let expected = "0000000000000006 0000000000000002 00000000000000c1 0000000000000005 \
                        e3069283 ec21f352";
        assert_eq!(hex, expected.replace(' ', ""));

        for at in 0..row.len() {
            let mut corrupt = row.to_vec();
            corrupt[at] ^= 1;
            assert_eq!(open(&file.seals, &corrupt), None, "byte {at}");
        }
    }

    #[test]
    fn the_record_survives_a_defragmentation_and_is_stale_once_the_index_moves_without_it() {
        let dir = tempfile::tempdir().unwrap();
        let window = Window::of(CLUSTER);
        let backend = applied(&dir, &window);
        let at = |index| (RaftIndex(index), Term(2));
        while backend.defragment(1 << 20).unwrap() != Defragmented::Done {}
        let record = Provenance { applied: at(6), cluster: CLUSTER, entry: Some(ENTRY) };
        assert_eq!(read(&backend), Some(record));

        let mut snapshot = meta::put_consistent(RaftIndex(9), Term(2)).into_iter().map(Ok);
        window.replace(at(9), || Ok((backend.replace(&mut snapshot)?, 1))).unwrap();
        assert_eq!(read(&backend), None);

        window.append_entries(Vec::new(), &[entry(10, "")], 1);
        window.flush(&backend).unwrap();
        assert_eq!(read(&backend), Some(Provenance { applied: at(10), entry: None, ..record }));
    }

    #[test]
    fn the_record_changes_no_hash_snapshot_or_logical_size() {
        let [with, without] = [Window::of(CLUSTER), Window::new()].map(|window| {
            let dir = tempfile::tempdir().unwrap();
            let backend = applied(&dir, &window);
            let tx = backend.read().unwrap();
            let snapshot = to_vec(&DbSnapshot::plan_with_v2(&*tx).unwrap());
            let shown = (hash_all(&*tx).unwrap(), snapshot, backend.size().unwrap().logical);
            (tx.stored_provenance().is_some(), shown)
        });
        assert!(with.0 && !without.0 && with.1 == without.1);
    }
}
