//! Backend formats 2 and 4, and a backup of commit 60551bf, still open, with all their contents.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use api::etcdserverpb as pb;
use aws_lc_rs::digest::{SHA256, digest};
use backend::{
    Backend,
    engine::{BackendFile, LmdbBackend, LmdbOptions, STORE_NAME},
};
use cluster::{kept, process::stdout_of};
use conformance::{
    PATIENCE,
    client::Client,
    member::{Binary, Member},
    plain::ask,
    tool::{etcdctl, oxetcd, printed},
};
use serde_json::Value;

const LEASE: i64 = 0x1234;

/// A packed data directory, and the values that the release which wrote it reported.
struct Kept {
    dir: PathBuf,
    expected_values: BTreeMap<String, String>,
}

impl Kept {
    fn open(name: &str) -> Result<Kept> {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata").join(name);
        let text = fs::read_to_string(dir.join("expected")).context("what is expected")?;
        let expected_values = text.lines().filter_map(|line| line.rsplit_once(' '));
        let expected_values =
            expected_values.map(|(what, value)| (what.to_owned(), value.to_owned())).collect();
        Ok(Kept { dir, expected_values })
    }

    fn number(&self, what: &str) -> Result<i64> {
        let value = self.expected_values.get(what);
        Ok(value.with_context(|| format!("no {what} is expected"))?.parse()?)
    }

    fn unpack(&self, to: &Path) -> Result<()> {
        kept::unpack(&self.dir.join("member"), &to.join("member"))
    }
}

/// Starts the server under test on the data.
async fn start(kept: &Kept) -> Result<Member> {
    let binary = Binary::under_test()?;
    Member::start_on(&binary, &["--enable-v2"], |dir| kept.unpack(dir)).await
}

/// Compares the hash of each recorded revision, and reads the data that hashes do not cover.
async fn compare(kept: &Kept, member: &Member) -> Result<()> {
    let mut client = member.client().await;
    for (what, hash) in &kept.expected_values {
        let Some(revision) = what.strip_prefix("hashkv ") else { continue };
        let request = pb::HashKvRequest { revision: revision.parse()? };
        let response = client.maintenance.hash_kv(request).await?.into_inner();
        assert_eq!(response.hash.to_string(), *hash, "at revision {revision}");
    }
    let large = value(&mut client, "large").await?;
    assert!(large.len() == 150_000 && large.starts_with(b"a large value "));
    assert_eq!(value(&mut client, &"long".repeat(500)).await?, b"value of a long key");
    assert_eq!(client.time_to_live(LEASE).await?.keys, ["leased"]);
    // The old keys can be overwritten, deleted and compacted.
    client.put("large", "small").await?;
    client.delete("k0").await?;
    let revision = client.revision().await?;
    client.compact(revision).await?;
    assert_eq!(value(&mut client, "large").await?, b"small");
    Ok(())
}

async fn value(client: &mut Client, key: &str) -> Result<Vec<u8>> {
    let found = client.get(key.to_owned()).await?;
    Ok(found.with_context(|| format!("{key} is there"))?.value.to_vec())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_of_format_2_that_was_stopped_opens_intact() -> Result<()> {
    let kept = Kept::open("store-format-2/stopped")?;
    let mut member = start(&kept).await?;
    let mut client = member.client().await;
    assert_eq!(client.revision().await?, kept.number("revision")?);
    let v2 = ask(&member, "GET /v2/keys/dir?recursive=true&sorted=true", &[], "").await?;
    assert_eq!(v2.body.trim_end(), kept.expected_values["v2"]);
    compare(&kept, &member).await?;
    member.terminate().await?;
    member.restart().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_of_format_2_that_was_killed_opens_intact() -> Result<()> {
    let kept = Kept::open("store-format-2/killed")?;
    let member = start(&kept).await?;
    let mut client = member.client().await;
    assert_eq!(client.revision().await?, kept.number("revision")? + 1);
    assert_eq!(value(&mut client, "last").await?, b"only in the log");
    assert_eq!(value(&mut client, "after-large").await?.len(), 150_000);
    compare(&kept, &member).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_of_format_4_opens_intact() -> Result<()> {
    let kept = Kept::open("store-format-4")?;
    let member = start(&kept).await?;
    let mut client = member.client().await;
    assert_eq!(client.revision().await?, kept.number("revision")?);
    // The release that wrote it counted whole pages. The logical size is a little lower.
    let size = client.status().await?.db_size;
    let pages = kept.number("size")?;
    assert!((pages * 3 / 4..pages).contains(&size), "{size}");
    compare(&kept, &member).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backend_at_db_opens_intact_and_matches_its_sum() -> Result<()> {
    let kept = Kept::open("backend-at-db")?;
    let copy = tempfile::tempdir()?;
    kept.unpack(copy.path())?;
    assert!(BackendFile::open(&copy.path().join("member/snap/db"))?.is_proven);

    let member = start(&kept).await?;
    assert_eq!(member.client().await.revision().await?, kept.number("revision")?);
    compare(&kept, &member).await
}

/// This hash also covers leases, users, roles and members.
#[test]
fn every_bucket_of_a_store_of_format_2_is_as_it_was() -> Result<()> {
    let kept = Kept::open("store-format-2/stopped")?;
    let dir = tempfile::tempdir()?;
    kept.unpack(dir.path())?;
    let store = dir.path().join("member/snap").join(STORE_NAME);
    for _again in 0..2 {
        // A process that another test starts holds our lock until it executes its program.
        let deadline = Instant::now() + PATIENCE;
        let backend = loop {
            match LmdbBackend::open(&store, LmdbOptions::default()) {
                Err(backend::Error::Locked(_)) if Instant::now() < deadline => {
                    std::thread::sleep(Duration::from_millis(10))
                }
                opened => break opened?,
            }
        };
        assert_eq!(i64::from(backend::hash_all(&*backend.read()?)?), kept.number("hash")?);
        assert!(backend.take_corrupt_rows().is_empty());
    }
    Ok(())
}

/// Restores the backup of commit 60551bf, and compares the keys with those in the file `expected`.
async fn restore_old_backup(expected: &str, flags: &[&str]) -> Result<Member> {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/backup-60551bf");
    // A restore may write to the backup.
    let copy = tempfile::tempdir()?;
    stdout_of(Command::new("cp").arg("-R").arg(fixture.join("backup")).arg(copy.path()))?;
    let restore = |data_dir: &Path| {
        let output = Command::new(oxetcd()?)
            .args(["utl", "restore", &format!("--from=file://{}/backup", copy.path().display())])
            .arg("--encryption-key")
            .arg(fixture.join("key.txt"))
            .arg("--data-dir")
            .arg(data_dir)
            .args(flags)
            .output()?;
        ensure!(output.status.success(), "{}", printed(&output));
        Ok(())
    };
    let member = Member::start_on(&Binary::at(&oxetcd()?)?, &[], restore).await?;

    let expected: Value = serde_json::from_slice(&fs::read(fixture.join(expected))?)?;
    let output = etcdctl(&member, &["get", "", "--prefix", "-w", "json"], b"")?;
    let mut found: Value = serde_json::from_slice(&output.stdout)?;
    let kvs = found["kvs"].as_array_mut().context("no keys were restored")?;
    // The key `large`, in Base64.
    kvs.retain(|kv| kv["key"] != "bGFyZ2U=");
    for kv in kvs.iter_mut().filter_map(Value::as_object_mut) {
        kv.remove("lease");
    }
    assert_eq!(found["kvs"], expected["kvs"]);

    let mut client = member.client().await;
    let sum = digest(&SHA256, &value(&mut client, "large").await?);
    assert_eq!(
        go_text::hex::encode(sum.as_ref()).into_bytes(),
        value(&mut client, "large-sha256").await?
    );
    Ok(member)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encrypted_backup_of_60551bf_restores_its_latest_state() -> Result<()> {
    let member = restore_old_backup("latest.json", &[]).await?;
    let mut client = member.client().await;
    let lease = client.get("leased").await?.context("the leased key is missing")?.lease;
    assert_eq!(client.time_to_live(lease).await?.keys, ["leased"]);
    assert_eq!(printed(&etcdctl(&member, &["role", "list"], b"")?), "reader\n");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encrypted_backup_of_60551bf_restores_an_earlier_revision() -> Result<()> {
    restore_old_backup("earlier.json", &["--revision=35"]).await.map(drop)
}
