//! Proves the backup: by a restore into nowhere, or by checksums where the member cannot restore.
//!
//! The restore is `etcdctl backup verify` of this very binary, in a process of its own. So the proof takes
//! the way that operators will take, its memory is given back, and nothing that it meets ends the member.

use std::{
    fs::{self, File},
    os::unix::{fs::DirBuilderExt, process::CommandExt},
    path::PathBuf,
    process::{Child, Command, ExitStatus, Stdio},
    sync::Arc,
    time::Duration,
};

use ::backup::{
    info::Info,
    names::{Object, Proof},
    plan::Plan,
    shipper::Answer,
};
use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use parking_lot::Mutex;

use super::{base, objects::Objects};
use crate::{clock::unix_ms, handle::Handle};

/// The folder of a restore, beside `snap` in the data dir: the one place that a member is sure to have.
const FOLDER: &str = "backup-verify";
/// A restore begins if the disk has room for so many stores: the image, the store made of it, and what
/// the member writes meanwhile.
const STORES: u64 = 3;
/// It is ended when less room than this is left: four files of the log.
const ROOM_MIN_BYTES: u64 = 256 << 20;
/// Memory that a restore takes beside an index like the member's.
const MEMORY_BYTES: u64 = 256 << 20;
/// How often it is looked after.
const LOOK: Duration = Duration::from_millis(100);

/// The arguments of a trial restore.
#[derive(Clone)]
pub(super) struct Verifier {
    url: String,
    key_file: Option<PathBuf>,
    folder: PathBuf,
    /// Held during a proof: one of an earlier leadership may still use the folder.
    turn: Arc<Mutex<()>>,
}

impl Verifier {
    /// Removes what a restore has left that ended with its member.
    pub(super) fn new(handle: &Handle, url: String, key_file: Option<PathBuf>) -> Verifier {
        let folder = handle.snap_dir().with_file_name(FOLDER);
        let _none = fs::remove_dir_all(&folder);
        Verifier { url, key_file, folder, turn: Arc::default() }
    }

    /// Proves the newest state as well as this member can, and tells the log.
    pub(super) fn run(&self, handle: &Handle, objects: &Objects, plan: &Plan) -> Result<()> {
        let _turn = self.turn.lock();
        let size = handle.store().backend().size()?;
        let room = size.counted().max(size.in_use) * STORES + ROOM_MIN_BYTES;
        let (how, proven) = if objects.keys.encrypt() && !objects.keys.decrypt() {
            ("checksums", check(objects, plan))
        } else if executor::is_embedded() {
            // The executable of this process has no `etcdctl` to run.
            ("checksums", check(objects, plan))
        } else if size.room < room {
            tracing::warn!(
                needed = room,
                free = size.room,
                "not enough free disk space for a test restore; verifying the backup by \
                 checksums only"
            );
            ("checksums", check(objects, plan))
        } else if lacks_memory(|name| fs::read_to_string(format!("/sys/fs/cgroup/{name}")).ok()) {
            tracing::warn!(
                "not enough memory in the container for a test restore; verifying the backup \
                 by checksums only"
            );
            ("checksums", check(objects, plan))
        } else {
            let restored = self.restore(handle, objects, plan);
            let _none = fs::remove_dir_all(&self.folder);
            ("restore", restored)
        };
        match &proven {
            Ok(()) => tracing::info!(by = how, "verified the backup"),
            Err(error) => {
                tracing::warn!(by = how, error = format!("{error:#}"), "backup verification failed")
            }
        }
        proven
    }

    fn restore(&self, handle: &Handle, objects: &Objects, plan: &Plan) -> Result<()> {
        let said = self.folder.join("errors");
        let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.folder);
        let errors = made.and_then(|()| File::create(&said));
        let errors = errors.with_context(|| format!("failed to create {}", said.display()))?;
        let mut command = self.command(plan);
        let child = executor::priority::niced(|| command.stderr(errors).spawn());
        let mut child = child.context("failed to start the test restore")?;
        // Where memory runs out, the system is to end the restore and not the member.
        let _not_allowed = fs::write(format!("/proc/{}/oom_score_adj", child.id()), "1000");
        let status = look_after(handle, objects, &mut child).inspect_err(|_| {
            let _ended = child.kill().and_then(|()| child.wait());
        })?;
        let said = fs::read_to_string(said).unwrap_or_default();
        let why = said.lines().find_map(|line| line.strip_prefix("Error: "));
        let why = why.or(said.lines().last()).unwrap_or_default();
        ensure!(status.success(), "the test restore failed ({status}): {why}");
        Ok(())
    }

    /// The process inherits the bucket's credentials in the environment.
    fn command(&self, plan: &Plan) -> Command {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("etcdctl").args(["backup", "verify", "--from", &self.url]);
        command.args(["--history", &plan.history.to_string()]);
        if let Some(file) = &self.key_file {
            command.arg("--encryption-key").arg(file);
        }
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"ETCDCTL_") {
                command.env_remove(name);
            }
        }
        command.env("TMPDIR", &self.folder).stdin(Stdio::null()).stdout(Stdio::null());
        // No `pre_exec`: it would take a fork, which stalls a member with much memory. The restore of a member
        // that is killed runs to its end, and removes its files.
        command
    }
}

/// Whether a restore might pass the limit of the container, whose files `read` returns. Kubernetes then
/// kills all its processes, the member too.
fn lacks_memory(read: impl Fn(&str) -> Option<String>) -> bool {
    let number = |name, label: &str| {
        read(name)?.lines().find_map(|line| line.strip_prefix(label)?.parse::<u64>().ok())
    };
    let figures = number("memory.max", "").zip(number("memory.stat", "anon "));
    figures.is_some_and(|(limit, used)| limit < 2 * used + MEMORY_BYTES)
}

/// Waits for the end of a restore; an error says why it is to be ended.
fn look_after(handle: &Handle, objects: &Objects, child: &mut Child) -> Result<ExitStatus> {
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        ensure!(!handle.progress().stopping(), "the member is shutting down");
        ensure!(!objects.is_late(), "the test restore timed out");
        ensure!(
            handle.store().backend().size()?.room >= ROOM_MIN_BYTES,
            "the test restore was aborted because the disk is almost full"
        );
        std::thread::sleep(LOOK);
    }
}

/// Reads every byte that a restore would, compares the checksums, and leaves a note.
fn check(objects: &Objects, plan: &Plan) -> Result<()> {
    let Plan { history, base, .. } = *plan;
    let proof = Object::Proof(history, Proof { time_ms: unix_ms(), base, is_restored: false });
    let info = objects.wait(objects.bucket.get(&Object::Info(history, base).to_string()))?;
    base::read_back(objects, Object::Image(history, base), &Info::read(&info)?)?;
    let chain: Vec<_> = plan.segments.iter().map(|(segment, _)| *segment).collect();
    if let Answer::Damaged(_, why) | Answer::Failed(why) = objects.copy(history, &chain, None)? {
        bail!(why);
    }
    objects.wait(objects.bucket.put(&proof.to_string(), Bytes::new())).map(drop)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_restore_needs_memory_for_a_second_member() {
        let lacks = |limit: &str| {
            super::lacks_memory(|name| {
                Some(
                    if name == "memory.max" { limit } else { "anon 1000000000\nfile 9\n" }
                        .to_owned(),
                )
            })
        };
        assert_eq!(["2000000000\n", "3000000000\n", "max\n"].map(lacks), [true, false, false]);
    }
}
