//! Multipart uploads of large objects.

use std::time::Duration;

use aws_lc_rs::rand::{SecureRandom as _, SystemRandom};
use bytes::{Bytes, BytesMut};
use object_store::{
    Attribute, Attributes, GetOptions, MultipartUpload, PutMultipartOptions, UploadPart,
};
use tokio::{runtime::Handle, task::JoinSet};

use crate::{
    bucket::{Bucket, Put, is_taken, within},
    error::{Error, Kind},
    progress::unless_stalled,
};

/// The size of every part but the last, which is the minimum for S3. Some servers need equal parts.
const PART_BYTES: usize = 5 << 20;
/// Above this size, memory for a whole part is reserved.
const LARGE_BYTES: usize = 1 << 20;
/// The number of parts that are sent concurrently. With the one being filled, they take 15 MiB.
const PARTS_AT_ONCE: usize = 2;
/// With less memory, a part is sent before the next one is filled.
const CONCURRENT_MEMORY_MIN: usize = 256 << 20;
/// The most parts that S3 accepts.
const PARTS_MAX: usize = 10_000;
/// The additional time that a server gets to join the parts.
const JOINING: Duration = Duration::from_secs(240);
/// The metadata key that identifies the upload of an object. Azure allows only letters here.
const MARK: &str = "oxetcdupload";

/// The upload of an object of up to 48 GiB, which exists once [`Writer::finish`] succeeds. Dropping
/// the writer earlier aborts the upload. After a crash, the server keeps the parts until a
/// lifecycle rule deletes them.
#[must_use = "without `finish` there will be no object"]
pub struct Writer {
    bucket: Bucket,
    name: String,
    /// The part that is being filled.
    part: BytesMut,
    upload: Option<Upload>,
    /// Whether a part could not be sent, so that the object would have a gap.
    failed: bool,
}

struct Upload {
    sending: JoinSet<Result<(), Error>>,
    parts: Parts,
    count: usize,
    is_concurrent: bool,
    /// The value of [`MARK`].
    mark: String,
}

/// The library's multipart upload, which is aborted if this is dropped before it is complete.
pub(crate) struct Parts {
    upload: Option<Box<dyn MultipartUpload>>,
    abort_limit: Duration,
    runtime: Handle,
}

impl Parts {
    pub(crate) fn new(upload: Box<dyn MultipartUpload>, abort_limit: Duration) -> Parts {
        Parts { upload: Some(upload), abort_limit, runtime: Handle::current() }
    }

    pub(crate) fn send(&mut self, part: Bytes) -> UploadPart {
        self.upload().put_part(part.into())
    }

    fn upload(&mut self) -> &mut dyn MultipartUpload {
        self.upload.as_deref_mut().expect("an upload is not used after it is complete")
    }

    pub(crate) async fn complete(&mut self) -> object_store::Result<()> {
        self.upload().complete().await?;
        self.upload = None;
        Ok(())
    }
}

impl Drop for Parts {
    fn drop(&mut self) {
        let Some(mut upload) = self.upload.take() else { return };
        let limit = self.abort_limit;
        // If this fails, a lifecycle rule has to delete the parts.
        self.runtime.spawn(async move { drop(tokio::time::timeout(limit, upload.abort()).await) });
    }
}

impl Writer {
    pub(crate) fn new(bucket: Bucket, name: String) -> Writer {
        Writer { bucket, name, part: BytesMut::new(), upload: None, failed: false }
    }

    /// Appends data. It waits while the maximum number of parts is in flight.
    pub async fn write(&mut self, mut data: &[u8]) -> Result<(), Error> {
        while !data.is_empty() {
            if self.part.len() == PART_BYTES {
                self.send_part().await?;
            }
            if self.upload.is_some() || self.part.len() + data.len() > LARGE_BYTES {
                // Automatic growth could take twice as much memory.
                self.part.reserve(PART_BYTES - self.part.len());
            }
            let (now, later) = data.split_at(data.len().min(PART_BYTES - self.part.len()));
            self.part.extend_from_slice(now);
            data = later;
        }
        Ok(())
    }

    /// Sends the rest and completes the object, unless its name exists.
    pub async fn finish(mut self) -> Result<Put, Error> {
        if self.upload.is_none() && !self.failed {
            let body = std::mem::take(&mut self.part).freeze();
            return self.bucket.put(&self.name, body).await;
        }

        self.send_part().await?;
        let Some(upload) = &mut self.upload else { return Ok(Put::Exists) };
        upload.wait_until_sending(0).await?;

        // Some servers do not support conditions on multipart uploads.
        if self.bucket.mark(&self.name).await?.is_some() {
            return Ok(Put::Exists);
        }
        let attempt = self.bucket.attempt("write", &self.name);
        let limit = self.bucket.limit(0) + JOINING;
        let error = match unless_stalled(limit, upload.parts.complete()).await {
            Some(Ok(())) => return Ok(Put::Created),
            Some(Err(error)) => error,
            None => return Err(attempt.timed_out(limit)),
        };

        // An earlier attempt may have completed the object, although its response was lost.
        match self.bucket.mark(&self.name).await? {
            Some(mark) if mark == upload.mark => {
                upload.parts.upload = None;
                Ok(Put::Created)
            }
            Some(_) if is_taken(&error) => Ok(Put::Exists),
            _ => Err(attempt.of(&error)),
        }
    }

    async fn send_part(&mut self) -> Result<(), Error> {
        if std::mem::replace(&mut self.failed, true) {
            let attempt = self.bucket.attempt("write", &self.name);
            return Err(attempt.failed(Kind::Other, "an earlier part of the upload failed"));
        }
        self.start_part().await?;
        self.failed = false;
        Ok(())
    }

    async fn start_part(&mut self) -> Result<(), Error> {
        let attempt = self.bucket.attempt("write", &self.name);
        let part = std::mem::take(&mut self.part).freeze();
        let Some(upload) = &mut self.upload else {
            self.upload = Some(Upload::begin(&self.bucket, &self.name, part).await?);
            return Ok(());
        };
        if upload.count == PARTS_MAX {
            let why = format!(
                "the object exceeds the size limit of {PARTS_MAX} parts of {PART_BYTES} bytes"
            );
            return Err(attempt.failed(Kind::Other, why));
        }

        upload.wait_until_sending(PARTS_AT_ONCE - 1).await?;
        let limit = self.bucket.limit(part.len() as u64);
        let sending = upload.parts.send(part);
        let bucket = self.bucket.clone();
        let name = self.name.clone();
        upload.count += 1;
        upload
            .sending
            .spawn(async move { within(&bucket.attempt("write", &name), limit, sending).await });

        if !upload.is_concurrent {
            upload.wait_until_sending(0).await?;
        }
        Ok(())
    }
}

fn joined(sent: Result<Result<(), Error>, tokio::task::JoinError>) -> Result<(), Error> {
    sent.unwrap_or_else(|error| {
        Err(Error::new(Kind::Other, format!("the upload of a part was aborted: {error}")))
    })
}

impl Upload {
    async fn begin(bucket: &Bucket, name: &str, first: Bytes) -> Result<Upload, Error> {
        let attempt = bucket.attempt("write", name);
        let mut mark = [0; 16];
        SystemRandom::new().fill(&mut mark).map_err(|_| {
            attempt.failed(Kind::Other, "the system's random number generator failed")
        })?;
        let mark = format!("{:032x}", u128::from_be_bytes(mark));
        let mut attributes = Attributes::new();
        if !bucket.is_directory() {
            attributes.insert(Attribute::Metadata(MARK.into()), mark.clone().into());
        }
        let path = bucket.path(&attempt, name)?;
        let options = PutMultipartOptions { attributes, ..PutMultipartOptions::default() };
        let limit = bucket.limit(0) + bucket.limit(first.len() as u64);
        let parts = within(&attempt, limit, bucket.start_upload(&path, options, first)).await?;
        let is_concurrent = vfs::memory::memory_bytes() >= CONCURRENT_MEMORY_MIN;
        Ok(Upload { sending: JoinSet::new(), parts, count: 1, is_concurrent, mark })
    }

    async fn wait_until_sending(&mut self, parts_max: usize) -> Result<(), Error> {
        while self.sending.len() > parts_max
            && let Some(sent) = self.sending.join_next().await
        {
            joined(sent)?;
        }
        Ok(())
    }
}

impl Bucket {
    /// Returns the [`MARK`] of an object, or `None` if the object does not exist.
    async fn mark(&self, name: &str) -> Result<Option<String>, Error> {
        let attempt = self.attempt("look up", name);
        match self.request(&attempt, GetOptions { head: true, ..GetOptions::default() }).await {
            Err(error) if error.kind == Kind::NotFound => Ok(None),
            Err(error) => Err(error),
            Ok(found) => {
                let mark = found.attributes.get(&Attribute::Metadata(MARK.into()));
                Ok(Some(mark.map(|mark| mark.to_string()).unwrap_or_default()))
            }
        }
    }
}
