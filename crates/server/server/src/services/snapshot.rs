//! Maintenance.Snapshot: the store as a bbolt file, streamed (`docs/internals/spec/grpc.md`, section 8).
//!
//! The stream is that of etcd: pieces of 32 KiB with the count of bytes to come and the version of
//! the schema, then one message with the SHA-256 of the file. The file is made from a view while it is
//! sent, so writes never wait for it, and a client that reads slowly holds a few pieces of memory.
//! When the client has gone, the next piece ends the work. A client so slow that the view keeps too much
//! freed space from being used again gets an error, and may ask for the store of that time.

use std::{
    io,
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll},
    time::{Duration, Instant},
};

use api::{error::Code, etcdserverpb::SnapshotResponse, ids::RaftIndex};
use aws_lc_rs::digest;
use backend::{image::Image, schema};
use bytes::Bytes;
use config::GoDuration;
use executor::{LongAnswer, priority};
use go_text::size;
use tokio::sync::mpsc::{self, error::SendTimeoutError};
use tokio_stream::{Stream, wrappers::ReceiverStream};

use member_runtime::disk::{self, StoreHandle, space};

use super::{Result, failure};

/// Messages that are made and not yet taken by the connection.
const QUEUED_MAX: usize = 8;

/// A client that takes nothing for so long is given up: the view it holds keeps freed space from being
/// used again, and its place is wanted.
const STALLED_MAX: Duration = Duration::from_secs(120);
/// How often, while a client takes nothing, the sender looks what that costs.
const LOOK: Duration = Duration::from_millis(100);

/// The last word to a client that was given up. It does not wait behind pieces that nobody takes.
type LastWord = Arc<OnceLock<&'static str>>;

const STALLED: &str = "snapshot aborted: the client read no data for two minutes";
const TOO_SLOW: &str = "snapshot aborted: the download was so slow that it prevented too much free \
                        space in the backend from being reused; request a new snapshot";

type Message = Result<SnapshotResponse>;

/// Begins a snapshot of everything applied by now, `with_v2` for the v2 keys too. It waits while too
/// many are under way.
pub(crate) async fn stream(handle: &StoreHandle, with_v2: bool) -> Messages {
    // From now on, so that the connection has moved when the first piece is there.
    let long = LongAnswer::begin();
    let permit = handle.snapshots().clone().acquire_owned().await;
    let permit = permit.expect("the semaphore is never closed");
    let (sender, receiver) = mpsc::channel(QUEUED_MAX);
    let handle = handle.clone();
    let last_word = LastWord::default();
    let work = {
        let (sender, last_word) = (sender.clone(), last_word.clone());
        move || {
            let _permit = permit;
            send(&handle, &sender, &last_word, with_v2);
        }
    };
    if let Err(error) = executor::spawn_thread("snapshot", work) {
        tracing::error!(%error, "failed to start a thread for a database snapshot");
        // There is room for it: nothing was sent.
        let message = format!("failed to start a thread for the snapshot: {error}");
        let _ = sender.try_send(Err(failure(Code::Unavailable, message)));
    }
    Messages { received: ReceiverStream::new(receiver), last_word, _long: long }
}

/// The pieces of a snapshot: a long answer, as far as its connection is concerned.
pub(crate) struct Messages {
    received: ReceiverStream<Message>,
    last_word: LastWord,
    _long: Option<LongAnswer>,
}

impl Stream for Messages {
    type Item = Message;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Message>> {
        let next = Pin::new(&mut self.received).poll_next(cx);
        if let Poll::Ready(None) = next
            && let Some(why) = std::mem::take(&mut self.last_word).get()
        {
            return Poll::Ready(Some(Err(failure(Code::Unavailable, *why))));
        }
        next
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.received.size_hint().0, None)
    }
}

/// Sends everything, or as much as the client takes.
fn send(handle: &StoreHandle, sender: &mpsc::Sender<Message>, last_word: &LastWord, with_v2: bool) {
    let began = Instant::now();
    disk::flush(handle);
    // From here on it holds no lock: the view is its own.
    priority::set_background();
    match send_view(handle, sender, last_word, with_v2) {
        Ok(bytes) => {
            let took = began.elapsed();
            handle.observers().metrics().snapshot_duration.observe(took.as_secs_f64());
            tracing::info!(
                "total-bytes" = bytes,
                ?took,
                "successfully sent database snapshot to client"
            );
        }
        Err(backend::Error::Image(backend::bbolt::Error::Io(_))) => {
            let why = last_word.get().unwrap_or(&"the client disconnected");
            tracing::warn!(why, "aborted sending a database snapshot");
        }
        Err(error) => {
            tracing::error!(%error, "failed to create a database snapshot");
            // If the client has gone too, there is nobody to tell.
            let _ = sender.blocking_send(Err(failure(Code::Unknown, error.to_string())));
        }
    }
}

/// How long a client may take before that is worth a warning, and again after as long.
struct Watch {
    began: Instant,
    patience: Duration,
    next: Instant,
}

impl Watch {
    /// A connection is expected to take 100 MiB in a second, and half a minute is never too long.
    fn new(bytes: u64, began: Instant) -> Watch {
        const BYTES_PER_SECOND: f64 = 100.0 * 1024.0 * 1024.0;
        let expected = Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND);
        let patience = expected.max(Duration::from_secs(30));
        Watch { began, patience, next: began + patience }
    }

    /// How long it has been, when it is time for a warning.
    fn late(&mut self, now: Instant) -> Option<Duration> {
        if now < self.next {
            return None;
        }
        while self.next <= now {
            self.next += self.patience;
        }
        Some(now - self.began)
    }
}

/// Returns the size of the file.
fn send_view(
    handle: &StoreHandle,
    sender: &mpsc::Sender<Message>,
    last_word: &LastWord,
    with_v2: bool,
) -> Result<u64, backend::Error> {
    let view = handle.backend().read()?;
    let version = schema::meta::read_storage_version(&*view)?.unwrap_or_default();
    let index = schema::read_consistent(&*view)?.map_or(RaftIndex(0), |(index, _)| index);
    let image = if with_v2 { Image::plan_with_v2(&*view)? } else { Image::plan(&*view)? };
    let total = image.bytes();
    tracing::info!(
        "total-bytes" = total,
        "consistent-index" = index.0,
        "storage-version" = version,
        "sending database snapshot to client"
    );
    let post = |remaining_bytes: u64, blob: Bytes| -> io::Result<()> {
        let (header, version) = (Some(handle.status().header(0)), version.clone());
        let mut message = Ok(SnapshotResponse { header, remaining_bytes, blob, version });
        let began = Instant::now();
        let why = loop {
            if space::keeper::pins_too_much(handle, &*view) {
                break TOO_SLOW;
            }
            match handle.tasks().block_on(sender.send_timeout(message, LOOK)) {
                Ok(()) => return Ok(()),
                Err(SendTimeoutError::Closed(_)) => return Err(io::ErrorKind::BrokenPipe.into()),
                Err(SendTimeoutError::Timeout(_)) if began.elapsed() > STALLED_MAX => {
                    break STALLED;
                }
                Err(SendTimeoutError::Timeout(kept)) => message = kept,
            }
        };
        let _first_reason = last_word.set(why);
        Err(io::ErrorKind::TimedOut.into())
    };
    let mut hash = digest::Context::new(&digest::SHA256);
    let mut left = total;
    let mut watch = Watch::new(total, Instant::now());
    image.write(&mut |chunk| {
        hash.update(&chunk);
        left -= chunk.len() as u64;
        post(left, chunk)?;
        priority::yield_now();
        if let Some(taking) = watch.late(Instant::now()) {
            let size = size::bytes(total);
            tracing::warn!(
                taking = %GoDuration::from(taking),
                bytes = total,
                size,
                "snapshotting taking too long to transfer"
            );
        }
        Ok(())
    })?;
    assert_eq!(left, 0, "an image has the size that was planned");
    post(0, Bytes::copy_from_slice(hash.finish().as_ref())).map_err(backend::bbolt::Error::from)?;
    Ok(total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_takes_long_is_worth_a_warning_now_and_then() {
        let began = Instant::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        let mut small = Watch::new(1 << 20, began);
        assert_eq!(small.late(at(29)), None);
        assert_eq!(small.late(at(31)), Some(Duration::from_secs(31)));
        assert_eq!(small.late(at(32)), None);
        assert_eq!(small.late(at(100)), Some(Duration::from_secs(100)));
        assert_eq!(small.late(at(119)), None);
        // 10 GiB are expected to take 102.4 seconds.
        let mut large = Watch::new(10 << 30, began);
        assert_eq!(large.late(at(102)), None);
        assert!(large.late(at(103)).is_some());
    }
}
