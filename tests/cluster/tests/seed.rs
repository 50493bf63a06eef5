//! Tests of what a new cluster starts with: `--restore-from` and `--root-password-file`.

use std::{fs, net::SocketAddr, os::unix::process::CommandExt, time::Duration};

use anyhow::{Result, ensure};
use cluster::{
    advice::Shell,
    binary::Binary,
    cluster::until,
    http,
    process::{self, Process},
};

const LIMIT: Duration = Duration::from_secs(120);
const SECRET_KEY: &str =
    include_str!("../../../crates/recovery/object-storage/src/envelope/testdata/key.txt");
const PUBLIC_KEY: &str = "age17qasrl0s0c4xh4s2pva7dyuqy8pnhyrxzqkw6pccf7cfldkd45asmj4j7k";
const ETCD_SNAPSHOT: &[u8] =
    include_bytes!("../../../crates/storage/backend/src/bbolt/testdata/etcd-3.5.snap");
const BACKUP: &str = "--backup-url=file://DIR/backup --backup-encryption-key=DIR/key";
const PASSWORD: &str = "--root-password-file=DIR/password";

/// Members that all have the same flags, as in a StatefulSet.
struct Installation {
    running: Vec<Process>,
    /// The peer, client and metrics addresses of each member.
    addresses: Vec<[SocketAddr; 3]>,
    shell: Shell,
}

impl Installation {
    fn new(members: usize) -> Result<Installation> {
        let reserve = |_| [(); 3].map(|()| test_ports::reserve().unwrap());
        let addresses = (0..members).map(reserve).collect();
        Ok(Installation { running: Vec::new(), addresses, shell: Shell::new()? })
    }

    /// Kills the members, and starts them with `flags`, in which `DIR/` is the working directory.
    fn restart(&mut self, flags: &str) -> Result<()> {
        self.running.drain(..).for_each(|mut member| member.kill());
        self.start_others(flags)
    }

    fn start_others(&mut self, flags: &str) -> Result<()> {
        let members = self.addresses.iter().enumerate();
        let list = members.clone().map(|(n, [peer, ..])| format!("m{n}=http://{peer}"));
        let list = Vec::from_iter(list).join(",");
        let dir = self.shell.file("");
        for (n, [peer, client, metrics]) in members.skip(self.running.len()) {
            let line = format!(
                "--auto-membership --name=m{n} --data-dir=DIR/data/m{n} --initial-cluster={list} \
                 --listen-peer-urls=http://{peer} --initial-advertise-peer-urls=http://{peer} \
                 --listen-client-urls=http://{client} --advertise-client-urls=http://{client} \
                 --listen-metrics-urls=http://{metrics} --bcrypt-cost=4 {flags}"
            );
            let args = line.split_whitespace().map(|it| it.replace("DIR/", &dir.to_string_lossy()));
            let mut command = process::command(Binary::under_test()?.path);
            command.arg0("etcd").args(args).env("TMPDIR", dir.join("missing"));
            self.running.push(Process::start(command, &dir.join(format!("m{n}.log")))?);
        }
        Ok(())
    }

    fn lose_data_and_restart(&mut self, flags: &str) -> Result<()> {
        self.running.drain(..).for_each(|mut member| member.kill());
        fs::remove_dir_all(self.shell.file("data"))?;
        self.restart(flags)
    }

    /// Returns an `etcdctl` command for the last member, which is the founder only if it is alone.
    fn line(&self, words: &str) -> String {
        format!("etcdctl --endpoints={} {words}", self.addresses.last().unwrap()[1])
    }

    async fn ctl(&self, words: &str) -> Result<String> {
        self.readiness(self.addresses.len() - 1, 200, "").await?;
        let run = async || self.shell.run(&self.line(words), "").await?.success();
        Ok(until(run, LIMIT).await?.stdout.trim().to_owned())
    }

    async fn revision(&self) -> Result<i64> {
        let json: serde_json::Value = serde_json::from_str(&self.ctl("get k -w json").await?)?;
        Ok(json["header"]["revision"].as_i64().unwrap())
    }

    async fn timeline(&self) -> Result<String> {
        let json: serde_json::Value =
            serde_json::from_str(&self.ctl("backup status -w json").await?)?;
        Ok(json[0]["history"].as_str().unwrap().to_owned())
    }

    async fn readiness(&self, member: usize, status: u16, text: &str) -> Result<()> {
        let host = self.addresses[member][2].to_string();
        let ask = async || {
            let response = http::ask(&host, "GET /readyz", &[], "").await?;
            ensure!(response.status == status && response.body.contains(text), response.body);
            Ok(())
        };
        until(ask, LIMIT).await
    }

    async fn waits_because(&self, reason: &str) -> Result<()> {
        self.readiness(0, 503, reason).await
    }

    async fn exits_because(&mut self, reason: &str) -> Result<()> {
        let status = self.running[0].wait(LIMIT).await?;
        let log = process::read_log(&self.shell.file("m0.log"));
        ensure!(!status.success() && log.contains(reason), log);
        Ok(())
    }
}

#[tokio::test]
async fn a_backup_gives_way_only_to_its_latest_state_or_to_a_new_request() -> Result<()> {
    let mut it = Installation::new(1)?;
    let from = |value: &str| format!("{BACKUP} --restore-from={value}");
    fs::write(it.shell.file("key"), PUBLIC_KEY)?;
    it.restart(&from("latest"))?;
    it.waits_because("--restore-from takes").await?;
    it.restart(BACKUP)?;
    for words in ["put k first", "backup now", "put k second", "backup now"] {
        it.ctl(words).await?;
    }
    it.restart(&from("latest"))?;
    it.exits_because("nothing was restored").await?;

    for flags in [BACKUP.to_owned(), from("DIR/snapshot")] {
        it.lose_data_and_restart(&flags)?;
        it.waits_because("set --restore-from=latest").await?;
    }
    it.restart(&from("2001-01-01T00:00:00Z"))?;
    it.waits_because("later:   index:").await?;
    it.restart(&from("revision:2"))?;
    it.waits_because("secret key").await?;
    fs::write(it.shell.file("key"), SECRET_KEY)?;
    assert_eq!(it.ctl("get k --print-value-only").await?, "first");
    assert_eq!(
        fs::read_to_string(it.shell.file("data/m0/oxetcd.restore-from"))?.trim(),
        "\"revision:2\""
    );
    it.ctl("put k third").await?;
    let spare = it.shell.file("data/m0/member/snap/db.adopted");
    assert!(!spare.exists());
    // A kill just after the import leaves this file.
    fs::write(&spare, "")?;
    it.restart(&from("revision:2"))?;
    it.ctl("backup now").await?;
    assert!(!spare.exists());
    let revision = it.revision().await?;

    it.lose_data_and_restart(&from("revision:2"))?;
    it.waits_because("already restored").await?;
    // The latest state would be ambiguous if the restored cluster had not continued the backup.
    it.restart(&from("latest"))?;
    assert_eq!(it.ctl("get k --print-value-only").await?, "third");
    assert!(it.revision().await? > revision);
    Ok(())
}

#[tokio::test]
async fn a_rehearsal_does_not_take_over_what_production_restores() -> Result<()> {
    let mut prod = Installation::new(1)?;
    let mut staging = Installation::new(1)?;
    let url = format!("file://{}", prod.shell.file("backup").display());
    let from = |value: &str| format!("--backup-url={url} --restore-from={value}");
    prod.restart(&format!("--backup-url={url}"))?;
    for words in ["put k first", "put k second", "backup now"] {
        prod.ctl(words).await?;
    }
    prod.running.drain(..).for_each(|mut member| member.kill());

    // The second installation first only reads the backup, and then is given it as its own.
    let list = async || prod.shell.run("find backup", "").await?.success();
    let before = list().await?.stdout;
    staging.restart(&from(&format!("latest@{url}")))?;
    staging.waits_because("for a copy, unset --backup-url").await?;
    staging.restart(&format!("--restore-from=latest@{url}"))?;
    assert_eq!(staging.ctl("get k --print-value-only").await?, "second");
    assert_eq!(list().await?.stdout, before);
    staging.lose_data_and_restart(&from("revision:3"))?;
    for words in ["put k rehearsal", "backup now"] {
        staging.ctl(words).await?;
    }
    staging.running.drain(..).for_each(|mut member| member.kill());

    // The revision is from before the rehearsal.
    prod.lose_data_and_restart(&from("revision:3"))?;
    assert_eq!(prod.ctl("get k --print-value-only").await?, "second");
    prod.ctl("backup now").await?;
    let timeline = prod.timeline().await?;

    // The rehearsal could be production at new addresses.
    prod.lose_data_and_restart(&from("latest"))?;
    prod.waits_because(&format!("@{timeline}")).await?;
    prod.restart(&from(&format!("latest@{timeline}")))?;
    assert_eq!(prod.ctl("get k --print-value-only").await?, "second");
    Ok(())
}

#[tokio::test]
async fn no_cluster_is_founded_while_the_backup_cannot_be_read() -> Result<()> {
    let mut it = Installation::new(1)?;
    let down = test_ports::reserve()?;
    it.restart(&format!(
        "--backup-url=s3://b/p?endpoint=http://{down}&credentials=anonymous&timeout=1s"
    ))?;
    it.waits_because("cannot tell whether the backup holds data").await
}

#[tokio::test]
async fn a_snapshot_reaches_all_members_once_it_is_complete() -> Result<()> {
    let mut it = Installation::new(3)?;
    fs::write(it.shell.file("snapshot"), &ETCD_SNAPSHOT[..10_000])?;
    it.restart("--restore-from=DIR/snapshot")?;
    it.waits_because("truncated").await?;
    fs::write(it.shell.file("snapshot"), &ETCD_SNAPSHOT[..ETCD_SNAPSHOT.len() - 32])?;
    it.waits_because("use a file of `etcdctl snapshot save`").await?;
    fs::write(it.shell.file("snapshot"), ETCD_SNAPSHOT)?;
    let keys = it.ctl("get '' --prefix --keys-only").await?;
    let revision = it.revision().await?;
    assert!(!keys.is_empty());

    // Replacing the volumes one at a time would keep the old data.
    it.running.pop().unwrap().kill();
    fs::remove_dir_all(it.shell.file("data/m2"))?;
    it.start_others("--restore-from=DIR/other")?;
    it.readiness(2, 503, "nothing was restored").await?;

    // A rollback brings the value back, also to a member that has joined without it.
    for flags in ["", "--restore-from=DIR/snapshot"] {
        it.restart(flags)?;
        assert_eq!(it.ctl("get '' --prefix --keys-only").await?, keys);
    }

    it.addresses.truncate(1);
    it.lose_data_and_restart("--restore-from=file://DIR/snapshot")?;
    assert_eq!(it.ctl("get '' --prefix --keys-only").await?, keys);
    let hook = format!("etcdutl resize --initial-cluster=m0=http://{}", it.addresses[0][0]);
    let same = format!("{hook} --restore-from=file://{}", it.shell.file("snapshot").display());
    it.shell.run(&same, "").await?.success()?;
    let other = it.shell.run(&format!("{hook} --restore-from=latest"), "").await?;
    assert!(!other.succeeded && other.transcript.contains("cannot restore"));
    assert!(it.revision().await? > revision);
    Ok(())
}

#[tokio::test]
async fn the_root_password_applies_only_while_authentication_is_disabled() -> Result<()> {
    let mut it = Installation::new(3)?;
    fs::write(it.shell.file("password"), "\u{feff}one \r\n  \r\n")?;
    it.restart(PASSWORD)?;
    let intrude = async || {
        let output = it.shell.run(&it.line("put k anonymous"), "").await?;
        assert!(!output.succeeded);
        ensure!(output.transcript.contains("user name is empty"), output.transcript);
        Ok(())
    };
    until(intrude, LIMIT).await?;

    fs::write(it.shell.file("password"), "two")?;
    it.restart(PASSWORD)?;
    it.ctl("--user=root:one auth disable").await?;
    it.restart(PASSWORD)?;
    assert!(it.ctl("--user=root:two auth status").await?.contains("true"));
    Ok(())
}

#[tokio::test]
async fn authentication_is_not_enabled_for_a_root_that_could_not_log_in() -> Result<()> {
    let mut it = Installation::new(1)?;
    let key =
        include_str!("../../../crates/server/member-runtime/src/auth/jwt/testdata/p256_pub.pem");
    let key_file = it.shell.file("jwt.pub");
    fs::write(&key_file, key)?;
    let verify_only = format!("--auth-token=jwt,sign-method=ES256,pub-key={}", key_file.display());
    for (contents, flag, reason) in [
        ("one\n", verify_only.as_str(), "has no priv-key"),
        ("\n", "", "1 to 72 bytes"),
        ("one\n# for production\n", "", "several lines"),
        ("one\n", "--auth-token=", "--auth-token is empty"),
    ] {
        fs::write(it.shell.file("password"), contents)?;
        it.restart(&format!("{PASSWORD} {flag}"))?;
        it.exits_because(reason).await?;
    }
    fs::write(it.shell.file("password"), "two\n")?;
    it.restart(PASSWORD)?;
    assert!(it.ctl("--user=root:two auth status").await?.contains("true"));
    Ok(())
}

#[tokio::test]
async fn a_root_without_a_password_gets_one_unless_it_could_lose_a_role() -> Result<()> {
    let mut it = Installation::new(1)?;
    it.restart("")?;
    for words in ["user add root --no-password", "role add shop", "user grant-role root shop"] {
        it.ctl(words).await?;
    }
    fs::write(it.shell.file("password"), "one\n")?;
    it.restart(PASSWORD)?;
    it.exits_because("was added with --no-password").await?;
    it.restart("")?;
    it.ctl("user revoke-role root shop").await?;
    it.restart(PASSWORD)?;
    assert!(it.ctl("--user=root:one auth status").await?.contains("true"));
    assert!(it.ctl("--user=root:one user get root").await?.ends_with("Roles: root"));
    Ok(())
}

#[tokio::test]
async fn a_doubtful_password_file_stops_no_member_once_authentication_is_enabled() -> Result<()> {
    let mut it = Installation::new(3)?;
    fs::write(it.shell.file("password"), "\u{feff}one \n# for production\n")?;
    it.restart("")?;
    it.ctl("user add root:two").await?;
    it.ctl("auth enable").await?;

    // A member that has lost its data learns only from the others that authentication is enabled.
    it.running.drain(..).for_each(|mut member| member.kill());
    fs::remove_dir_all(it.shell.file("data/m2"))?;
    it.restart(PASSWORD)?;
    for member in 0..3 {
        it.readiness(member, 200, "").await?;
    }
    let log = process::read_log(&it.shell.file("m2.log"));
    assert!(log.contains("--root-password-file is invalid: it has several lines"), "{log}");
    assert!(it.ctl("--user=root:two auth status").await?.contains("true"));
    Ok(())
}

#[tokio::test]
async fn etcdctl_reads_a_password_file_from_standard_input_as_it_was_meant() -> Result<()> {
    let mut it = Installation::new(1)?;
    it.restart("")?;
    fs::write(it.shell.file("marked"), "\u{feff}one \r\n")?;
    fs::write(it.shell.file("twice"), "\u{feff}two\r\ntwo\r\n")?;
    it.ctl("user add root --interactive=false <marked").await?;
    it.ctl("user add shop <twice").await?;
    for contents in [&b"\xff\xfeo\0n\0e\0\n\0"[..], b"o\0n\0e\0\n\0", b"\xe4ne\n"] {
        fs::write(it.shell.file("other"), contents)?;
        let line = it.line("user passwd root --interactive=false <other");
        let output = it.shell.run(&line, "").await?;
        assert!(!output.succeeded && output.transcript.contains("not in UTF-8"));
    }
    let output = it.shell.run(&it.line("user add words --interactive=false"), "a b").await?;
    assert!(output.succeeded && output.transcript.contains("ends at the first blank"));

    it.ctl("auth enable").await?;
    it.ctl("--user=root:one user list").await?;
    it.ctl("--user=root user list <marked").await?;
    it.ctl("--user=shop:two user get shop").await?;
    Ok(())
}

#[tokio::test]
async fn a_leftover_wal_directory_is_named_as_the_obstacle() -> Result<()> {
    let mut it = Installation::new(1)?;
    it.restart("--wal-dir=DIR/wal")?;
    it.ctl("put k saved").await?;
    it.ctl("snapshot save snapshot").await?;
    it.lose_data_and_restart("--wal-dir=DIR/wal --restore-from=DIR/snapshot")?;
    it.exits_because("wal has the WAL of an earlier member").await?;
    fs::remove_dir_all(it.shell.file("wal"))?;
    it.restart("--wal-dir=DIR/wal --restore-from=DIR/snapshot")?;
    assert_eq!(it.ctl("get k --print-value-only").await?, "saved");
    Ok(())
}
