//! Tests of reading a WAL without keeping all of its entries.

use api::ids::Term;
use proptest::prelude::*;

use super::*;

/// Writes a WAL in steps that each overwrite some entries and append others, and returns its final
/// entries. The term does not always increase, because `--force-new-cluster` overwrites entries
/// within a term.
fn write(fs: &MemFs, steps: &[(usize, usize, u64)], size: usize) -> Vec<Entry> {
    let mut wal = create(fs, 4096);
    let mut model = Vec::new();
    let mut term = 1;
    for (step, (back, count, new_terms)) in steps.iter().enumerate() {
        model.truncate(model.len().saturating_sub(*back));
        term += new_terms;
        for _ in 0..*count {
            model.push(entry(model.len() as u64 + 1, term, size + step));
            wal.save(None, &model[model.len() - 1..]).unwrap();
        }
    }
    model
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn kept_and_streamed_entries_agree_with_the_whole_wal(
        steps in prop::collection::vec((0..9_usize, 1..9_usize, 0..2_u64), 1..12),
        applied in 0..40_usize,
        bytes in 0..4000_u64,
    ) {
        let fs = disk();
        let model = write(&fs, &steps, 500);
        let applied = applied.min(model.len());
        let keep = Keep::for_restart(RaftIndex(applied as u64), bytes);
        let log = Wal::read_keeping(&fs, dir(), &snapshot(0, 0), keep).unwrap();
        let start = log.start.0.0 as usize;
        prop_assert_eq!(&log.entries[..], &model[start..]);
        prop_assert!(start <= applied && (applied - start) as u64 * 500 <= bytes);
        prop_assert_eq!(log.start.1.0, model[..start].last().map_or(0, |entry| entry.term));
        for entry in &model {
            prop_assert_eq!(log.outline.term(RaftIndex(entry.index)), Some(Term(entry.term)));
        }
        prop_assert_eq!(log.outline.term(RaftIndex(model.len() as u64 + 1)), None);
        let streamed = log.outline.entries(&fs, dir(), RaftIndex(applied as u64));
        prop_assert_eq!(&streamed.collect::<Result<Vec<_>, _>>().unwrap()[..], &model[applied..]);
    }
}

#[test]
fn a_restart_keeps_as_many_applied_entries_as_fit() {
    let fs = disk();
    let model = write(&fs, &[(0, 20, 0)], 1000);
    let kept = |keep| Wal::read_keeping(&fs, dir(), &snapshot(0, 0), keep).unwrap().entries;
    assert_eq!(kept(Keep::for_restart(RaftIndex(15), 3500)), model[12..]);
    assert_eq!(kept(Keep::after(RaftIndex(15))), model[15..]);
    assert_eq!(kept(Keep::NONE), []);
}

#[test]
fn streaming_continues_across_batches_and_reports_a_missing_end() {
    let fs = disk();
    let model = write(&fs, &[(0, 9, 0), (4, 6, 1)], thresholds::WAL_READ_BYTES / 3);
    let log = Wal::read_keeping(&fs, dir(), &snapshot(0, 0), Keep::NONE).unwrap();
    let stream = || log.outline.entries(&fs, dir(), RaftIndex(0)).collect::<Result<Vec<_>, _>>();
    assert!(stream().unwrap() == model);
    for name in names(&fs).iter().rev().take(2) {
        fs.remove(&dir().join(name)).unwrap();
    }
    assert!(matches!(stream(), Err(Error::Changed)));
}
