//! Key rotation and conflicts, as `docs/operate/backup.md` describes them.

use super::*;

const TESTDATA: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../crates/recovery/object-storage/src/envelope/testdata"
);

#[tokio::test]
async fn after_a_key_rotation_the_new_secret_key_is_enough() -> Result<()> {
    let [old, new] = ["key.txt", "other.txt"].map(|name| format!("{TESTDATA}/{name}"));
    let file = tempfile::NamedTempFile::new()?;
    let install = |secret: &str| {
        let text = fs::read_to_string(secret)?;
        let public = text.split_whitespace().find(|word| word.starts_with("age1"));
        let public = public.context("a public key")?.to_owned();
        anyhow::Ok(fs::write(&file, &public).map(|()| public)?)
    };
    install(&old)?;
    let flag = format!("--backup-encryption-key={}", file.path().display());
    let shipped = Shipped::with(&[&flag]).await?;
    let before = shipped.write_until(|_| true).await?["history"].take();

    let public = install(&new)?;
    shipped.write_until(|status| status["history"] != before).await?;
    shipped.run(&["backup", "now"])?;
    shipped.from(&["backup", "verify", "--encryption-key", &new])?;
    ensure!(fs::read_to_string(shipped.newest("base")?.join("info.json"))?.contains(&public));
    ensure!(shipped.from(&["backup", "verify", "--encryption-key", &old]).is_err());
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
async fn an_empty_restart_is_a_conflict_until_it_is_accepted() -> Result<()> {
    let mut shipped = Shipped::start().await?;
    shipped.shipped().await?;
    shipped.run(&["backup", "status", "--check"])?;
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
    ensure!(shipped.from(&["backup", "verify"]).is_err());

    shipped.run(&["backup", "now", "--accept-timeline"])?;
    shipped.run(&["backup", "status", "--check"])?;
    shipped.from(&["backup", "verify"])?;
    Ok(())
}
