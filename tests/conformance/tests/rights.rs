//! Tests that roles are stored and evaluated as in etcd 3.7.1, including the order of their
//! permissions.
//!
//! To record `crates/state/auth/testdata/roles.txt`, run `OXETCD_BIN=/path/to/etcd-3.7 UPDATE=1
//! cargo test -p conformance rights::`.

use std::path::PathBuf;

use anyhow::{Context, Result};
use conformance::{member::Member, permissions::roles};

#[tokio::test]
async fn permissions_with_one_start_are_those_of_etcd_3_7() -> Result<()> {
    let member = Member::under_test(&["--bcrypt-cost=4", "--unsafe-no-fsync"]).await;
    let found = roles::record(&member).await?;
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../crates/state/auth/testdata");
    let file = path.join("roles.txt");
    if std::env::var_os("UPDATE").is_some() {
        std::fs::create_dir_all(path)?;
        std::fs::write(&file, &found)?;
    }
    let expected = std::fs::read_to_string(file).context("read what etcd made of the roles")?;
    assert_eq!(found.lines().count(), expected.lines().count());
    for (expected, found) in expected.lines().zip(found.lines()) {
        assert_eq!(found, expected);
    }
    Ok(())
}
