//! `etcdctl backup restore-namespace`, `history`, and the selection of keys in `restore-keys`.

use std::{
    io::Read,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use conformance::tool::{oxetcd, printed};

use super::{Shipped, add_gap};

const NAMESPACE: &str = "/registry/namespaces/shop";
const ACTIVE: &str = r#"{"metadata":{"name":"shop","uid":"1"}}"#;
const MARKED: &str =
    r#"{"metadata":{"name":"shop","uid":"1","deletionTimestamp":"2026-01-31T14:02:11Z"}}"#;

#[tokio::test]
async fn a_namespace_is_restored_from_before_its_mark_in_an_earlier_full_backup() -> Result<()> {
    let shipped = Shipped::start().await?;
    let any =
        |words: &[&str]| shipped.any(&[&["backup"], words, &["--from", &shipped.url]].concat());
    // A listing with this event does not fit into a pipe.
    let event = format!("/registry/events/shop/web.{}", "1".repeat(100_000));
    let pod = "/registry/pods/shop/web";
    let event = event.as_str();
    for (key, value) in [
        ("/registry/namespaces/default", "{}"),
        (NAMESPACE, ACTIVE),
        (pod, r#"{"metadata":{"name":"web","uid":"2"}}"#),
        (event, "{}"),
        (NAMESPACE, MARKED),
    ] {
        shipped.run(&["put", key, value])?;
    }
    let refused = any(&["restore-namespace", "shop", "--yes"])?;
    ensure!(refused.contains("still terminating") && refused.ends_with("exit 1\n"), "{refused}");
    shipped.run(&["del", pod])?;
    shipped.run(&["del", event])?;
    shipped.run(&["backup", "now"])?;
    shipped.run(&["del", NAMESPACE])?;
    shipped.shipped().await?;

    let history = shipped.from(&["backup", "history", NAMESPACE, "--brief"])?;
    let events: Vec<_> = history.lines().filter_map(|line| line.split("  ").nth(2)).collect();
    let expected = ["created", "marked for deletion", "deleted"];
    ensure!(events.len() == 3, "{history}");
    ensure!(events.iter().zip(expected).all(|(line, of)| line.starts_with(of)), "{history}");

    let restored = shipped.from(&["backup", "restore-namespace", "shop", "--yes"])?;
    ensure!(restored.contains("Objects restored: 2"), "{restored}");
    assert_eq!(shipped.run(&["get", NAMESPACE, "--print-value-only"])?.trim(), ACTIVE);
    assert_eq!(shipped.run(&["get", event])?, "");

    // A second run finds the same state, although the backup now ends with the restored namespace.
    shipped.run(&["del", pod])?;
    shipped.shipped().await?;
    let restored = shipped.from(&["backup", "restore-namespace", "shop", "--yes"])?;
    ensure!(restored.contains("Objects restored: 1"), "{restored}");

    shipped.run(&["del", pod])?;
    let keys = ["restore-keys", "/registry/*/shop/", "--prefix", "--revision", "5", "--yes"];
    let nothing = any(&keys)?;
    ensure!(nothing.contains("add --glob") && nothing.ends_with("exit 1\n"), "{nothing}");
    let restored = any(&[&keys[..], &["--glob", "--exclude", "/registry/events"]].concat())?;
    ensure!(restored.contains(pod) && restored.ends_with("Keys restored: 1\n"), "{restored}");

    shipped.run(&["del", pod])?;
    shipped.shipped().await?;
    // The namespace is marked again while the command is printing its plan.
    let mut child = Command::new(oxetcd()?)
        .args(["ctl", "--endpoints", &shipped.member.client_url(), "--command-timeout=60s"])
        .args(["backup", "restore-namespace", "shop", "--yes", "--list", "--from", &shipped.url])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    child.stdout.as_mut().context("a pipe")?.read_exact(&mut [0])?;
    shipped.run(&["put", NAMESPACE, MARKED])?;
    let refused = printed(&child.wait_with_output()?);
    ensure!(refused.contains("still terminating"), "{refused}");
    assert_eq!(shipped.run(&["get", pod])?, "");
    Ok(())
}

#[tokio::test]
async fn a_transaction_that_is_too_large_is_found_before_the_first_write() -> Result<()> {
    let shipped = Shipped::with(&["--max-request-bytes=100000"]).await?;
    for (key, bytes) in [("k1", 1), ("k2", 1), ("k3", 60_000), ("k4", 60_000)] {
        shipped.run(&["put", key, &"x".repeat(bytes)])?;
    }
    shipped.shipped().await?;
    shipped.run(&["del", "k", "--prefix"])?;
    let restore = |limit| {
        let words = ["backup", "restore-keys", "k", "--prefix", "--revision=5", "--brief", "--yes"];
        shipped.any(&[&words[..], &[limit, "--from", &shipped.url]].concat())
    };
    let refused = restore("--max-txn-ops=2")?;
    ensure!(refused.contains("--max-txn-ops=1") && refused.ends_with("k4\nexit 1\n"), "{refused}");
    assert_eq!(shipped.run(&["get", "k", "--prefix"])?, "");
    let restored = restore("--max-txn-ops=1")?;
    ensure!(restored.ends_with("Keys restored: 4\n"), "{restored}");
    Ok(())
}

#[tokio::test]
async fn keys_are_compared_beyond_a_page_that_large_values_make_too_large() -> Result<()> {
    let shipped = Shipped::start().await?;
    // The first three pages have 84 keys, and the rest exceeds 8 MiB.
    for number in 0..156 {
        let value = "x".repeat(if number < 84 { 1 } else { 120_000 });
        shipped.run(&["put", &format!("k{number:03}"), &value])?;
    }
    shipped.shipped().await?;
    shipped.run(&["put", "k085", "changed"])?;

    let words = ["backup", "restore-keys", "k", "--prefix", "--revision=157", "--brief", "--yes"];
    let restored = shipped.from(&words)?;
    ensure!(restored.contains("k085") && restored.contains("Keys restored: 1\n"), "{restored}");
    Ok(())
}

#[tokio::test]
async fn a_history_that_ends_at_a_gap_or_a_corrupt_segment_fails() -> Result<()> {
    let mut shipped = Shipped::start().await?;
    shipped.run(&["put", "k", "1"])?;
    shipped.shipped().await?;
    shipped.member.kill();
    let words = ["backup", "history", "k", "--brief", "--from", &shipped.url];
    shipped.run(&words)?;

    let segment = add_gap(shipped.bucket.path())?;
    let history = shipped.any(&words)?;
    ensure!(history.contains("later changes are missing"), "{history}");
    ensure!(history.contains("version 1") && history.ends_with("exit 1\n"), "{history}");

    for entry in std::fs::read_dir(segment.parent().unwrap())? {
        std::fs::write(entry?.path(), "corrupt")?;
    }
    let history = shipped.any(&words)?;
    ensure!(history.contains("cannot read all of timeline"), "{history}");
    ensure!(!history.contains("--index") && history.ends_with("exit 1\n"), "{history}");
    Ok(())
}

#[tokio::test]
async fn keys_are_restored_from_the_timeline_of_the_running_cluster() -> Result<()> {
    let mut shipped = Shipped::start().await?;
    let other = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/testdata/backup-60551bf/v1/01a2b0cb211b-3b4724535c52f6bb"
    );
    shipped.run(&["put", "key", "early"])?;
    shipped.run(&["put", "key", "late"])?;
    shipped.shipped().await?;
    let directory = shipped.url.strip_prefix("file://").context("a directory")?;
    let starting_at = |start_ms: u64| format!("{directory}/v1/{start_ms:012x}-3b4724535c52f6bb");
    for start_ms in [1, 1 << 44] {
        ensure!(Command::new("cp").args(["-r", other, &starting_at(start_ms)]).status()?.success());
    }
    shipped.from(&["backup", "restore-keys", "key", "--revision", "2", "--yes"])?;
    assert_eq!(shipped.run(&["get", "key", "--print-value-only"])?, "early\n");
    let verified = shipped.from(&["backup", "verify"])?;
    ensure!(!verified.contains("3b4724535c52f6bb"), "{verified}");

    shipped.member.kill();
    let mut verify = Command::new(oxetcd()?);
    verify.args(["ctl", "--endpoints", &shipped.member.client_url(), "--command-timeout=100ms"]);
    let refusal = printed(&verify.args(["backup", "verify", "--from", &shipped.url]).output()?);
    ensure!(refusal.contains("it is ambiguous") && refusal.ends_with("exit 128\n"), "{refusal}");
    Ok(())
}
