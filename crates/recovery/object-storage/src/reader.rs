//! Downloads, which are resumed for as long as they make progress.

use std::{
    fs::File,
    io::{self, Read as _},
};

use bytes::{Buf as _, Bytes};
use futures_util::{StreamExt as _, TryStreamExt as _, stream, stream::BoxStream};
use object_store::{GetOptions, GetRange, GetResult, GetResultPayload, ObjectMeta};
use tokio::time::Instant;

use crate::{
    bucket::{Bucket, within},
    error::{Error, Kind},
    requests::pause,
};

const FILE_CHUNK_BYTES: usize = 256 << 10;

/// An object that is being downloaded. It is read in chunks, or through [`crate::Blocking`].
pub struct Reader {
    bucket: Bucket,
    name: String,
    /// The object as the first response described it.
    meta: ObjectMeta,
    /// The body of the current response, unless it has failed or ended.
    stream: Option<BoxStream<'static, object_store::Result<Bytes>>>,
    /// The number of bytes that have not been received yet.
    left: u64,
    /// The part of the last chunk that [`Reader::read`] has not returned yet.
    rest: Bytes,
}

impl Reader {
    pub(crate) fn new(bucket: Bucket, name: String, result: GetResult) -> Reader {
        let meta = result.meta.clone();
        let left = result.meta.size;
        Reader { bucket, name, meta, stream: Some(body(result)), left, rest: Bytes::new() }
    }

    /// Returns the size of the whole object.
    pub fn bytes(&self) -> u64 {
        self.meta.size
    }

    /// Works like [`io::Read::read`]. It must not be mixed with [`Reader::chunk`].
    pub(crate) async fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() {
            let Some(chunk) = self.chunk().await.map_err(io::Error::other)? else { return Ok(0) };
            self.rest = chunk;
        }
        let taken = self.rest.len().min(buffer.len());
        self.rest.copy_to_slice(&mut buffer[..taken]);
        Ok(taken)
    }

    /// Returns the next chunk, or `None` at the end. After a transient failure, it tries to resume
    /// until the time limit has passed.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        let mut first_failure = None;
        loop {
            let error = match self.receive().await {
                Ok(chunk) => return Ok(chunk),
                Err(error) => error,
            };
            self.stream = None;
            let waited = first_failure.get_or_insert_with(Instant::now).elapsed();
            let is_transient = matches!(error.kind, Kind::Unreachable | Kind::Timeout | Kind::Busy);
            // Without an ETag, nothing shows that the rest belongs to the same version.
            let can_resume = self.meta.e_tag.is_some() && !self.bucket.is_directory();
            if !is_transient || !can_resume || waited >= self.bucket.limit(0) {
                return Err(error);
            }
            pause(waited).await;
        }
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, Error> {
        let attempt = self.bucket.attempt("read", &self.name);
        let stream = match &mut self.stream {
            Some(stream) => stream,
            None if self.left == 0 => return Ok(None),
            None => {
                let range = Some(GetRange::Offset(self.meta.size - self.left));
                let options = GetOptions { range, ..GetOptions::default() };
                let rest = self.bucket.request(&attempt, options).await?;
                let is_same =
                    rest.meta.e_tag == self.meta.e_tag && rest.meta.size == self.meta.size;
                if !is_same || self.meta.e_tag.is_none() {
                    let why = "the object was replaced during the download; try again";
                    return Err(attempt.failed(Kind::Other, why));
                }
                self.stream.insert(body(rest))
            }
        };

        let chunk = within(&attempt, self.bucket.limit(0), stream.try_next()).await?;
        let bytes = chunk.as_ref().map_or(0, Bytes::len) as u64;
        match self.left.checked_sub(bytes) {
            Some(0) if chunk.is_none() => {
                self.stream = None;
                Ok(None)
            }
            Some(left) if chunk.is_some() => {
                self.left = left;
                Ok(chunk)
            }
            _ => Err(attempt.failed(Kind::Other, "the response does not have the expected size")),
        }
    }
}

fn body(result: GetResult) -> BoxStream<'static, object_store::Result<Bytes>> {
    match result.payload {
        GetResultPayload::File(file, _) => of_file(file),
        GetResultPayload::Stream(stream) => stream,
    }
}

/// Streams a file in larger chunks than the library, which spawns a blocking task for every 8 KiB.
fn of_file(file: File) -> BoxStream<'static, object_store::Result<Bytes>> {
    let next = |(file, offset): (File, u64)| async move {
        let reading = tokio::task::spawn_blocking(move || {
            let mut chunk = vec![0; FILE_CHUNK_BYTES];
            let read = (&file).read(&mut chunk);
            read.map(|bytes| {
                chunk.truncate(bytes);
                vfs::os::drop_behind(&file, offset, bytes);
                (Bytes::from(chunk), (file, offset + bytes as u64))
            })
        });
        match reading.await.unwrap_or_else(|error| Err(error.into())) {
            Ok((chunk, _)) if chunk.is_empty() => Ok(None),
            Ok(read) => Ok(Some(read)),
            Err(error) => {
                Err(object_store::Error::Generic { store: "file", source: Box::new(error) })
            }
        }
    };
    stream::try_unfold((file, 0), next).boxed()
}
