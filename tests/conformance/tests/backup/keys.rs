//! `etcdctl backup restore-namespace`, `history`, and the selection of keys in `restore-keys`.

use anyhow::{Result, ensure};

use super::Shipped;

const NAMESPACE: &str = "/registry/namespaces/shop";
const ACTIVE: &str = r#"{"metadata":{"name":"shop","uid":"1"}}"#;
const MARKED: &str =
    r#"{"metadata":{"name":"shop","uid":"1","deletionTimestamp":"2026-01-31T14:02:11Z"}}"#;

#[tokio::test]
async fn a_namespace_is_restored_from_before_its_mark_in_an_earlier_full_backup() -> Result<()> {
    let shipped = Shipped::start().await?;
    let any =
        |words: &[&str]| shipped.any(&[&["backup"], words, &["--from", &shipped.url]].concat());
    let (pod, event) = ("/registry/pods/shop/web", "/registry/events/shop/web.1");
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

    // A segment whose predecessors are missing.
    let newest = shipped.newest("log")?;
    let name = newest.file_name().unwrap().to_string_lossy().into_owned();
    let later = format!("0000000000100000-0000000000100000{}", &name[33..]);
    std::fs::copy(&newest, newest.with_file_name(later))?;
    let history = shipped.any(&words)?;
    ensure!(history.contains("later changes are missing"), "{history}");
    ensure!(history.contains("version 1") && history.ends_with("exit 1\n"), "{history}");

    for entry in std::fs::read_dir(newest.parent().unwrap())? {
        std::fs::write(entry?.path(), "corrupt")?;
    }
    let history = shipped.any(&words)?;
    ensure!(history.contains("cannot read all of timeline"), "{history}");
    ensure!(!history.contains("--index") && history.ends_with("exit 1\n"), "{history}");
    Ok(())
}
