//! Tests the `etcdctl backup` commands against a member that uploads its backup to a directory.

mod health;
mod keys;
mod kubernetes;
mod restore;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, Result, ensure};
use client::{client::Client, config::Config, endpoint::Endpoint};
use cluster::process::stdout_of;
use conformance::{
    PATIENCE,
    member::Member,
    tool::{etcdctl, oxetcd, printed},
};
use serde_json::Value;
use tempfile::TempDir;

const TESTDATA: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../crates/recovery/object-storage/src/envelope/testdata"
);

/// A member with a continuous backup, and the directory of that backup.
struct Shipped {
    member: Member,
    url: String,
    bucket: TempDir,
}

impl Shipped {
    async fn start() -> Result<Shipped> {
        Shipped::with(&[]).await
    }

    async fn with(flags: &[&str]) -> Result<Shipped> {
        let bucket = tempfile::tempdir()?;
        let url = format!("file://{}", bucket.path().display());
        let member = Member::under_test(&[flags, &[&format!("--backup-url={url}")]].concat()).await;
        let shipped = Shipped { member, url, bucket };
        // Nothing can be restored before the first full backup.
        let deadline = tokio::time::Instant::now() + PATIENCE;
        while shipped.json(&["backup", "status"])?[0]["doing"] != "shipping" {
            ensure!(tokio::time::Instant::now() < deadline, "the backup does not begin");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(shipped)
    }

    /// Runs etcdctl, and returns its output whether or not it succeeds.
    fn any(&self, words: &[&str]) -> Result<String> {
        Ok(printed(&etcdctl(&self.member, words, b"")?))
    }

    /// Runs etcdctl, which must succeed, and returns its output.
    fn run(&self, words: &[&str]) -> Result<String> {
        let output = etcdctl(&self.member, words, b"")?;
        ensure!(output.status.success(), "{words:?}: {}", printed(&output));
        Ok(printed(&output))
    }

    /// Like [`Shipped::run`], with `--from` set to the backup's URL.
    fn from(&self, words: &[&str]) -> Result<String> {
        self.run(&[words, &["--from", &self.url]].concat())
    }

    fn json(&self, words: &[&str]) -> Result<Value> {
        let text = self.run(&[words, &["-w", "json"]].concat())?;
        serde_json::from_str(&text).with_context(|| format!("{words:?}: {text}"))
    }

    /// Keeps writing until the backup status satisfies `is_wanted`, and returns it.
    async fn write_until(&self, is_wanted: impl Fn(&Value) -> bool) -> Result<Value> {
        let deadline = tokio::time::Instant::now() + PATIENCE;
        loop {
            self.shipped().await?;
            let status = self.json(&["backup", "status"])?[0].take();
            if is_wanted(&status) {
                return Ok(status);
            }
            ensure!(tokio::time::Instant::now() < deadline, "{status}");
        }
    }

    fn newest(&self, kind: &str) -> Result<PathBuf> {
        newest(self.bucket.path(), kind)
    }

    /// Copies the backup. A running member would merge and delete segments in the meantime.
    fn copy(&mut self) -> Result<TempDir> {
        let directory = tempfile::tempdir()?;
        let mut copy = Command::new("cp");
        copy.arg("-rT").args([self.bucket.path(), directory.path()]);
        self.member.while_paused(|| stdout_of(&mut copy))?;
        Ok(directory)
    }

    /// Runs `etcdutl restore`, and returns its output.
    fn restore(&self, data_dir: &Path, words: &[&str]) -> Result<String> {
        let mut command = Command::new(oxetcd()?);
        command.args(["utl", "restore", "--from", &self.url, "--data-dir"]).arg(data_dir);
        Ok(printed(&command.args(words).output()?))
    }

    async fn http(&self, line: &str) -> Result<String> {
        Ok(cluster::http::ask(&self.member.address, line, &[], "").await?.body)
    }

    /// Waits until the backup has all writes that have been acknowledged so far. Returns the time
    /// of the call.
    async fn shipped(&self) -> Result<String> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
        let client = client_of(&self.member).await?;
        let deadline = tokio::time::Instant::now() + PATIENCE;
        loop {
            // The backup's time advances with writes.
            self.run(&["put", "clock", "ticks"])?;
            let status = client.backup_status(Default::default()).await?;
            if u128::from(status.time_ms) > now.as_millis() {
                let now = now.as_millis() as i64;
                return Ok(go_text::moment::format(now * 1_000_000));
            }
            ensure!(tokio::time::Instant::now() < deadline, "nothing is shipped: {status:?}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

/// Returns the newest entry in the `base` or `log` directory of a backup's newest timeline.
fn newest(backup: &Path, kind: &str) -> Result<PathBuf> {
    let last = |directory: PathBuf| {
        let paths = fs::read_dir(directory)?.flatten().map(|entry| entry.path());
        // Incomplete uploads have this character in their names.
        paths.filter(|path| !path.to_string_lossy().contains('#')).max().context("an object")
    };
    last(last(backup.join("v1"))?.join(kind))
}

/// Adds a segment whose predecessors are missing to a backup that no member writes, and returns its
/// path.
fn add_gap(backup: &Path) -> Result<PathBuf> {
    let newest = newest(backup, "log")?;
    let name = newest.file_name().context("no name")?.to_string_lossy();
    let later = newest.with_file_name(format!("0000000000100000-0000000000100000{}", &name[33..]));
    fs::copy(&newest, &later)?;
    Ok(later)
}

/// Writes the public key of the secret key in the file `secret` to the file `to`, and returns it.
fn install_public_key(secret: &str, to: &Path) -> Result<String> {
    let text = fs::read_to_string(secret)?;
    let public = text.split_whitespace().find(|word| word.starts_with("age1")).context("a key")?;
    fs::write(to, public)?;
    Ok(public.to_owned())
}

async fn client_of(member: &Member) -> Result<Client> {
    let endpoint = Endpoint::parse(&member.client_url());
    Ok(Client::new(Config::new(vec![endpoint])).await?)
}

#[tokio::test]
async fn the_backup_is_listed_and_can_be_restored() -> Result<()> {
    let shipped = Shipped::start().await?;
    shipped.run(&["put", "a", "1"])?;
    let now = shipped.json(&["backup", "now"])?;
    ensure!(now["base"].is_string() && now["member_id"].is_string(), "{now}");
    shipped.shipped().await?;

    let status = shipped.json(&["backup", "status"])?;
    let of_member = &status[0];
    assert_eq!(of_member["doing"], "shipping", "{status}");
    assert_eq!(of_member["url"], shipped.url, "{status}");
    assert_eq!(of_member["failures"], 0, "{status}");
    ensure!(of_member["revision"].as_u64() >= Some(2), "{status}");
    let simple = shipped.run(&["backup", "status"])?;
    ensure!(simple.contains(", shipping, "), "{simple}");
    let table = shipped.run(&["backup", "status", "--cluster", "-w", "table"])?;
    ensure!(table.contains(" ENDPOINT ") && table.contains(" shipping "), "{table}");
    let fields = shipped.run(&["backup", "status", "-w", "fields"])?;
    ensure!(fields.contains("\"Doing\" : \"shipping\"\n"), "{fields}");

    let from = ["--from", &shipped.url];
    let spans = shipped.json(&[&["backup", "ls"], &from[..]].concat())?;
    assert_eq!(spans.as_array().context("a list")?.len(), 1, "{spans}");
    assert_eq!(spans[0]["history"], of_member["history"]);
    ensure!(spans[0]["bases"].as_u64() >= Some(2), "the first, and that of `now`: {spans}");
    let text = shipped.from(&["backup", "ls"])?;
    ensure!(text.contains(", revisions 1 to "), "{text}");

    let verified = shipped.json(&[&["backup", "verify"], &from[..]].concat())?;
    ensure!(verified["hashes"].as_u64() >= Some(1), "{verified}");
    ensure!(verified["revision"].as_u64() >= of_member["revision"].as_u64(), "{verified}");
    let text = shipped.from(&["backup", "verify"])?;
    ensure!(text.starts_with("The backup can be restored: revision "), "{text}");
    Ok(())
}

#[tokio::test]
async fn keys_are_returned_unchanged() -> Result<()> {
    let shipped = Shipped::start().await?;
    for (key, value) in [("shop/a", "1"), ("shop/b", "2"), ("shop/c", "3"), ("other", "4")] {
        shipped.run(&["put", key, value])?;
    }
    let time = shipped.shipped().await?;
    shipped.run(&["put", "shop/a", "changed"])?;
    shipped.run(&["del", "shop/b"])?;
    shipped.run(&["put", "shop/new", "5"])?;
    shipped.run(&["put", "other", "changed"])?;
    // The backup must extend past these changes.
    shipped.shipped().await?;
    let get = |key: &str| shipped.run(&["get", "--prefix", "--print-value-only", key]);
    let back = |words: &[&str]| {
        shipped.from(&[&["backup", "restore-keys", "--at", &time], words].concat())
    };

    // A dry run changes nothing, and without a terminal a restore needs --yes.
    let seen = back(&["shop/", "--prefix", "--dry-run"])?;
    ensure!(seen.contains("~ shop/a\n") && seen.contains("+ shop/b\n"), "{seen}");
    ensure!(seen.contains("1 key is newer than the restore point and will be kept"), "{seen}");
    assert_eq!(get("shop/")?, "changed\n3\n5\n");
    let from = ["--from", &shipped.url];
    let refused =
        shipped.any(&[&["backup", "get-back", "shop/a", "--at", &time], &from[..]].concat())?;
    ensure!(refused.contains("add --yes") && refused.ends_with("exit 128\n"), "{refused}");

    // Restore a single key.
    back(&["shop/a", "--yes"])?;
    assert_eq!(get("shop/")?, "1\n3\n5\n");
    // Restore the others. Newer keys are deleted only on request.
    let written = back(&["shop/", "--prefix", "--yes", "--max-txn-ops", "1"])?;
    ensure!(written.contains("Keys restored: 1"), "{written}");
    assert_eq!(get("shop/")?, "1\n2\n3\n5\n");
    back(&["shop/", "--prefix", "--yes", "--delete-newer"])?;
    assert_eq!(get("shop/")?, "1\n2\n3\n");
    assert_eq!(get("other")?, "changed\n");
    let nothing = back(&["shop/", "--prefix", "--yes"])?;
    ensure!(nothing.starts_with("0 keys are to be changed"), "{nothing}");
    Ok(())
}

#[tokio::test]
async fn impossible_commands_report_the_reason() -> Result<()> {
    let member = Member::under_test(&[]).await;
    let output = |words: &[&str]| anyhow::Ok(printed(&etcdctl(&member, words, b"")?));
    for command in ["status", "now"] {
        let text = output(&["backup", command])?;
        ensure!(
            text.contains("start it with --backup-url") && text.ends_with("exit 1\n"),
            "{text}"
        );
    }
    let empty = tempfile::tempdir()?;
    let url = format!("file://{}", empty.path().display());
    for (words, expected) in [
        (&["backup", "ls"][..], "--from is required"),
        (&["backup", "ls", "--from", &url], "no backup found at"),
        (&["backup", "verify", "--from", &url], "no backup"),
        (&["backup", "get-back", "--yes", "--from", &url], "expects at least one key"),
        (&["backup", "get-back", "a", "--yes", "--from", &url], "use --at or --revision"),
        (&["backup", "get-back", "a", "--yes", "--at", "noon", "--from", &url], "invalid --at"),
        (&["backup", "get-back", "a", "--yes", "--at", "", "--from", &url], "invalid --at"),
    ] {
        let text = output(words)?;
        ensure!(text.contains(expected) && text.contains("exit "), "{words:?}: {text}");
    }
    Ok(())
}

#[tokio::test]
async fn with_authentication_enabled_only_root_has_access() -> Result<()> {
    let shipped = Shipped::start().await?;
    for line in [
        "user add root:secret",
        "user grant-role root root",
        "user add guest:secret",
        "auth enable",
    ] {
        shipped.run(&line.split(' ').collect::<Vec<_>>())?;
    }
    for command in ["status", "now"] {
        let text = shipped.any(&["--user", "guest:secret", "backup", command])?;
        ensure!(text.contains("permission denied") && text.ends_with("exit 1\n"), "{text}");
        let text = shipped.any(&["backup", command])?;
        ensure!(text.contains("user name is empty") && text.ends_with("exit 1\n"), "{text}");
        shipped.run(&["--user", "root:secret", "backup", command])?;
    }
    Ok(())
}

#[tokio::test]
async fn a_member_verifies_its_backup_by_restoring_it() -> Result<()> {
    let shipped = Shipped::with(&["--backup-verify-interval=1s"]).await?;
    let status = shipped
        .write_until(|status| {
            status["restored"].is_string() && status["segments"].as_u64() > Some(5)
        })
        .await?;
    assert_eq!(status["failures"], 0, "{status}");
    let listed = shipped.from(&["backup", "ls"])?;
    ensure!(listed.contains("verified by a test restore at 2"), "{listed}");
    ensure!(shipped.http("GET /metrics").await?.contains("\noxetcd_backup_restored_age_seconds "));
    // A hash is computed in the background, and uploaded with a later write.
    let deadline = tokio::time::Instant::now() + PATIENCE;
    while shipped.json(&["backup", "verify", "--from", &shipped.url])?["hashes"].as_u64() < Some(2)
    {
        ensure!(tokio::time::Instant::now() < deadline, "only the full backup has a hash");
        shipped.shipped().await?;
    }
    // The next test restore finds the corruption, and the member takes a new full backup. The file
    // is replaced in one step, because a test restore may be reading it.
    tempfile::NamedTempFile::new()?.persist(shipped.newest("base")?.join("db"))?;
    let status = shipped.write_until(|status| status["bases"].as_u64() >= Some(2)).await?;
    ensure!(status["last_error"].to_string().contains("it is empty"), "{status}");
    // The other members learn of it from a marker, which the next successful test restore
    // overrides.
    let full_backup = shipped.newest("base")?;
    let mut objects =
        fs::read_dir(full_backup.ancestors().nth(2).context("a timeline")?)?.flatten();
    ensure!(objects.any(|it| it.file_name().to_string_lossy().starts_with("verify-failed-")));
    shipped.write_until(|status| status["verify_error"] == "").await?;
    shipped.from(&["backup", "verify"])?;
    Ok(())
}

#[tokio::test]
async fn a_member_with_only_a_public_key_merges_and_verifies_backups() -> Result<()> {
    let secret = &format!("{TESTDATA}/key.txt");
    let public = tempfile::NamedTempFile::new()?;
    install_public_key(secret, public.path())?;
    let key = format!("--backup-encryption-key={}", public.path().display());
    // Segments are combined only if there are several between two listings, and each verification
    // causes an additional listing. At the default upload interval, there may never be more than
    // one.
    let flags = [&key, "--backup-verify-interval=1s", "--backup-upload-interval=100ms"];
    let shipped = Shipped::with(&flags).await?;
    let status = shipped
        .write_until(|status| status["deleted"] != 0 && status["checked"].is_string())
        .await?;
    ensure!(status["failures"] == 0 && status["restored"].is_null(), "{status}");
    // The holder of the secret key restores, and the member learns of it at its next listing.
    shipped.from(&["backup", "verify", "--encryption-key", secret])?;
    shipped.run(&["backup", "now"])?;
    shipped.write_until(|status| status["restored"].is_string()).await?;
    Ok(())
}

#[tokio::test]
async fn a_restore_skips_a_corrupt_full_backup_and_restores_v2_keys() -> Result<()> {
    let mut shipped = Shipped::with(&["--enable-v2"]).await?;
    shipped.http("PUT /v2/keys/old?value=kept").await?;
    shipped.run(&["backup", "now"])?;
    shipped.http("PUT /v2/keys/new?value=replayed").await?;
    shipped.run(&["backup", "now"])?;
    shipped.shipped().await?;
    shipped.member.kill();
    // The path has a trailing slash, as after shell completion.
    let data_dir = shipped.member.data_dir().join("");
    fs::remove_dir_all(&data_dir)?;
    let output = shipped.restore(&data_dir, &["--revision", "9999"])?;
    ensure!(
        output.contains("revision 9999: the backup ends before it") && !data_dir.exists(),
        "{output}"
    );

    fs::write(shipped.newest("base")?.join("db"), "")?;
    // The last entry is in a merged segment and in one of its parts until the member has deleted
    // that.
    let newest = shipped.newest("log")?;
    let names = fs::read_dir(newest.with_file_name(""))?.flatten().map(|entry| entry.file_name());
    let mut last: Vec<_> =
        names.flat_map(|name| name.into_string()).filter(|it| !it.contains('#')).collect();
    let end = last.iter().map(|name| name[17..33].to_owned()).max().context("a segment")?;
    last.retain(|name| name[17..33] == end);
    // Add an empty object that claims to be the merge of all segments.
    fs::write(newest.with_file_name(format!("{:016x}{}", 1, &last[0][16..])), "")?;
    let output = shipped.restore(&data_dir, &[])?;
    ensure!(output.matches("skipped: ").count() == 2 && !output.contains("exit "), "{output}");
    assert_eq!(fs::read_dir(&data_dir)?.count(), 1);

    last.iter().try_for_each(|name| fs::write(newest.with_file_name(name), ""))?;
    let output = shipped.any(&["backup", "verify", "--from", &shipped.url])?;
    ensure!(output.contains("is truncated. To accept a nearby restore point"), "{output}");

    shipped.member.restart().await?;
    let keys = shipped.http("GET /v2/keys").await?;
    ensure!(keys.contains("\"kept\"") && keys.contains("\"replayed\""), "{keys}");
    Ok(())
}
