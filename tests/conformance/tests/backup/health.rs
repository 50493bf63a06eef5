//! Key rotation and conflicts, as `docs/operate/backup.md` describes them.

use std::io::{BufRead, BufReader, Write};

use super::*;

#[tokio::test]
async fn after_a_key_rotation_the_new_secret_key_is_enough() -> Result<()> {
    let [old, new] = ["key.txt", "other.txt"].map(|name| format!("{TESTDATA}/{name}"));
    let file = tempfile::NamedTempFile::new()?;
    install_public_key(&old, file.path())?;
    let flag = format!("--backup-encryption-key={}", file.path().display());
    let shipped = Shipped::with(&[&flag]).await?;
    let before = shipped.write_until(|_| true).await?["history"].take();

    let public = install_public_key(&new, file.path())?;
    shipped.run(&["backup", "now"])?;
    shipped.from(&["backup", "verify", "--encryption-key", &new])?;
    ensure!(fs::read_to_string(shipped.newest("base")?.join("info.json"))?.contains(&public));
    ensure!(shipped.from(&["backup", "verify", "--encryption-key", &old]).is_err());
    let verify = ["ctl", "backup", "verify", "--encryption-key", &new, "--from", &shipped.url];
    let local = Command::new(oxetcd()?).args(verify).env("TMPDIR", file.path()).output()?;
    ensure!(printed(&local).contains("mkdir"), "{}", printed(&local));
    // Neither a wrong key nor an unusable directory is a fault of the backup.
    for entry in fs::read_dir(shipped.newest("base")?.ancestors().nth(2).context("a timeline")?)? {
        ensure!(!entry?.file_name().to_string_lossy().starts_with("verify-failed"));
    }
    let negative = shipped.any(&[&verify[1..], &["--max-age=-1h"]].concat())?;
    ensure!(negative.contains("must not be negative"), "{negative}");
    let timeline = before.as_str().context("a timeline")?;
    shipped.from(&["backup", "verify", "--encryption-key", &old, "--timeline", timeline])?;

    shipped.shipped().await?;
    let history = ["backup", "history", "clock", "--encryption-key", &new, "--from", &shipped.url];
    let partial = shipped.any(&history)?;
    ensure!(partial.contains(timeline) && partial.contains("in one file"), "{partial}");
    ensure!(partial.ends_with("exit 1\n"), "{partial}");
    shipped.run(&[&history[..], &["--limit", "1"]].concat())?;
    Ok(())
}

#[tokio::test]
async fn a_requested_full_backup_fails_while_the_storage_keeps_failing() -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    let flag = format!("--backup-url=file://{}/backup", file.path().display());
    let member = conformance::member::Member::under_test(&[&flag]).await;
    let output = printed(&etcdctl(&member, &["backup", "now", "--timeout=60s"], b"")?);
    ensure!(output.contains("keeps trying") && output.ends_with("exit 1\n"), "{output}");
    Ok(())
}

#[tokio::test]
async fn an_empty_restart_is_a_conflict_until_it_is_accepted() -> Result<()> {
    let mut shipped = Shipped::start().await?;
    shipped.shipped().await?;
    shipped.run(&["backup", "status", "--check"])?;
    let old = shipped.json(&["backup", "status"])?[0]["history"].take();
    shipped.member.kill();
    fs::remove_dir_all(shipped.member.data_dir())?;
    shipped.member.restart().await?;

    shipped.write_until(|status| status["problems"] == "conflict").await?;
    ensure!(shipped.any(&["backup", "status", "--check"])?.ends_with("exit 1\n"));
    let findings = shipped.any(&["doctor"])?;
    ensure!(findings.contains("--accept-timeline") && findings.contains("exit "), "{findings}");
    let metrics = shipped.http("GET /metrics").await?;
    ensure!(metrics.contains("\noxetcd_backup_healthy 0\n"));
    ensure!(metrics.contains("\noxetcd_backup_problem{problem=\"conflict\"} 1\n"));
    let verified = shipped.from(&["backup", "verify"])?;
    let old = old.as_str().context("a timeline")?;
    ensure!(verified.contains("pass --timeline") && !verified.contains(old), "{verified}");

    let accept = ["backup", "now", "--accept-timeline"];
    let declined = at_terminal(&shipped, &accept, "n\n")?;
    ensure!(declined.contains(&format!("  {old}, at revision ")), "{declined}");
    ensure!(declined.contains("[y/N]") && declined.ends_with("exit 1\n"), "{declined}");
    let status = at_terminal(&shipped, &["backup", "status"], "")?;
    ensure!(status.contains(": unhealthy") && status.contains("  restore point  "), "{status}");

    // Without a terminal, there is no confirmation prompt.
    ensure!(findings.contains("`etcdctl backup now --accept-timeline --endpoints="), "{findings}");
    let accepted = shipped.run(&accept)?;
    ensure!(accepted.contains("will expire") && !accepted.contains("[y/N]"), "{accepted}");
    let status = etcdctl(&shipped.member, &["backup", "status", "--check"], b"")?;
    let [line, labels] = [&status.stdout, &status.stderr].map(|it| String::from_utf8_lossy(it));
    ensure!(status.status.success() && line.lines().count() == 1, "{line}");
    assert_eq!(line.split(", ").count(), labels.split(", ").count(), "{labels}{line}");
    shipped.from(&["backup", "verify"])?;
    Ok(())
}

/// Runs etcdctl with a terminal as its input and output, and returns what it printed.
fn at_terminal(shipped: &Shipped, words: &[&str], typed: &str) -> Result<String> {
    let (mut outer, mut inner) = cluster::process::terminal()?;
    outer.write_all(typed.as_bytes())?;
    let mut command = Command::new(oxetcd()?);
    command.args(["ctl", "--command-timeout=60s", "--endpoints", &shipped.member.client_url()]);
    let output =
        command.args(words).stdin(inner.try_clone()?).stdout(inner.try_clone()?).output()?;
    // Other tests' processes may have inherited the terminal, so a null byte marks the end.
    inner.write_all(&[0])?;
    let mut shown = Vec::new();
    BufReader::new(outer).read_until(0, &mut shown)?;
    Ok(String::from_utf8(shown)? + &printed(&output))
}
