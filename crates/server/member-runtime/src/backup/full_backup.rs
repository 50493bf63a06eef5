//! Takes a full backup: streams a snapshot of the backend to the object storage.

use std::{
    io::{self, Write},
    sync::mpsc,
    thread,
};

use ::backup::{
    info::{self, Info},
    names::{FullBackup, Object, Timeline},
    shipper::Snapshot,
};
use anyhow::{Context, Result, bail, ensure};
use aws_lc_rs::digest::{self, SHA256};
use backend::{Bucket, ReadTx, schema, snapshot::DbSnapshot};
use bytes::Bytes;
use mvcc::Hasher;
use object_storage::{
    Put,
    envelope::{LEVEL, Sealer},
};

use super::objects::Objects;
use crate::{
    common::{Pacer, clock::unix_ms},
    disk::{self, space},
    handle::Handle,
};

/// How often to open a new read transaction if a compaction runs before the index has been walked.
const ATTEMPTS: usize = 5;
/// The chunks that may wait to be compressed.
const CHUNKS_MAX: usize = 64;

/// Uploads the snapshot of a full backup in `timeline`, and reads it back.
pub(super) fn make(
    handle: &Handle,
    objects: &Objects,
    timeline: Timeline,
    clock_ahead_ms: i64,
    about: Info,
) -> Result<Box<Snapshot>> {
    let (view, mut full_backup, mut hasher) = view(handle)?;
    full_backup.time_ms =
        full_backup.time_ms.saturating_add_signed(clock_ahead_ms.saturating_neg());
    let snapshot =
        DbSnapshot::plan_observed(&*view, true, &mut |bucket, key, value| match bucket {
            Bucket::Key => hasher.add_row(key, value),
            _ => Ok(()),
        })?;
    let hash = hasher.finish();
    drop(hasher);
    let name = Object::Snapshot(timeline, full_backup);
    let writer = objects.write(name);
    let mut sealer = Sealer::new(&objects.keys, LEVEL, Hashed::new(writer))?;
    let mut sum = digest::Context::new(&SHA256);
    let mut pacer = Pacer::over(snapshot.bytes());
    write_in_parallel(&snapshot, &mut sealer, |chunk| {
        pacer.pass(handle.progress().stopping(), chunk.len());
        if space::keeper::pins_too_much(&handle.store, &*view) {
            return Err(io::Error::other(
                "the full backup was aborted because its read transaction kept too much free \
                 space in the backend from being reused",
            ));
        }
        if objects.is_late() || handle.progress().stopping() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        sum.update(chunk);
        Ok(())
    })?;
    drop(view);
    // Append the checksum, as `etcdctl snapshot save` does.
    sealer.write_all(sum.finish().as_ref())?;
    let Hashed { target, sum, bytes } = sealer.finish()?;
    let written = objects.wait(target.into_inner().finish())?;
    ensure!(written == Put::Created, "a full backup named {name} already exists");

    let members = handle.shared().membership().members().map(member).collect();
    let info = Info {
        index: full_backup.index.0,
        term: full_backup.term.0,
        revision: full_backup.revision,
        compact_revision: hash.compact_revision,
        hash_kv: hash.hash,
        time_ms: full_backup.time_ms,
        bytes,
        sha256: go_text::hex::encode(sum.finish().as_ref()),
        members,
        recipients: objects.keys.recipients(),
        ..about
    };
    read_back(objects, name, &info)?;
    Ok(Box::new(Snapshot { timeline, full_backup, info }))
}

/// Makes a full backup valid by writing its [`Info`].
pub(super) fn publish(objects: &Objects, snapshot: &Snapshot) -> Result<FullBackup> {
    let Snapshot { timeline, full_backup, ref info } = *snapshot;
    let name = Object::Info(timeline, full_backup).to_string();
    let written = objects.wait(objects.bucket.put(&name, info.write().into()))?;
    ensure!(written == Put::Created, "an object named {name} already exists");
    tracing::info!(
        index = full_backup.index.0,
        revision = full_backup.revision,
        bytes = info.bytes,
        "completed a full backup"
    );
    Ok(full_backup)
}

/// Writes the snapshot to `target` on a second thread, because one cannot both read and compress at
/// the speed of a disk. Each chunk must pass `check` first.
fn write_in_parallel(
    snapshot: &DbSnapshot<'_>,
    target: &mut (impl Write + Send),
    mut check: impl FnMut(&[u8]) -> io::Result<()>,
) -> Result<()> {
    thread::scope(|scope| {
        let (sender, chunks) = mpsc::sync_channel::<Bytes>(CHUNKS_MAX);
        let write = move || chunks.into_iter().try_for_each(|chunk| target.write_all(&chunk));
        let writer =
            thread::Builder::new().name("backup-seal".into()).spawn_scoped(scope, write)?;
        let read = snapshot.write(&mut |chunk| {
            check(&chunk)?;
            sender.send(chunk).map_err(|_| io::ErrorKind::BrokenPipe.into())
        });
        drop(sender);
        // If the writer has failed, its error is the cause of the other.
        writer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        Ok(read?)
    })
}

/// Downloads a stored snapshot and checks its SHA-256. This needs no decryption key.
pub(super) fn read_back(objects: &Objects, snapshot: Object, info: &Info) -> Result<()> {
    let mut read = Hashed::new(io::sink());
    io::copy(&mut objects.read(snapshot)?, &mut read)?;
    let sum = go_text::hex::encode(read.sum.finish().as_ref());
    ensure!(sum == info.sha256, "{snapshot}: the stored object does not match its checksum");
    Ok(())
}

/// Returns a read transaction that includes every applied entry, its position and a hasher for its
/// rows.
fn view(handle: &Handle) -> Result<(Box<dyn ReadTx + '_>, FullBackup, Hasher)> {
    for _ in 0..ATTEMPTS {
        let near = handle.shared().store.revision();
        let began_ms = unix_ms();
        disk::flush_in_background(&handle.store);
        let view = handle.store.backend.read()?;
        let (index, term) = schema::read_consistent(&*view)?.context("the backend is empty")?;
        // At this time the state was exactly that of the snapshot, however long the flush took.
        let time_ms =
            handle.progress().appends().lock().time_of_state(index, term, began_ms, unix_ms());
        let revision = mvcc::revision_of(&*view, near)?;
        let compacted = schema::meta::read_scheduled_compact(&*view)?.unwrap_or(-1);
        if let Some(hasher) = handle.shared().store.hasher(revision, compacted) {
            return Ok((view, FullBackup { index, term, revision, time_ms }, hasher));
        }
    }
    bail!("failed to hash the key space: compactions interrupted every attempt")
}

fn member(member: &membership::Member) -> info::Member {
    info::Member {
        id: member.id.to_string(),
        name: member.name.clone(),
        peer_urls: member.peer_urls.clone(),
        client_urls: member.client_urls.clone(),
        is_learner: member.is_learner,
    }
}

/// A writer that hashes and counts the bytes that pass through it.
struct Hashed<W> {
    target: W,
    sum: digest::Context,
    bytes: u64,
}

impl<W> Hashed<W> {
    fn new(target: W) -> Hashed<W> {
        Hashed { target, sum: digest::Context::new(&SHA256), bytes: 0 }
    }
}

impl<W: Write> Write for Hashed<W> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let written = self.target.write(data)?;
        self.sum.update(&data[..written]);
        self.bytes += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.target.flush()
    }
}
