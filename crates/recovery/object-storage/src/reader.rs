//! An object as it comes.

use std::{
    fs::File,
    io::{self, Read as _},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Buf as _, Bytes};
use futures_util::{Future, StreamExt as _, stream, stream::BoxStream};
use object_store::{GetResult, GetResultPayload};
use tokio::io::{AsyncRead, ReadBuf};

use crate::{
    bucket::Bucket,
    error::{Error, Kind},
};

/// What is read of a file at once.
const FILE_CHUNK_BYTES: usize = 256 << 10;

type Chunk = Result<Option<Bytes>, Error>;
type Waiting = Pin<Box<dyn Future<Output = (Chunks, Chunk)> + Send>>;

/// An object on its way: in chunks, or through [`AsyncRead`].
pub struct Reader {
    /// Gone while [`AsyncRead`] waits for a chunk.
    chunks: Option<Chunks>,
    waiting: Option<Waiting>,
    /// What [`AsyncRead`] has not taken yet.
    rest: Bytes,
    bytes: u64,
}

struct Chunks {
    bucket: Bucket,
    name: String,
    /// How long each chunk may take.
    limit: Duration,
    stream: BoxStream<'static, object_store::Result<Bytes>>,
    left: u64,
}

impl Reader {
    pub(crate) fn new(bucket: Bucket, name: String, limit: Duration, result: GetResult) -> Reader {
        let left = result.range.end.saturating_sub(result.range.start);
        let stream = match result.payload {
            GetResultPayload::File(file, _) => of_file(file),
            payload @ GetResultPayload::Stream(_) => GetResult { payload, ..result }.into_stream(),
        };
        let chunks = Some(Chunks { bucket, name, limit, stream, left });
        Reader { chunks, waiting: None, rest: Bytes::new(), bytes: left }
    }

    /// The size of the whole object.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The next bytes; nothing after the last. Not for use beside [`AsyncRead`].
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        match &mut self.chunks {
            Some(chunks) => chunks.next().await,
            None => Ok(None),
        }
    }
}

impl Chunks {
    async fn next(&mut self) -> Chunk {
        let attempt = self.bucket.attempt("read", &self.name);
        let chunk = match tokio::time::timeout(self.limit, self.stream.next()).await {
            Err(_) => return Err(attempt.timed_out(self.limit)),
            Ok(chunk) => chunk.transpose().map_err(|error| attempt.of(&error))?,
        };
        let bytes = chunk.as_ref().map_or(0, Bytes::len) as u64;
        match self.left.checked_sub(bytes) {
            Some(0) if chunk.is_none() => Ok(None),
            Some(left) if chunk.is_some() => {
                self.left = left;
                Ok(chunk)
            }
            _ => Err(attempt.failed(Kind::Other, "the response does not have the expected size")),
        }
    }
}

impl AsyncRead for Reader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        while this.rest.is_empty() {
            if this.waiting.is_none() {
                let Some(mut chunks) = this.chunks.take() else { return Poll::Ready(Ok(())) };
                this.waiting = Some(Box::pin(async move {
                    let chunk = chunks.next().await;
                    (chunks, chunk)
                }));
            }
            let Some(waiting) = &mut this.waiting else { return Poll::Ready(Ok(())) };
            let (chunks, chunk) = ready!(waiting.as_mut().poll(cx));
            this.waiting = None;
            match chunk {
                Err(error) => return Poll::Ready(Err(io::Error::other(error))),
                Ok(None) => return Poll::Ready(Ok(())),
                Ok(Some(chunk)) => (this.chunks, this.rest) = (Some(chunks), chunk),
            }
        }
        let taken = this.rest.len().min(buffer.remaining());
        buffer.put_slice(&this.rest[..taken]);
        this.rest.advance(taken);
        Poll::Ready(Ok(()))
    }
}

/// Larger pieces than the library's, which takes a thread for each 8 KiB.
fn of_file(file: File) -> BoxStream<'static, object_store::Result<Bytes>> {
    let file = Arc::new(file);
    let next = |file: Arc<File>| async move {
        let reading = tokio::task::spawn_blocking(move || {
            let mut chunk = vec![0; FILE_CHUNK_BYTES];
            let read = (&*file).read(&mut chunk);
            read.map(|bytes| {
                chunk.truncate(bytes);
                (Bytes::from(chunk), file)
            })
        });
        match reading.await.unwrap_or_else(|error| Err(error.into())) {
            Ok((chunk, _)) if chunk.is_empty() => Ok(None),
            Ok((chunk, file)) => Ok(Some((chunk, file))),
            Err(error) => {
                Err(object_store::Error::Generic { store: "file", source: Box::new(error) })
            }
        }
    };
    stream::try_unfold(file, next).boxed()
}
