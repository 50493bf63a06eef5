//! A large object on its way into a bucket, in parts.

use std::time::Duration;

use aws_lc_rs::rand::{SecureRandom as _, SystemRandom};
use bytes::BytesMut;
use object_store::{Attribute, Attributes, GetOptions, MultipartUpload, PutMultipartOptions};
use tokio::{runtime::Handle, task::JoinSet};

use crate::{
    bucket::{Bucket, Put, is_taken, within},
    error::{Error, Kind},
};

/// Bytes of every part but the last: the least that S3 takes. Some providers want them all equal.
const PART_BYTES: usize = 5 << 20;
/// An object with more bytes gets the room of a whole part.
const LARGE_BYTES: usize = 1 << 20;
/// Parts that are sent at the same time. With the one that fills up, that is 15 MiB.
const PARTS_AT_ONCE: usize = 2;
/// Parts that S3 takes.
const PARTS_MAX: usize = 10_000;
/// What a provider may need beyond an operation's time to put parts together.
const JOINING: Duration = Duration::from_secs(240);
/// The attribute of an object that says whose upload it was. Azure takes no other letters.
const MARK: &str = "oxetcdupload";

/// A large object on its way. It is there, whole, once [`Writer::finish`] says so; if the writer is
/// dropped before, what was sent is deleted. Of an upload that a crash ended, the provider keeps the parts
/// until a lifecycle rule deletes them. An object can have 48 GiB.
#[must_use = "without `finish` there will be no object"]
pub struct Writer {
    bucket: Bucket,
    name: String,
    /// The part that fills up.
    part: BytesMut,
    upload: Option<Upload>,
}

struct Upload {
    parts: Box<dyn MultipartUpload>,
    count: usize,
    sending: JoinSet<Result<(), Error>>,
    /// The value of [`MARK`].
    mark: String,
    /// Where the parts are deleted if there will be no object.
    runtime: Handle,
}

impl Writer {
    pub(crate) fn new(bucket: Bucket, name: String) -> Writer {
        Writer { bucket, name, part: BytesMut::new(), upload: None }
    }

    /// Takes the next bytes. Waits while as many parts are under way as may be.
    pub async fn write(&mut self, mut data: &[u8]) -> Result<(), Error> {
        while !data.is_empty() {
            if self.part.len() == PART_BYTES {
                self.send_part().await?;
            }
            if self.upload.is_some() || self.part.len() + data.len() > LARGE_BYTES {
                // Exactly, where growing by itself would take up to twice as much.
                self.part.reserve(PART_BYTES - self.part.len());
            }
            let (now, later) = data.split_at(data.len().min(PART_BYTES - self.part.len()));
            self.part.extend_from_slice(now);
            data = later;
        }
        Ok(())
    }

    /// Sends what is left, and makes the object of it where there is none of its name.
    pub async fn finish(mut self) -> Result<Put, Error> {
        if self.upload.is_none() {
            let body = std::mem::take(&mut self.part).freeze();
            return self.bucket.put(&self.name, body).await;
        }
        self.send_part().await?;
        let Some(upload) = &mut self.upload else { return Ok(Put::Exists) };
        while let Some(sent) = upload.sending.join_next().await {
            joined(sent)?;
        }
        // Some providers know no conditions, or none for parts.
        if self.bucket.mark(&self.name).await?.is_some() {
            return Ok(Put::Exists);
        }
        let attempt = self.bucket.attempt("write", &self.name);
        let limit = self.bucket.limit(0) + JOINING;
        let error = match tokio::time::timeout(limit, upload.parts.complete()).await {
            Ok(Ok(_)) => {
                self.upload = None;
                return Ok(Put::Created);
            }
            Ok(Err(error)) => error,
            Err(_) => return Err(attempt.timed_out(limit)),
        };
        // An earlier try may have made the object, and its answer have been lost.
        match self.bucket.mark(&self.name).await? {
            Some(mark) if mark == upload.mark => {
                self.upload = None;
                Ok(Put::Created)
            }
            Some(_) if is_taken(&error) => Ok(Put::Exists),
            _ => Err(attempt.of(&error)),
        }
    }

    async fn send_part(&mut self) -> Result<(), Error> {
        let attempt = self.bucket.attempt("write", &self.name);
        let upload = match &mut self.upload {
            Some(upload) => upload,
            None => self.upload.insert(Upload::begin(&self.bucket, &self.name).await?),
        };
        if upload.count == PARTS_MAX {
            let why = format!(
                "the object exceeds the size limit of {PARTS_MAX} parts of {PART_BYTES} bytes"
            );
            return Err(attempt.failed(Kind::Other, why));
        }
        while upload.sending.len() >= PARTS_AT_ONCE {
            if let Some(sent) = upload.sending.join_next().await {
                joined(sent)?;
            }
        }
        let part = std::mem::take(&mut self.part).freeze();
        let limit = self.bucket.limit(part.len() as u64);
        let sending = upload.parts.put_part(part.into());
        let (bucket, name) = (self.bucket.clone(), self.name.clone());
        upload.count += 1;
        upload
            .sending
            .spawn(async move { within(&bucket.attempt("write", &name), limit, sending).await });
        Ok(())
    }
}

fn joined(sent: Result<Result<(), Error>, tokio::task::JoinError>) -> Result<(), Error> {
    sent.unwrap_or_else(|error| {
        Err(Error::new(Kind::Other, format!("the upload of a part was aborted: {error}")))
    })
}

impl Upload {
    async fn begin(bucket: &Bucket, name: &str) -> Result<Upload, Error> {
        let attempt = bucket.attempt("write", name);
        let mut mark = [0; 16];
        SystemRandom::new().fill(&mut mark).map_err(|_| {
            attempt.failed(Kind::Other, "the system's random number generator failed")
        })?;
        let mark = format!("{:032x}", u128::from_be_bytes(mark));
        let mut attributes = Attributes::new();
        if !bucket.is_folder() {
            attributes.insert(Attribute::Metadata(MARK.into()), mark.clone().into());
        }
        let path = bucket.path(&attempt, name)?;
        let options = PutMultipartOptions { attributes, ..PutMultipartOptions::default() };
        let begun = bucket.objects().put_multipart_opts(&path, options);
        let parts = within(&attempt, bucket.limit(0), begun).await?;
        let (sending, runtime) = (JoinSet::new(), Handle::current());
        Ok(Upload { parts, count: 0, sending, mark, runtime })
    }
}

impl Bucket {
    /// Whose upload the object of this name was; nothing if there is none.
    async fn mark(&self, name: &str) -> Result<Option<String>, Error> {
        let attempt = self.attempt("look up", name);
        let path = self.path(&attempt, name)?;
        let options = GetOptions { head: true, ..GetOptions::default() };
        let found = self.objects().get_opts(&path, options);
        match within(&attempt, self.limit(0), found).await {
            Err(error) if error.kind() == Kind::NotFound => Ok(None),
            Err(error) => Err(error),
            Ok(found) => {
                let mark = found.attributes.get(&Attribute::Metadata(MARK.into()));
                Ok(Some(mark.map(|mark| mark.to_string()).unwrap_or_default()))
            }
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        let Some(upload) = self.upload.take() else { return };
        let Upload { mut parts, mut sending, runtime, .. } = upload;
        let limit = self.bucket.limit(0);
        runtime.spawn(async move {
            sending.shutdown().await;
            // What is left then is for the provider's lifecycle rule.
            drop(tokio::time::timeout(limit, parts.abort()).await);
        });
    }
}
