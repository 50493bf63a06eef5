//! The operations on a bucket.

use std::{
    fmt,
    future::Future,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use object_store::{
    Attribute, GetOptions, GetResult, ObjectStore, ObjectStoreExt as _, PutMode,
    PutMultipartOptions, local::LocalFileSystem, path::Path,
};

use crate::{
    directory,
    error::{Attempt, Error, Kind, refusal},
    options::Options,
    place::{Place, Provider},
    progress::unless_stalled,
    reader::Reader,
    requests::Refusal,
    store::{self, Store},
    writer::{Parts, Writer},
};

/// The largest object that is read into memory. Larger ones need [`Bucket::read`].
const GET_MAX_BYTES: u64 = 512 << 20;
/// The lowest rate at which buffers and proxies are expected to pass on an upload.
const SLOWEST_BYTES_PER_S: u64 = 256 << 10;
const DELETES_AT_ONCE: usize = 8;
/// How often a write is tried when it conflicts with another one that never completes.
const CONFLICT_ATTEMPTS: u32 = 4;
/// The largest object that is written twice to test for conditional writes.
const PROBE_MAX_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Put {
    Created,
    /// Another object with this name was there, and nothing was written.
    Exists,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Deleted {
    /// The objects that were deleted or did not exist.
    pub gone: Vec<String>,
    /// The objects that object lock, a hold or a retention policy protects.
    pub locked: Vec<String>,
}

/// A bucket or directory, with a prefix. It is cheap to clone, and is displayed as its URL without
/// the parameters.
#[derive(Clone)]
pub struct Bucket {
    inner: Arc<Inner>,
}

struct Inner {
    place: Place,
    store: Store,
    /// Whether the server supports conditional writes. Some S3-compatible servers reject the
    /// condition, and some ignore it.
    supports_conditions: OnceLock<bool>,
    needs_checksums: AtomicBool,
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.place.fmt(f)
    }
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Bucket({self})")
    }
}

impl Bucket {
    /// Parses the URL, reads the files that it names, and selects the source of credentials. It
    /// sends no request, so a missing bucket or invalid credentials make the first operation fail.
    pub fn open(url: &str, options: &Options) -> Result<Bucket, Error> {
        let place = Place::parse(url)?;
        let store = store::open(&place, options)?;
        let supports_conditions = match place.provider {
            Provider::S3 => OnceLock::new(),
            _ => OnceLock::from(true),
        };
        let needs_checksums = AtomicBool::new(false);
        Ok(Bucket { inner: Arc::new(Inner { place, store, supports_conditions, needs_checksums }) })
    }

    /// The URL's `timeout=`.
    pub fn timeout(&self) -> Duration {
        self.inner.place.timeout
    }

    /// This machine's time minus the server's at its latest response, to about a second. There is
    /// none before the first response, or for a directory.
    pub fn clock_ahead_ms(&self) -> Option<i64> {
        Some(self.inner.store.client.as_ref()?.clock()?.ahead_ms)
    }

    /// The server's current time in milliseconds since 1970, to about a second. It is counted from
    /// the latest response, so changes to this machine's clock do not affect it. There is none
    /// before the first response, or for a directory.
    pub fn server_time_ms(&self) -> Option<u64> {
        Some(self.inner.store.client.as_ref()?.clock()?.now_ms())
    }

    /// Reads an object of at most 512 MiB.
    pub async fn get(&self, name: &str) -> Result<Bytes, Error> {
        let mut reader = self.read(name).await?;
        let bytes = reader.bytes();
        if bytes > GET_MAX_BYTES {
            let why =
                format!("the object has {bytes} bytes, which is too large to read into memory");
            return Err(self.attempt("read", name).failed(Kind::TooLarge, why));
        }
        let Some(first) = reader.chunk().await? else { return Ok(Bytes::new()) };
        if first.len() as u64 == bytes {
            return Ok(first);
        }
        // The size comes from the server, so memory is reserved only for data that has arrived.
        let mut all = Vec::from(first);
        while let Some(chunk) = reader.chunk().await? {
            all.extend_from_slice(&chunk);
        }
        Ok(Bytes::from(all))
    }

    /// Streams an object. A download that is interrupted or stalls is resumed.
    pub async fn read(&self, name: &str) -> Result<Reader, Error> {
        let attempt = self.attempt("read", name);
        let result = self.request(&attempt, GetOptions::default()).await?;
        Ok(Reader::new(self.clone(), name.to_owned(), result))
    }

    /// Requests an object, a range of it, or its metadata.
    pub(crate) async fn request(
        &self,
        attempt: &Attempt<'_>,
        options: GetOptions,
    ) -> Result<GetResult, Error> {
        let path = self.path(attempt, attempt.name)?;
        let result =
            within(attempt, self.limit(0), self.objects().get_opts(&path, options)).await?;
        let content_type = result.attributes.get(&Attribute::ContentType);
        if result.meta.e_tag.is_none() && content_type.is_some_and(|it| it.starts_with("text/html"))
        {
            let why = "the response is a web page and not an object; check endpoint= and any proxy \
                       in front of the server";
            return Err(attempt.failed(Kind::Other, why));
        }
        Ok(result)
    }

    /// Writes an object unless its name exists. An object with the same contents counts as
    /// [`Put::Created`], because the response to an earlier attempt may have been lost.
    ///
    /// On a server without conditional writes, two concurrent writers both succeed, and the last
    /// wins.
    pub async fn put(&self, name: &str, body: Bytes) -> Result<Put, Error> {
        let attempt = self.attempt("write", name);
        let path = self.path(&attempt, name)?;
        let limit = self.limit(body.len() as u64);
        let supports_conditions = &self.inner.supports_conditions;

        let mut conflicts = 0;
        loop {
            let mut mode = PutMode::Create;
            if supports_conditions.get() == Some(&false) {
                mode = PutMode::Overwrite;
                if let Some(put) = self.existing(name, &body).await? {
                    return Ok(put);
                }
            }

            let written = self.put_once(&path, &body, mode);
            let Some(written) = unless_stalled(limit, written).await else {
                return Err(attempt.timed_out(limit));
            };
            let Err(error) = written else {
                self.probe_conditions(&path, body).await;
                return Ok(Put::Created);
            };

            if refusal(&error).is_some_and(|refusal| refusal.lacks_conditions())
                && supports_conditions.set(false).is_ok()
            {
                continue;
            }
            if !is_taken(&error) {
                return Err(attempt.of(&error));
            }

            // The conflict may have been with a write that has not completed.
            if let Some(put) = self.existing(name, &body).await? {
                return Ok(put);
            }
            // These statuses have other causes too, which only the server can explain.
            conflicts += 1;
            if conflicts == CONFLICT_ATTEMPTS {
                return Err(attempt.of(&error));
            }
            tokio::time::sleep(Duration::from_millis(100) * 2u32.pow(conflicts)).await;
        }
    }

    async fn put_once(&self, path: &Path, body: &Bytes, mode: PutMode) -> object_store::Result<()> {
        if self.is_directory() {
            let mut file =
                self.start_upload(path, PutMultipartOptions::default(), body.clone()).await?;
            return file.complete().await;
        }
        let put = |store: Arc<dyn ObjectStore>| {
            let path = path.clone();
            let body = body.clone();
            let mode = mode.clone();
            async move { store.put_opts(&path, body.into(), mode.into()).await.map(drop) }
        };
        self.upload(put).await
    }

    /// Starts a multipart upload and sends its first part, to which the server responds with any
    /// demand for checksums.
    pub(crate) async fn start_upload(
        &self,
        path: &Path,
        options: PutMultipartOptions,
        first: Bytes,
    ) -> object_store::Result<Parts> {
        if self.is_directory() {
            let mut parts = Parts::new(Box::new(self.start_file(path).await?), self.limit(0));
            return parts.send(first).await.map(|()| parts);
        }
        let limit = self.limit(0);
        let start = |store: Arc<dyn ObjectStore>| {
            let path = path.clone();
            let options = options.clone();
            let first = first.clone();
            async move {
                let mut parts = Parts::new(store.put_multipart_opts(&path, options).await?, limit);
                parts.send(first).await.map(|()| parts)
            }
        };
        self.upload(start).await
    }

    async fn start_file(&self, path: &Path) -> object_store::Result<directory::Upload> {
        directory::Upload::start(self.directory(), LocalFileSystem::new().path_to_filesystem(path)?)
            .await
    }

    /// Runs an upload, with checksums if the server needs them. Amazon S3 demands them where Object
    /// Lock applies, while some compatible servers reject them, so they are sent only on demand.
    /// The request's signature covers the contents either way.
    async fn upload<T, F: Future<Output = object_store::Result<T>>>(
        &self,
        send: impl Fn(Arc<dyn ObjectStore>) -> F,
    ) -> object_store::Result<T> {
        let Inner { store, needs_checksums, .. } = &*self.inner;
        let Some(checksummed) = &store.checksummed else {
            return send(store.objects.clone()).await;
        };
        if needs_checksums.load(Ordering::Relaxed) {
            return send(checksummed.clone()).await;
        }
        let first = match send(store.objects.clone()).await {
            Err(error) if refusal(&error).is_some_and(Refusal::may_need_checksum) => error,
            result => return result,
        };
        let second = send(checksummed.clone()).await;
        let is_demand = refusal(&first).is_some_and(Refusal::names_checksum);
        if !is_demand && second.as_ref().is_err_and(|error| !is_taken(error)) {
            return Err(first);
        }
        needs_checksums.store(true, Ordering::Relaxed);
        second
    }

    /// Tests once whether the server supports conditional writes, by writing a new object again.
    /// That should fail, and is harmless if it does not.
    async fn probe_conditions(&self, path: &Path, body: Bytes) {
        let supports_conditions = &self.inner.supports_conditions;
        if supports_conditions.get().is_some() || body.len() > PROBE_MAX_BYTES {
            return;
        }
        let again = self.put_once(path, &body, PutMode::Create);
        let learned = match unless_stalled(self.limit(0), again).await {
            Some(Ok(())) => false,
            Some(Err(error)) if is_taken(&error) => true,
            // The test is repeated with the next object.
            _ => return,
        };
        supports_conditions.get_or_init(|| learned);
    }

    /// Returns the outcome of putting `body` if the object exists already.
    async fn existing(&self, name: &str, body: &Bytes) -> Result<Option<Put>, Error> {
        let mut reader = match self.read(name).await {
            Err(error) if error.kind == Kind::NotFound => return Ok(None),
            reader => reader?,
        };
        if reader.bytes() != body.len() as u64 {
            return Ok(Some(Put::Exists));
        }
        let mut left = &body[..];
        while let Some(chunk) = reader.chunk().await? {
            match left.strip_prefix(&chunk[..]) {
                Some(rest) => left = rest,
                None => return Ok(Some(Put::Exists)),
            }
        }
        Ok(Some(if left.is_empty() { Put::Created } else { Put::Exists }))
    }

    /// Starts a large object, which exists once [`Writer::finish`] succeeds.
    pub async fn write(&self, name: &str) -> Writer {
        Writer::new(self.clone(), name.to_owned())
    }

    /// Deletes objects. Missing and locked objects are not errors. All are tried before the first
    /// error is returned.
    pub async fn delete(&self, names: &[String]) -> Result<Deleted, Error> {
        let delete = async |name: String| {
            let end = self.delete_one(&name).await;
            (name, end)
        };
        let mut ends = stream::iter(names.to_owned()).map(delete).buffered(DELETES_AT_ONCE);
        let mut deleted = Deleted::default();
        let mut failed = None;
        while let Some((name, end)) = ends.next().await {
            match end {
                Ok(()) => deleted.gone.push(name),
                Err(error) if error.kind == Kind::NotFound => deleted.gone.push(name),
                Err(error) if error.kind == Kind::Locked => deleted.locked.push(name),
                Err(error) => {
                    failed.get_or_insert(error);
                }
            }
        }
        failed.map_or(Ok(deleted), Err)
    }

    async fn delete_one(&self, name: &str) -> Result<(), Error> {
        let attempt = self.attempt("delete", name);
        let path = self.path(&attempt, name)?;
        within(&attempt, self.limit(0), self.objects().delete(&path)).await
    }

    pub(crate) fn objects(&self) -> &dyn ObjectStore {
        &*self.inner.store.objects
    }

    /// Whether the URL is `file://`.
    pub(crate) fn is_directory(&self) -> bool {
        self.inner.place.provider == Provider::Directory
    }

    pub(crate) fn directory(&self) -> std::path::PathBuf {
        std::path::Path::new("/").join(&self.inner.place.prefix)
    }

    /// Returns how long an operation that uploads `bytes` may go without progress. The size matters
    /// because progress cannot be seen once the data is in a buffer or a proxy.
    pub(crate) fn limit(&self, bytes: u64) -> Duration {
        self.inner.place.timeout + Duration::from_secs(bytes / SLOWEST_BYTES_PER_S)
    }

    pub(crate) fn attempt<'a>(&'a self, verb: &'static str, name: &'a str) -> Attempt<'a> {
        Attempt { verb, name, place: &self.inner.place }
    }

    /// Returns the library's path of an object or a directory.
    pub(crate) fn path(&self, attempt: &Attempt<'_>, name: &str) -> Result<Path, Error> {
        let name = Path::parse(name).map_err(|error| {
            let why = format!("invalid object name ({error})");
            attempt.failed(Kind::Settings, why)
        })?;
        Ok(self.inner.store.root.parts().chain(name.parts()).collect())
    }
}

/// Runs an operation that fails if it makes no progress for `limit`.
pub(crate) async fn within<T>(
    attempt: &Attempt<'_>,
    limit: Duration,
    operation: impl Future<Output = object_store::Result<T>>,
) -> Result<T, Error> {
    let result = unless_stalled(limit, operation).await.ok_or_else(|| attempt.timed_out(limit))?;
    result.map_err(|error| attempt.of(&error))
}

/// Returns whether an error means that the object exists, or is being written concurrently.
pub(crate) fn is_taken(error: &object_store::Error) -> bool {
    matches!(error, object_store::Error::AlreadyExists { .. })
        || refusal(error).is_some_and(|refusal| refusal.is_taken())
}
