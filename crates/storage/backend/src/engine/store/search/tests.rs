//! Tests that the searches find exactly the rows that were put.

use api::ids::Revision;

use crate::{
    Backend, Bucket, Op,
    engine::{LmdbBackend, LmdbOptions},
    schema::key::RevisionKey,
};

#[test]
fn every_put_is_found_in_a_tree_of_any_depth_and_nothing_else() {
    let revision = |number: i64| Revision { main: 1 + number / 300 * 257, sub: number % 300 };
    // Every fifth is a tombstone, every seventh is absent, and some need pages of their own.
    let is_put = |number: i64| number % 5 != 0 && number % 7 != 0;
    let bytes = |number: i64| if number % 50 == 1 { 5000 } else { 300 };
    let value = |number: i64| number.to_be_bytes().repeat(bytes(number) / 8);

    for (rows, depth) in [(5, 1), (200, 2), (4000, 3)] {
        let dir = tempfile::tempdir().unwrap();
        let options = LmdbOptions { compress: false, ..LmdbOptions::default() };
        let store = LmdbBackend::open(dir.path(), options).unwrap();
        let ops = (0..rows).filter(|number| number % 7 != 0).map(|number| Op::Put {
            bucket: Bucket::Key,
            key: RevisionKey::new(revision(number), !is_put(number)).to_bytes(),
            value: value(number).into(),
        });
        store.commit(&Vec::from_iter(ops)).unwrap();

        let file = store.file();
        let view = file.view().unwrap();
        let found_depth = view.tree(Bucket::Key as usize).unwrap().depth;
        assert!(found_depth == depth || file.page_bytes != 4096, "{found_depth}");

        let numbers = Vec::from_iter((0..rows + 3).map(|number| number * 101 % (rows + 3)));
        let revisions = Vec::from_iter(numbers.iter().map(|number| revision(*number)));
        for (number, row) in numbers.into_iter().zip(view.search(&revisions)) {
            let expected = (number < rows && is_put(number)).then(|| value(number));
            assert_eq!(row.map(|row| &row[..row.len() - 4]), expected.as_deref(), "{number}");
        }
    }
}
