//! Objects of a backup on their way here: read as they come, each checked.

use std::{
    fs::File,
    io::{self, Read, Write},
    path::Path,
    sync::mpsc,
};

use aws_lc_rs::digest::{Context, SHA256};
use backup::{
    catalog::Catalog,
    info::Info,
    names::{self, History, Object, Proof},
    pack::{PART_BYTES_MAX, PackError, Parts},
    plan::Plan,
    segment::Segment,
};
use bytes::Bytes;
use go_flags::exit::Failure;
use object_storage::{
    Blocking, Bucket, Kind, Options,
    envelope::{self, Keys, Opener},
};
use tokio::runtime::Runtime;

use crate::{exit, progress::Progress};

/// Parts of segments that are fetched and opened ahead of the one that is applied.
const AHEAD: usize = 8;
/// Bytes that an image may have: what a store can have.
const IMAGE_BYTES_MAX: u64 = 1 << 42;
const BUFFER_BYTES: usize = 1 << 20;

/// Why an object is of no use.
pub(super) enum Fault {
    /// It is not there any more, as after a merge. Others may have its entries.
    Gone(String),
    /// It is not what was stored. Others may have its entries, too.
    Damaged(String),
    /// No other object would help.
    Fatal(Failure),
}

impl Fault {
    fn of_bucket(object: Object, error: &object_storage::Error) -> Fault {
        match error.kind() {
            Kind::NotFound => Fault::Gone(error.to_string()),
            Kind::Damaged => Fault::Damaged(format!("{object}: {error}")),
            _ => Fault::Fatal(Failure::error(error)),
        }
    }

    fn of_read(object: Object, error: io::Error) -> Fault {
        match error.downcast() {
            Ok(error) => Fault::of_bucket(object, &error),
            Err(error) => Fault::Fatal(Failure::error(format!("{object}: {error}"))),
        }
    }
}

impl From<Failure> for Fault {
    fn from(failure: Failure) -> Fault {
        Fault::Fatal(failure)
    }
}

/// A bucket, and the keys for what is in it.
pub struct Fetch {
    runtime: Runtime,
    bucket: Bucket,
    keys: Keys,
}

impl Fetch {
    /// Reads the keys, if a file of them is given. Asks nothing of the bucket yet.
    pub fn open(url: &str, key_file: Option<&Path>) -> Result<Fetch, Failure> {
        let bucket = Bucket::open(url, &Options::of_process()).map_err(Failure::error)?;
        let keys = key_file.map(Keys::read).transpose().map_err(Failure::error)?;
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(2).enable_all().build().map_err(Failure::error)?;
        Ok(Fetch { runtime, bucket, keys: keys.unwrap_or_default() })
    }

    /// The URL without settings and secrets.
    pub fn place(&self) -> &Bucket {
        &self.bucket
    }

    /// Everything that is there.
    pub fn catalog(&self) -> Result<Catalog, Failure> {
        let listing = self.runtime.block_on(self.bucket.list(names::ROOT));
        let listing = listing.map_err(Failure::error)?;
        Ok(Catalog::read(listing.into_iter().map(|object| (object.name, object.bytes))))
    }

    /// Leaves a note in the bucket that a restore by this plan, begun at a time, has succeeded.
    pub fn note_proof(&self, plan: &Plan, time_ms: u64) -> Result<(), Failure> {
        let proof = Proof { time_ms, base: plan.base, is_restored: true };
        let name = Object::Proof(plan.history, proof).to_string();
        self.runtime
            .block_on(self.bucket.put(&name, Bytes::new()))
            .map(drop)
            .map_err(Failure::error)
    }

    /// What is known of the base.
    pub(super) fn info(&self, plan: &Plan) -> Result<Info, Fault> {
        let name = Object::Info(plan.history, plan.base);
        let info = self.runtime.block_on(self.bucket.get(&name.to_string()));
        let info = info.map_err(|error| Fault::of_bucket(name, &error))?;
        Info::read(&info).map_err(|error| Fault::Damaged(format!("{name}: {error}")))
    }

    fn read(&self, name: Object) -> Result<object_storage::Reader, Fault> {
        let reader = self.runtime.block_on(self.bucket.read(&name.to_string()));
        reader.map_err(|error| Fault::of_bucket(name, &error))
    }

    /// Writes the image of the base to a file, and returns what is known of it.
    pub(super) fn image(&self, plan: &Plan, path: &Path) -> Result<Info, Fault> {
        let info = self.info(plan)?;
        let name = Object::Image(plan.history, plan.base);
        let _inside = self.runtime.enter();
        let reader = self.read(name)?;
        let progress = Progress::new("downloading the full backup", reader.bytes());
        let mut source =
            Summed { source: Blocking::new(reader), sum: Context::new(&SHA256), progress };
        let mut opener = Opener::new(&self.keys, &mut source, IMAGE_BYTES_MAX)
            .map_err(|error| Fault::of_bucket(name, &error))?;
        let mut file = File::create(path).map_err(|error| exit::io("create", path, &error))?;
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let read = opener.read(&mut buffer).map_err(|error| Fault::of_read(name, error))?;
            if read == 0 {
                break;
            }
            let written = file.write_all(&buffer[..read]);
            written.map_err(|error| exit::io("write", path, &error))?;
        }
        drop(opener);
        let sum = go_text::hex::encode(source.sum.finish().as_ref());
        match sum == info.sha256 {
            true => Ok(info),
            false => Err(Fault::Damaged(format!(
                "{name}: the stored object does not match its checksum"
            ))),
        }
    }

    /// Gives the parts of a stored segment to `take`, in order, while it asks for more.
    pub(super) fn segment(
        &self,
        history: History,
        name: names::Segment,
        mut take: impl FnMut(&Segment) -> Result<bool, Failure>,
    ) -> Result<(), Fault> {
        let object = Object::Segment(history, name);
        let _inside = self.runtime.enter();
        let mut parts = Parts::new(name, Blocking::new(self.read(object)?));
        std::thread::scope(|scope| {
            let (sender, opened) = mpsc::sync_channel(AHEAD);
            scope.spawn(move || {
                while let Some(part) = self.part(object, &mut parts).transpose() {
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

    fn part(&self, object: Object, parts: &mut Parts<impl Read>) -> Result<Option<Segment>, Fault> {
        let sealed = match parts.read() {
            Ok(Some(sealed)) => sealed,
            Ok(None) => return Ok(None),
            Err(PackError::Io(error)) => return Err(Fault::of_read(object, error)),
            Err(damaged) => return Err(Fault::Damaged(damaged.to_string())),
        };
        let opened = envelope::open(&self.keys, sealed, PART_BYTES_MAX);
        let segment =
            Segment::read(opened.map_err(|error| Fault::of_bucket(object, &error))?.into());
        segment.map(Some).map_err(|error| Fault::Damaged(format!("{object}: {error}")))
    }
}

/// Sums up what is read through it, and shows how far it is.
struct Summed<R> {
    source: R,
    sum: Context,
    progress: Progress,
}

impl<R: Read> Read for Summed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(buffer)?;
        self.sum.update(&buffer[..read]);
        self.progress.add(read as u64);
        Ok(read)
    }
}
