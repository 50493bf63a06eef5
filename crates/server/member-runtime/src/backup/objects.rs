//! Reads and writes the backup's objects. They are compressed, and encrypted if there is a key.
//!
//! Requests run on background threads, which the threads that serve clients preempt, because
//! signing, TLS and compression account for most of a backup's CPU time.

use std::{
    collections::VecDeque,
    io::{self, Write},
    time::Instant,
};

use ::backup::{
    names::{Object, Segment, Timeline},
    pack,
    shipper::{NameRange, Response, Scope},
};
use anyhow::{Context, Result};
use bytes::Bytes;
use executor::priority;
use object_storage::{
    Blocking, Bucket, Reader,
    envelope::{self, Keys},
};
use parking_lot::Mutex;
use tokio::runtime::{self, Runtime};

/// Threads for the files of a `file://` bucket and for DNS lookups. This is enough for two segments
/// and two parts of a large object. Each thread retains a few megabytes of freed memory.
const FILE_THREADS_MAX: usize = 4;
/// The number of segments that are requested ahead of the one that is being read.
const READ_AHEAD: usize = 16;

/// A bucket and its encryption keys. It is cheap to clone. Its methods block, so call them within
/// [`Objects::spawn_work`].
#[derive(Clone)]
pub(super) struct Objects {
    pub(super) bucket: Bucket,
    pub(super) keys: Keys,
    threads: runtime::Handle,
    /// The deadline of the current work.
    deadline: Instant,
}

/// Starts the I/O runtime on first use. It lasts as long as the process, so a member that stops
/// does not wait for its requests.
fn threads() -> io::Result<runtime::Handle> {
    static RUNTIME: Mutex<Option<Runtime>> = Mutex::new(None);
    let mut runtime = RUNTIME.lock();
    if let Some(runtime) = &*runtime {
        return Ok(runtime.handle().clone());
    }
    let mut builder = runtime::Builder::new_multi_thread();
    builder.worker_threads(1).thread_name("backup-io").max_blocking_threads(FILE_THREADS_MAX);
    Ok(runtime
        .insert(builder.on_thread_start(priority::set_background).enable_all().build()?)
        .handle()
        .clone())
}

impl Objects {
    pub(super) fn open(url: &str, keys: Keys) -> Result<Objects> {
        let bucket = Bucket::open(url, &object_storage::Options::of_process())?;
        let threads = threads().context("failed to start a thread")?;
        Ok(Objects { bucket, keys, threads, deadline: Instant::now() })
    }

    pub(super) fn place(&self) -> String {
        self.bucket.to_string()
    }

    /// Runs slow work on a new thread. Allocators cache freed buffers per thread, so each thread of
    /// a pool would eventually retain the buffers of the largest request.
    pub(super) fn spawn_work(&self, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let threads = self.threads.clone();
        let run = move || {
            let _within = threads.enter();
            work();
        };
        executor::spawn_thread("backup-work", run).map(drop)
    }

    /// Returns a copy whose requests time out at `deadline`.
    pub(super) fn until(&self, deadline: Instant) -> Objects {
        Objects { deadline, ..self.clone() }
    }

    pub(super) fn is_late(&self) -> bool {
        self.deadline <= Instant::now()
    }

    /// Blocks until a storage operation completes or the deadline passes.
    pub(super) fn wait<T>(
        &self,
        operation: impl Future<Output = Result<T, object_storage::Error>>,
    ) -> Result<T> {
        let done = self.threads.block_on(tokio::time::timeout_at(self.deadline.into(), operation));
        Ok(done.ok().context("the request timed out")??)
    }

    pub(super) fn read(&self, object: Object) -> Result<Blocking<Reader>> {
        self.wait(self.bucket.read(&object.to_string())).map(Blocking::new)
    }

    pub(super) fn write(&self, object: Object) -> Blocking<object_storage::Writer> {
        Blocking::new(self.threads.block_on(self.bucket.write(&object.to_string())))
    }

    /// Compresses, encrypts and uploads a segment. Returns the uploaded bytes.
    pub(super) fn put(&self, name: &str, bytes: Bytes) -> Result<Bytes> {
        let stored = pack::stored(name, envelope::seal(&self.keys, bytes).into());
        self.store(name, stored.clone()).map(|()| stored)
    }

    /// Uploads an object. An existing object with that name is accepted, because the name
    /// identifies its entries.
    pub(super) fn store(&self, name: &str, bytes: Bytes) -> Result<()> {
        self.wait(self.bucket.put(name, bytes)).map(drop)
    }

    /// Verifies a chain of segments, and merges them into the segment `into` if that is given.
    pub(super) fn copy(
        &self,
        timeline: Timeline,
        chain: &[Segment],
        into: Option<Segment>,
    ) -> Result<Response> {
        let mut writer = into.map(|into| self.write(Object::Segment(timeline, into)));
        let mut nowhere = io::sink();
        let target = writer.as_mut().map_or(&mut nowhere as &mut dyn Write, |writer| writer);

        let mut requests = chain.iter().map(|segment| {
            let bucket = self.bucket.clone();
            let name = Object::Segment(timeline, *segment).to_string();
            self.threads.spawn(async move { bucket.read(&name).await })
        });
        let mut ahead = VecDeque::new();
        let open = |_| {
            ahead.extend(requests.by_ref().take(READ_AHEAD - ahead.len()));
            let next = ahead.pop_front().expect("each segment of the chain is opened once");
            let opened = self.wait(async { Ok(next.await) }).map_err(io::Error::other)?;
            opened?.map(Blocking::new).map_err(io::Error::other)
        };

        if let Err(error) = pack::merge(chain, open, target) {
            return Ok(error.into());
        }
        if let Some(writer) = writer {
            self.wait(writer.into_inner().finish())?;
        }
        Ok(Response::Done)
    }

    pub(super) fn delete(&self, names: &[String]) -> Result<Response> {
        Ok(Response::Deleted { refused: self.wait(self.bucket.delete(names))?.locked.len() })
    }

    pub(super) fn list(&self, scope: &Scope) -> Result<Vec<(String, u64)>> {
        let mut objects = Vec::new();
        for NameRange { prefix, after } in &scope.ranges {
            objects.extend(self.wait(self.bucket.list_after(prefix, after))?);
        }
        Ok(objects.into_iter().map(|object| (object.name, object.bytes)).collect())
    }
}
