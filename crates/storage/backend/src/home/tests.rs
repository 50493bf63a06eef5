//! Tests of the formats at `db`, and of the moves under errors and power losses.

use std::sync::Arc;

use vfs::{
    fault::{Fault, FaultFs, Operation},
    mem::MemFs,
};

use super::*;

const DATABASE: &[u8] = include_bytes!("../bbolt/testdata/etcd-3.5.snap");
const PLACEHOLDER: &[u8] = include_bytes!("../bbolt/testdata/placeholder.db");

fn root() -> &'static Path {
    Path::new("/")
}

fn disk(files: &[(&str, &[u8])]) -> MemFs {
    let fs = MemFs::new();
    for (name, content) in files {
        let path = root().join(name);
        fs.create_dir_all(path.parent().unwrap()).unwrap();
        let file = fs.open(&path, OpenMode::CreateNew).unwrap();
        file.write_at(content, 0).and_then(|()| file.sync_all()).unwrap();
        fs.sync_dir(path.parent().unwrap()).and_then(|()| fs.sync_dir(root())).unwrap();
    }
    fs
}

#[test]
fn the_formats_are_told_apart_although_their_first_page_is_lost() {
    let of = |files: &[(&str, &[u8])]| content(&disk(files), root());
    let without_first = |second: &[u8], page| [&vec![0; page][..], second].concat();
    assert_eq!(of(&[]), Content::Missing);
    assert_eq!(of(&[("db", PLACEHOLDER)]), Content::Placeholder);
    assert_eq!(of(&[("db.replaced", &stand_in())]), Content::Backend);

    for page in [0, 4 << 10, 16 << 10] {
        assert_eq!(of(&[("db", &without_first(&stand_in(), page))]), Content::Backend);
        let database = without_first(DATABASE, page);
        assert_eq!(of(&[("db", &database), ("LOCK", b"")]), Content::Database);
    }
    assert_eq!(of(&[("db", b"noise")]), Content::Database);
    assert_eq!(of(&[("db", b"noise"), ("LOCK", b"")]), Content::Backend);
}

#[test]
fn an_error_and_a_power_loss_at_any_step_of_a_move_leave_the_backend_where_it_is_found() {
    type Move = fn(&dyn Fs, &Path, Option<&dyn Backend>) -> io::Result<()>;
    let backend = stand_in();
    let beside = |db| vec![("db", db), ("oxetcd/LOCK", &[][..]), ("oxetcd/data.mdb", &backend)];
    let cases: [(_, Move, _); 3] = [
        (beside(PLACEHOLDER), move_to_db, "/db"),
        (beside(DATABASE), move_to_db, "/db"),
        (vec![("db", &backend[..]), ("LOCK", &[])], move_to_store, "/oxetcd/data.mdb"),
    ];
    let found = |fs: &MemFs| file(fs, &dir(fs, root()));

    for (files, run, target) in cases {
        for operation in [Operation::Rename, Operation::SyncDir, Operation::Remove] {
            for nth in 1.. {
                let fs = disk(&files);
                fs.set_free_bytes(Some(0));
                let faulty = FaultFs::new(Arc::new(fs.clone()));
                faulty.fail(operation, nth, Fault::Error(libc::EIO));
                let is_done = run(&faulty, root(), None).is_ok();

                for after in (0..16).map(|seed| fs.crash_clone(seed)) {
                    assert_eq!(after.read(&found(&after)).unwrap(), backend);
                    assert!(!is_done || found(&after) == Path::new(target));
                    run(&after, root(), None).unwrap();
                    assert_eq!(found(&after), Path::new(target));
                }
                if !faulty.exhausted() {
                    assert!(is_done);
                    break;
                }
            }
        }
    }
}

#[test]
fn a_backend_is_never_moved_over_another() {
    let other = [&stand_in()[..], b"other"].concat();
    let fs = disk(&[("db", &other), ("oxetcd/data.mdb", &stand_in())]);
    move_to_db(&fs, root(), None).unwrap();
    move_to_store(&fs, root(), None).unwrap_err();
    assert_eq!(fs.read("/db".as_ref()).unwrap(), other);
    assert_eq!(fs.read("/oxetcd/data.mdb".as_ref()).unwrap(), stand_in());
}
