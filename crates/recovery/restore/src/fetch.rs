//! Reads the objects of a backup from object storage, and checks each as it arrives.

use std::{
    fs::File,
    io::{self, Read, Seek, Write},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
};

use api::ids::RaftIndex;
use aws_lc_rs::digest::{Context, SHA256};
use backup::{
    buffers::Buffers,
    catalog::Catalog,
    info::Info,
    names::{self, FullBackup, Object, Timeline, Verification},
    pack::{PART_BYTES_MAX, PackError, Parts},
    plan::{Plan, PlanError, Selection},
    segment::Segment,
    succession::{Installation, Survey},
};
use bytes::Bytes;
use object_storage::{
    Blocking, Bucket, Kind, Options, Put,
    envelope::{self, Keys, Opener},
};
use tokio::{runtime::Runtime, task::JoinHandle};
use vfs::os::WriteBehind;

use crate::{Advance, Error, Reporter};

/// The maximum size of a snapshot, which is that of a backend.
const SNAPSHOT_BYTES_MAX: u64 = 1 << 42;

pub(crate) enum Fault {
    /// The object no longer exists, as after a merge. Other objects may have its entries.
    Gone(String),
    /// The object is corrupt. Other objects may have its entries.
    Corrupt(String),
    /// No other object would help.
    Fatal(Error),
}

impl Fault {
    fn of_bucket(object: Object, error: &object_storage::Error) -> Fault {
        match error.kind {
            Kind::NotFound => Fault::Gone(error.to_string()),
            Kind::Corrupt => Fault::Corrupt(format!("{object}: {error}")),
            _ => Fault::Fatal(Error::other(error)),
        }
    }

    pub(crate) fn of_read(object: Object, error: io::Error) -> Fault {
        match error.downcast() {
            Ok(error) => Fault::of_bucket(object, &error),
            Err(error) => Fault::Fatal(Error::other(format!("{object}: {error}"))),
        }
    }
}

impl From<Error> for Fault {
    fn from(failure: Error) -> Fault {
        Fault::Fatal(failure)
    }
}

/// An object that is being downloaded in the background.
pub(crate) struct Download(JoinHandle<Result<Bytes, object_storage::Error>>);

impl Drop for Download {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A backup in object storage, and the keys that decrypt it.
pub struct Fetch {
    runtime: Runtime,
    /// Returns the location, which displays as a URL without options.
    pub bucket: Bucket,
    keys: Keys,
    pub(crate) reporter: Reporter,
    pub(crate) buffers: Buffers,
    /// The flag that cancels the work, if that runs in the background.
    cancel: Option<Arc<AtomicBool>>,
    has_found_corruption: AtomicBool,
    /// Whether the target comes from the server's `--restore-from`.
    is_for_founder: bool,
}

impl Fetch {
    /// Reads the key file, if there is one. Makes no request yet.
    pub fn open(url: &str, key_file: Option<&Path>, reporter: Reporter) -> Result<Fetch, Error> {
        let bucket = Bucket::open(url, &Options::of_process()).map_err(Error::other)?;
        let keys = key_file.map(Keys::read).transpose().map_err(Error::other)?;
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(2).enable_all().build().map_err(Error::other)?;
        let keys = keys.unwrap_or_default();
        let has_found_corruption = AtomicBool::new(false);
        Ok(Fetch {
            runtime,
            bucket,
            keys,
            reporter,
            buffers: Buffers::within(vfs::memory::memory_bytes()),
            cancel: None,
            has_found_corruption,
            is_for_founder: false,
        })
    }

    pub(crate) fn for_founder(self) -> Fetch {
        Fetch { is_for_founder: true, ..self }
    }

    /// Formats advice with its restore points in the notation that the running program accepts.
    pub(crate) fn advise(&self, advice: &impl std::fmt::Display) -> String {
        if self.is_for_founder { format!("{advice:#}") } else { advice.to_string() }
    }

    /// Makes restores decode and apply on the calling thread alone, one part at a time, and fail
    /// soon after `cancel` is set. Their buffers are those of a process with `memory_bytes`.
    pub fn in_background(self, cancel: Arc<AtomicBool>, memory_bytes: usize) -> Fetch {
        let buffers = Buffers { parts_ahead: 0, ..Buffers::within(memory_bytes) };
        Fetch { cancel: Some(cancel), buffers, ..self }
    }

    pub(crate) fn check_cancelled(&self) -> Result<(), Error> {
        match self.cancel.as_ref().is_some_and(|cancel| cancel.load(Ordering::Relaxed)) {
            true => Err(Error::other("the restore was cancelled")),
            false => Ok(()),
        }
    }

    /// Returns whether a restore has found the backup corrupt or incomplete. Other failures, such
    /// as a full disk, a wrong key or an unreachable server, do not count.
    pub fn has_found_corruption(&self) -> bool {
        self.has_found_corruption.load(Ordering::Relaxed)
    }

    pub(crate) fn note_corruption(&self, is_corruption: bool) {
        self.has_found_corruption.fetch_or(is_corruption, Ordering::Relaxed);
    }

    pub fn catalog(&self) -> Result<Catalog, Error> {
        Ok(Catalog::read(self.list(names::ROOT)?))
    }

    /// Lists the backup, and finds out which of its timelines the installation `own` wrote.
    pub fn survey(&self, own: Installation) -> Result<Survey, Error> {
        Survey::read(self.catalog()?, own, |timeline, it| Ok(self.writer_of(timeline, it)))
    }

    /// Returns who took a full backup. Unreadable metadata leaves that unknown, because the restore
    /// may not need this full backup.
    fn writer_of(&self, timeline: Timeline, full_backup: FullBackup) -> Installation {
        match self.info_of(timeline, full_backup) {
            Ok(info) => Installation::at(info.members.iter().flat_map(|it| &it.peer_urls)),
            Err(Fault::Gone(_) | Fault::Corrupt(_)) => Installation::default(),
            Err(Fault::Fatal(failure)) => {
                (self.reporter.warn)(&format!(
                    "cannot tell which cluster took a full backup of timeline {timeline}: {failure}"
                ));
                Installation::default()
            }
        }
    }

    /// Plans the restore of a selection, or fails with the nearest restore points.
    pub fn plan(&self, catalog: &Catalog, selection: &Selection) -> Result<Plan, Error> {
        catalog.select(selection).map_err(|error| self.refusal(selection, &error))
    }

    /// Works like [`Fetch::plan`] for an installation.
    pub fn plan_for(&self, survey: &Survey, selection: &Selection) -> Result<Plan, Error> {
        survey.select(selection).map_err(|error| self.refusal(selection, &error))
    }

    fn refusal(&self, selection: &Selection, error: &PlanError) -> Error {
        match error {
            PlanError::Nothing => Error::other(match selection.timeline {
                None => format!("{}: {error}", self.bucket),
                Some(timeline) => format!("{}, timeline {timeline}: {error}", self.bucket),
            }),
            PlanError::Ambiguous { .. } => Error::Arguments(self.advise(error)),
            PlanError::Unreachable { .. } => self.missed_target(error),
        }
    }

    /// Returns the failure for a target that cannot be reached, with the nearest points as advice.
    pub(crate) fn missed_target(&self, error: &PlanError) -> Error {
        let PlanError::Unreachable { target, reason, nearest } = error else {
            return Error::other(self.advise(error));
        };
        let why = format!("cannot restore {target}: {reason}");
        Error::Unreachable { why, advice: self.advise(nearest) }
    }

    /// Records in the backup that a test restore, which began at the given time, has succeeded.
    pub fn record_verification(&self, plan: &Plan, time_ms: u64) -> Result<(), Error> {
        let verification =
            Verification { time_ms, full_backup: plan.full_backup, is_restored: true };
        self.put(&Object::Verification(plan.timeline, verification).to_string(), Bytes::new())
            .map(drop)
    }

    pub(crate) fn list(&self, prefix: &str) -> Result<Vec<(String, u64)>, Error> {
        let listing = self.runtime.block_on(self.bucket.list(prefix)).map_err(Error::other)?;
        Ok(listing.into_iter().map(|object| (object.name, object.bytes)).collect())
    }

    pub(crate) fn get(&self, name: &str) -> Result<Bytes, Error> {
        self.runtime.block_on(self.bucket.get(name)).map_err(Error::other)
    }

    /// Copies an object of any size to a new file.
    pub(crate) fn save(&self, name: &str, path: &Path) -> Result<(), Error> {
        let failed = |error: io::Error| file_error("write", path, &error);
        let mut reader = self.runtime.block_on(self.bucket.read(name)).map_err(Error::other)?;
        let mut file = File::create_new(path).map_err(failed)?;
        let mut behind = WriteBehind::new(reader.bytes());
        let mut end = 0;
        while let Some(chunk) = self.runtime.block_on(reader.chunk()).map_err(Error::other)? {
            end += chunk.len() as u64;
            file.write_all(&chunk).and_then(|()| behind.wrote(&file, end)).map_err(failed)?;
        }
        Ok(())
    }

    pub(crate) fn put(&self, name: &str, body: Bytes) -> Result<Put, Error> {
        self.runtime.block_on(self.bucket.put(name, body)).map_err(Error::other)
    }

    /// Reads the metadata of the plan's full backup.
    pub(crate) fn info(&self, plan: &Plan) -> Result<Info, Fault> {
        self.info_of(plan.timeline, plan.full_backup)
    }

    fn info_of(&self, timeline: Timeline, full_backup: FullBackup) -> Result<Info, Fault> {
        let name = Object::Info(timeline, full_backup);
        let info = self.runtime.block_on(self.bucket.get(&name.to_string()));
        let info = info.map_err(|error| Fault::of_bucket(name, &error))?;
        Info::read(&info).map_err(|error| Fault::Corrupt(format!("{name}: {error}")))
    }

    fn read(&self, name: Object) -> Result<object_storage::Reader, Fault> {
        let reader = self.runtime.block_on(self.bucket.read(&name.to_string()));
        reader.map_err(|error| Fault::of_bucket(name, &error))
    }

    /// Lets `consume` read the snapshot of the plan's full backup, and then verifies its checksum.
    pub(crate) fn full_backup<T>(
        &self,
        plan: &Plan,
        consume: impl FnOnce(&Info, Object, &mut dyn Read) -> Result<T, Fault>,
    ) -> Result<(Info, T), Fault> {
        let info = self.info(plan)?;
        let name = Object::Snapshot(plan.timeline, plan.full_backup);
        let _inside = self.runtime.enter();
        let reader = self.read(name)?;
        let progress = (self.reporter.begin)("downloading the full backup", reader.bytes());
        let mut source =
            Summed { source: Blocking::new(reader), sum: Context::new(&SHA256), progress };
        let opener = Opener::new(&self.keys, &mut source, SNAPSHOT_BYTES_MAX)
            .map_err(|error| Fault::of_bucket(name, &error))?;
        let mut opened = io::BufReader::with_capacity(WriteBehind::STEP_BYTES, opener);

        let consumed = consume(&info, name, &mut opened)?;
        // The checksum covers the whole object, also what `consume` has left unread.
        io::copy(&mut opened, &mut io::sink()).map_err(|error| Fault::of_read(name, error))?;
        drop(opened);

        let sum = go_text::hex::encode(source.sum.finish().as_ref());
        match sum == info.sha256 {
            true => Ok((info, consumed)),
            false => Err(Fault::Corrupt(format!(
                "{name}: the stored object does not match its checksum"
            ))),
        }
    }

    /// Writes the snapshot of the plan's full backup to a file, and returns its metadata.
    pub(crate) fn snapshot(
        &self,
        plan: &Plan,
        mut file: &File,
        path: &Path,
    ) -> Result<Info, Fault> {
        let save = |info: &Info, name: Object, reader: &mut dyn Read| -> Result<(), Fault> {
            let emptied = file.set_len(0).and_then(|()| file.rewind());
            emptied.map_err(|error| file_error("truncate", path, &error))?;
            let mut buffer = vec![0; WriteBehind::STEP_BYTES];
            let mut end = 0;
            let mut behind = match self.cancel {
                Some(_) => WriteBehind::paced(info.bytes),
                None => WriteBehind::new(info.bytes),
            };

            loop {
                self.check_cancelled()?;
                let read = reader.read(&mut buffer).map_err(|error| Fault::of_read(name, error))?;
                if read == 0 {
                    return Ok(());
                }
                end += read as u64;
                let written =
                    file.write_all(&buffer[..read]).and_then(|()| behind.wrote(file, end));
                written.map_err(|error| file_error("write", path, &error))?;
            }
        };
        self.full_backup(plan, save).map(|(info, ())| info)
    }

    /// Starts to download a small object.
    pub(crate) fn download(&self, object: Object) -> Download {
        let bucket = self.bucket.clone();
        Download(self.runtime.spawn(async move { bucket.get(&object.to_string()).await }))
    }

    /// Passes the parts of a stored segment that have entries after `after` to `take`, in order,
    /// until it returns false. The segment is streamed unless it is being downloaded.
    pub(crate) fn segment(
        &self,
        (timeline, name): (Timeline, names::Segment),
        download: Option<Download>,
        after: RaftIndex,
        mut take: impl FnMut(&Segment) -> Result<bool, Error>,
    ) -> Result<(), Fault> {
        let object = Object::Segment(timeline, name);
        let _inside = self.runtime.enter();
        let source: Box<dyn Read + Send> = match download {
            None => Box::new(Blocking::new(self.read(object)?)),
            Some(mut download) => {
                let bytes = self.runtime.block_on(&mut download.0).map_err(Error::other)?;
                Box::new(io::Cursor::new(bytes.map_err(|error| Fault::of_bucket(object, &error))?))
            }
        };

        let mut parts = Parts::new(name, source);
        if self.buffers.parts_ahead == 0 {
            while let Some(part) = self.part(object, &mut parts, after)? {
                self.check_cancelled()?;
                if !take(&part)? {
                    break;
                }
            }
            return Ok(());
        }

        std::thread::scope(|scope| {
            // The sending thread holds one more part than the channel.
            let (sender, opened) = mpsc::sync_channel(self.buffers.parts_ahead - 1);
            scope.spawn(move || {
                while let Some(part) = self.part(object, &mut parts, after).transpose() {
                    let is_fault = part.is_err();
                    if sender.send(part).is_err() || is_fault {
                        return;
                    }
                }
            });
            for part in opened {
                if !take(&part?)? {
                    break;
                }
            }
            Ok(())
        })
    }

    fn part(
        &self,
        object: Object,
        parts: &mut Parts<impl Read>,
        after: RaftIndex,
    ) -> Result<Option<Segment>, Fault> {
        let sealed = match parts.read_after(after) {
            Ok(Some(sealed)) => sealed,
            Ok(None) => return Ok(None),
            Err(PackError::Io(error)) => return Err(Fault::of_read(object, error)),
            Err(corrupt) => return Err(Fault::Corrupt(corrupt.to_string())),
        };
        let opened = envelope::open(&self.keys, sealed, PART_BYTES_MAX);
        let segment =
            Segment::read(opened.map_err(|error| Fault::of_bucket(object, &error))?.into());
        segment.map(Some).map_err(|error| Fault::Corrupt(format!("{object}: {error}")))
    }
}

/// Hashes the data that is read through it, and reports the progress.
struct Summed<R> {
    source: R,
    sum: Context,
    progress: Advance,
}

impl<R: Read> Read for Summed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(buffer)?;
        self.sum.update(&buffer[..read]);
        (self.progress)(read as u64);
        Ok(read)
    }
}

/// Describes a failed file operation in Go's format.
pub(crate) fn file_error(action: &str, path: &Path, error: &io::Error) -> Error {
    Error::other(go_text::error::file(action, path, error))
}

#[cfg(test)]
mod tests {
    use api::ids::{ClusterId, Term};

    use super::*;

    #[test]
    fn unreadable_metadata_causes_a_warning_and_leaves_the_writer_unknown() {
        static HAS_WARNED: AtomicBool = AtomicBool::new(false);
        let timeline = Timeline { start_ms: 1, cluster: ClusterId(7) };
        let full_backup =
            FullBackup { index: RaftIndex(7), term: Term(2), revision: 3, time_ms: 1 };
        let directory = tempfile::tempdir().unwrap();
        // Not even root can read a link to itself.
        let info = directory.path().join(Object::Info(timeline, full_backup).to_string());
        std::fs::create_dir_all(info.parent().unwrap()).unwrap();
        std::os::unix::fs::symlink(&info, &info).unwrap();

        let reporter =
            Reporter { warn: |_| HAS_WARNED.store(true, Ordering::Relaxed), ..Reporter::SILENT };
        let url = format!("file://{}", directory.path().display());
        let fetch = Fetch::open(&url, None, reporter).unwrap();
        assert_eq!(fetch.writer_of(timeline, full_backup), Installation::default());
        assert!(HAS_WARNED.load(Ordering::Relaxed));
    }
}
