//! A bucket and what is done with it.

use std::{
    fmt,
    future::Future,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt as _, PutMode, path::Path};

use crate::{
    error::{Attempt, Error, Kind, refusal},
    options::Options,
    place::{Place, Provider},
    reader::Reader,
    store::{self, Store},
    writer::Writer,
};

/// The largest object that is read into memory: what is larger is for [`Bucket::read`].
const GET_MAX_BYTES: u64 = 512 << 20;
/// The slowest connection that is waited for.
const SLOWEST_BYTES_PER_S: u64 = 256 << 10;
/// Names that are deleted at the same time.
const DELETES_AT_ONCE: usize = 8;
/// How often an object is written again after the provider said that somebody else was writing it, and
/// nobody's is there.
const TURNS: u32 = 4;
/// The largest object that is written twice to find out about the provider.
const PROBE_MAX_BYTES: usize = 1 << 20;

/// An object in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// Its name, without what the URL puts before all names.
    pub name: String,
    /// Its size.
    pub bytes: u64,
    /// When it was written, in milliseconds since 1970, by the provider's clock.
    pub modified_ms: u64,
}

/// How writing an object ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Put {
    /// It is there.
    Created,
    /// Another object with this name was there, and nothing was written.
    Exists,
}

/// How deleting ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Deleted {
    /// Names that are gone, those that were not there included.
    pub gone: Vec<String>,
    /// Names that object lock, a hold or a retention policy keeps.
    pub locked: Vec<String>,
}

/// A place for objects; cheap to clone. It is shown as its URL, without settings and secrets.
#[derive(Clone)]
pub struct Bucket {
    inner: Arc<Inner>,
}

struct Inner {
    place: Place,
    store: Store,
    /// Whether the provider writes objects only where there is none, if it is asked to. Some servers that
    /// speak S3 refuse the condition, and some take no notice of it.
    keeps_conditions: OnceLock<bool>,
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
    /// Understands the URL, reads the files that it names, and finds out where keys come from. Asks
    /// nobody: whether the bucket is there and the keys are right, the first operation finds out.
    pub fn open(url: &str, options: &Options) -> Result<Bucket, Error> {
        let place = Place::parse(url)?;
        let store = store::open(&place, options)?;
        let keeps_conditions = match place.provider {
            Provider::S3 => OnceLock::new(),
            _ => OnceLock::from(true),
        };
        Ok(Bucket { inner: Arc::new(Inner { place, store, keeps_conditions }) })
    }

    /// All objects whose names begin with `prefix`, sorted by name. The provider is asked for everything
    /// up to the last slash of the prefix.
    pub async fn list(&self, prefix: &str) -> Result<Vec<Object>, Error> {
        let attempt = self.attempt("list", prefix);
        let folder = prefix.rsplit_once('/').map_or("", |(folder, _)| folder);
        let folder = self.path(&attempt, folder)?;
        let limit = self.limit(0);
        let mut listing = self.objects().list(Some(&folder));
        let mut found = Vec::new();
        while let Some(object) = within(&attempt, limit, listing.try_next()).await? {
            found.extend(self.object(&object).filter(|object| object.name.starts_with(prefix)));
        }
        found.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(found)
    }

    /// The names of the folders right below a folder, sorted and without what stands before them:
    /// `["2024", "2025"]` below `years`. Costs one request for a thousand of them, however full they are.
    pub async fn folders(&self, folder: &str) -> Result<Vec<String>, Error> {
        let attempt = self.attempt("list", folder);
        let path = self.path(&attempt, folder.trim_end_matches('/'))?;
        let limit = self.limit(0);
        let listing =
            within(&attempt, limit, self.objects().list_with_delimiter(Some(&path))).await;
        let listing = match listing {
            // A folder on a disk that is not there.
            Err(error) if error.kind() == Kind::NotFound => return Ok(Vec::new()),
            listing => listing?,
        };
        let names = listing.common_prefixes.iter().filter_map(|path| path.filename());
        let mut names: Vec<String> = names.map(str::to_owned).collect();
        names.sort_unstable();
        Ok(names)
    }

    /// An object, if it has no more than 512 MiB.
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
        // No more than has come is reserved: the size is what the server says.
        let mut all = Vec::from(first);
        while let Some(chunk) = reader.chunk().await? {
            all.extend_from_slice(&chunk);
        }
        Ok(Bytes::from(all))
    }

    /// An object as it comes. A connection that is cut is taken up where it ended.
    pub async fn read(&self, name: &str) -> Result<Reader, Error> {
        let attempt = self.attempt("read", name);
        let path = self.path(&attempt, name)?;
        let limit = self.limit(0);
        let result = within(&attempt, limit, self.objects().get(&path)).await?;
        Ok(Reader::new(self.clone(), name.to_owned(), limit, result))
    }

    /// Writes an object where there is none. If there is one with the same bytes, this counts as
    /// [`Put::Created`]: an earlier try may have written it, and its answer have been lost.
    ///
    /// Where a server of S3 knows no conditions, two who write at the same moment both succeed, and the
    /// last one's bytes stay.
    pub async fn put(&self, name: &str, body: Bytes) -> Result<Put, Error> {
        let attempt = self.attempt("write", name);
        let path = self.path(&attempt, name)?;
        let limit = self.limit(body.len() as u64);
        let keeps_conditions = &self.inner.keeps_conditions;
        for turn in 0..TURNS {
            let mut mode = PutMode::Create;
            if keeps_conditions.get() == Some(&false) {
                mode = PutMode::Overwrite;
                if let Some(same) = self.is_same(name, &body).await? {
                    return Ok(if same { Put::Created } else { Put::Exists });
                }
            }
            let written = self.objects().put_opts(&path, body.clone().into(), mode.into());
            let Ok(written) = tokio::time::timeout(limit, written).await else {
                return Err(attempt.timed_out(limit));
            };
            let Err(error) = written else {
                self.learn_conditions(&path, body).await;
                return Ok(Put::Created);
            };
            if refusal(&error).is_some_and(|refusal| refusal.lacks_conditions())
                && keeps_conditions.set(false).is_ok()
            {
                continue;
            }
            if !is_taken(&error) {
                return Err(attempt.of(&error));
            }
            if let Some(same) = self.is_same(name, &body).await? {
                return Ok(if same { Put::Created } else { Put::Exists });
            }
            tokio::time::sleep(Duration::from_millis(100) * 2u32.pow(turn)).await;
        }
        let why =
            "concurrent writes to the same object kept conflicting, and none of them completed";
        Err(attempt.failed(Kind::Busy, why))
    }

    /// Finds out once whether the provider keeps conditions: an object that has just been written is
    /// written again, which has to fail, and does no harm if it does not.
    async fn learn_conditions(&self, path: &Path, body: Bytes) {
        let keeps_conditions = &self.inner.keeps_conditions;
        if keeps_conditions.get().is_some() || body.len() > PROBE_MAX_BYTES {
            return;
        }
        let again = self.objects().put_opts(path, body.into(), PutMode::Create.into());
        let learned = match tokio::time::timeout(self.limit(0), again).await {
            Ok(Ok(_)) => false,
            Ok(Err(error)) if is_taken(&error) => true,
            // The next object will tell.
            _ => return,
        };
        keeps_conditions.get_or_init(|| learned);
    }

    /// Whether the object of this name has these bytes; nothing if there is none.
    async fn is_same(&self, name: &str, body: &Bytes) -> Result<Option<bool>, Error> {
        let mut reader = match self.read(name).await {
            Err(error) if error.kind() == Kind::NotFound => return Ok(None),
            reader => reader?,
        };
        if reader.bytes() != body.len() as u64 {
            return Ok(Some(false));
        }
        let mut left = &body[..];
        while let Some(chunk) = reader.chunk().await? {
            match left.strip_prefix(&chunk[..]) {
                Some(rest) => left = rest,
                None => return Ok(Some(false)),
            }
        }
        Ok(Some(left.is_empty()))
    }

    /// Begins a large object, which is there once [`Writer::finish`] says so.
    pub async fn write(&self, name: &str) -> Writer {
        Writer::new(self.clone(), name.to_owned())
    }

    /// Deletes objects. What is gone already is no error; what is locked is told apart. All are tried
    /// before the first other error is returned.
    pub async fn delete(&self, names: &[String]) -> Result<Deleted, Error> {
        let delete = async |name: String| {
            let end = self.delete_one(&name).await;
            (name, end)
        };
        let mut ends = stream::iter(names.to_owned()).map(delete).buffered(DELETES_AT_ONCE);
        let (mut deleted, mut failed) = (Deleted::default(), None);
        while let Some((name, end)) = ends.next().await {
            match end {
                Ok(()) => deleted.gone.push(name),
                Err(error) if error.kind() == Kind::NotFound => deleted.gone.push(name),
                Err(error) if error.kind() == Kind::Locked => deleted.locked.push(name),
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

    /// Whether the objects are files of this machine.
    pub(crate) fn is_folder(&self) -> bool {
        self.inner.place.provider == Provider::Folder
    }

    /// How long an operation that moves so many bytes may take.
    pub(crate) fn limit(&self, bytes: u64) -> Duration {
        self.inner.place.timeout + Duration::from_secs(bytes / SLOWEST_BYTES_PER_S)
    }

    pub(crate) fn attempt<'a>(&'a self, verb: &'static str, name: &'a str) -> Attempt<'a> {
        Attempt { verb, name, place: &self.inner.place }
    }

    /// The library's path of an object or of a folder.
    pub(crate) fn path(&self, attempt: &Attempt<'_>, name: &str) -> Result<Path, Error> {
        let name = Path::parse(name).map_err(|error| {
            let why = format!("invalid object name ({error})");
            attempt.failed(Kind::Settings, why)
        })?;
        Ok(self.inner.store.root.parts().chain(name.parts()).collect())
    }

    fn object(&self, object: &ObjectMeta) -> Option<Object> {
        let parts = object.location.prefix_match(&self.inner.store.root)?;
        let name: Path = parts.collect();
        let modified_ms = u64::try_from(object.last_modified.timestamp_millis()).unwrap_or(0);
        Some(Object { name: name.into(), bytes: object.size, modified_ms })
    }
}

/// Waits for the end of an operation, but no longer than it may take.
pub(crate) async fn within<T>(
    attempt: &Attempt<'_>,
    limit: Duration,
    operation: impl Future<Output = object_store::Result<T>>,
) -> Result<T, Error> {
    match tokio::time::timeout(limit, operation).await {
        Err(_) => Err(attempt.timed_out(limit)),
        Ok(result) => result.map_err(|error| attempt.of(&error)),
    }
}

/// Whether an error says that the name is taken, or is being taken at this moment.
pub(crate) fn is_taken(error: &object_store::Error) -> bool {
    matches!(error, object_store::Error::AlreadyExists { .. })
        || refusal(error).is_some_and(|refusal| refusal.is_taken())
}
