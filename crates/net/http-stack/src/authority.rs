//! Replaces values of `:authority` that the HTTP/2 library would reject.
//!
//! etcd's gRPC server accepts any `:authority`, and real clients rely on that: they send lists of
//! endpoints, whole URLs and paths of unix sockets. The `h2` crate resets the stream of such a
//! request, or closes the connection if the value is not UTF-8. [`AuthorityFilter`] sits between
//! the socket and the library and substitutes [`INVALID_AUTHORITY`]. Valid values are never
//! changed.
//!
//! Ordinary traffic is read straight into the library's buffer and inspected there. Bytes are
//! copied only when a header block has to change, or when a read ends inside a frame header or a
//! header block. Framing errors are left for the library to report: the filter stops at the first
//! one.

mod hpack;
mod huffman;
#[cfg(test)]
mod tests;

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Buf as _, BytesMut};
use tls::pass_writes_on;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::h2::frames::{
    CONTINUATION, END_HEADERS, END_STREAM, HEAD_BYTES, HEADERS, Head, PADDED, PAYLOAD_MAX_BYTES,
    PREFACE, PRIORITY,
};

/// The authority that an application sees in place of one that is empty, too long, or not a valid
/// URI authority. RFC 6761 reserves the name, and no allowlist of hosts may match it.
pub const INVALID_AUTHORITY: &str = "invalid";

/// Bytes of an unfinished header block that are buffered at most. The library closes the connection
/// at this size, because it takes more CONTINUATION frames than the limit on headers allows.
const BLOCK_MAX_BYTES: usize = crate::base::limits::HEADERS_MAX_BYTES as usize * 3 / 2;
/// Size of the stream dependency and weight in a HEADERS frame with the PRIORITY flag.
const PRIORITY_BYTES: usize = 5;

/// A byte stream whose HTTP/2 requests all have a valid `:authority`. Writes pass unchanged.
pub(crate) struct AuthorityFilter<S> {
    inner: S,
    scanner: Scanner,
    /// Filtered bytes that the caller has not read yet.
    ready: BytesMut,
    /// The start of a frame header or header block whose end has not arrived.
    partial: BytesMut,
}

impl<S> AuthorityFilter<S> {
    /// Wraps a connection from which nothing has been read.
    pub(crate) fn new(inner: S) -> Self {
        let scanner = Scanner { skip: PREFACE.len(), ..Scanner::default() };
        Self { inner, scanner, ready: BytesMut::new(), partial: BytesMut::new() }
    }

    /// Filters newly read bytes. Returns how many at their start the caller may keep; the rest is
    /// taken.
    fn filter(&mut self, fresh: &[u8]) -> usize {
        let mut kept = 0;
        let mut rest = fresh;
        if self.partial.is_empty() {
            let (unchanged, replacement) = self.scanner.scan(fresh);
            kept = unchanged;
            rest = &fresh[unchanged..];
            if let Some(Replacement { length, frames }) = replacement {
                self.ready.extend_from_slice(&frames);
                rest = &rest[length..];
            }
            if rest.is_empty() {
                return kept;
            }
        }
        self.partial.extend_from_slice(rest);
        loop {
            let (unchanged, replacement) = self.scanner.scan(&self.partial);
            self.ready.extend_from_slice(&self.partial[..unchanged]);
            advance(&mut self.partial, unchanged);
            let Some(Replacement { length, frames }) = replacement else { return kept };
            self.ready.extend_from_slice(&frames);
            advance(&mut self.partial, length);
        }
    }
}

/// Drops bytes from the start of a buffer, and frees the buffer once it is empty.
fn advance(buffer: &mut BytesMut, count: usize) {
    buffer.advance(count);
    if buffer.is_empty() {
        *buffer = BytesMut::new();
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for AuthorityFilter<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        while this.ready.is_empty() {
            let before = buf.filled().len();
            ready!(Pin::new(&mut this.inner).poll_read(cx, buf))?;
            let fresh = &buf.filled()[before..];
            if fresh.is_empty() {
                // An unfinished header block at the end of the stream is no request.
                return Poll::Ready(Ok(()));
            }
            let kept = this.filter(fresh);
            buf.set_filled(before + kept);
            // Returning no bytes would signal the end of the stream.
            if kept > 0 {
                return Poll::Ready(Ok(()));
            }
        }
        let count = buf.remaining().min(this.ready.len());
        buf.put_slice(&this.ready[..count]);
        advance(&mut this.ready, count);
        Poll::Ready(Ok(()))
    }
}

pass_writes_on!(AuthorityFilter<S>.inner);

/// Finds the header blocks among the frames of a connection (RFC 9113, sections 4.3, 6.2 and 6.10).
#[derive(Default)]
struct Scanner {
    /// Remaining bytes of the preface, or of a frame without headers.
    skip: usize,
    /// Bytes of whole frames at the start of an unfinished header block, which are not checked
    /// again.
    checked: usize,
    table: hpack::Table,
    /// Set after a protocol error. All further bytes pass unchanged.
    stopped: bool,
}

/// Frames that take the place of a header block.
struct Replacement {
    /// Size of the original frames.
    length: usize,
    frames: Vec<u8>,
}

/// The client violated HTTP/2 or HPACK.
#[derive(Debug, PartialEq, Eq)]
struct Malformed;

impl Scanner {
    /// Returns how many bytes pass unchanged, and the replacement for those after them, if any. The
    /// next call must start with the bytes that are covered by neither.
    fn scan(&mut self, bytes: &[u8]) -> (usize, Option<Replacement>) {
        let mut at = 0;
        while !self.stopped {
            let skipped = self.skip.min(bytes.len() - at);
            self.skip -= skipped;
            at += skipped;
            let rest = &bytes[at..];
            let Some(head) = rest.first_chunk().map(Head::parse) else { return (at, None) };
            if head.kind != HEADERS {
                self.skip = HEAD_BYTES + head.length;
                continue;
            }
            match self.block_length(head, rest) {
                Ok(None) => return (at, None),
                Ok(Some(length)) => match self.rewrite(head, &rest[..length]) {
                    Ok(None) => at += length,
                    Ok(Some(frames)) => return (at, Some(Replacement { length, frames })),
                    Err(Malformed) => self.stopped = true,
                },
                Err(Malformed) => self.stopped = true,
            }
        }
        (bytes.len(), None)
    }

    /// Returns the size of the frames of the header block at the start of `bytes`, once all have
    /// arrived.
    fn block_length(&mut self, first: Head, bytes: &[u8]) -> Result<Option<usize>, Malformed> {
        while let Some(head) = bytes[self.checked..].first_chunk().map(Head::parse) {
            let end = self.checked + HEAD_BYTES + head.length;
            let belongs =
                self.checked == 0 || (head.kind == CONTINUATION && head.stream == first.stream);
            if !belongs || head.length > PAYLOAD_MAX_BYTES || end > BLOCK_MAX_BYTES {
                return Err(Malformed);
            }
            if end > bytes.len() {
                break;
            }
            if head.flags & END_HEADERS != 0 {
                self.checked = 0;
                return Ok(Some(end));
            }
            self.checked = end;
        }
        Ok(None)
    }

    /// Returns new frames for a complete header block, or `None` if it can stay as it is.
    fn rewrite(&mut self, first: Head, frames: &[u8]) -> Result<Option<Vec<u8>>, Malformed> {
        let (payload, mut rest) = frames[HEAD_BYTES..].split_at(first.length);
        let mut block = fragment(first.flags, payload).ok_or(Malformed)?;
        let mut joined = Vec::new();
        if !rest.is_empty() {
            joined.extend_from_slice(block);
            while let Some(head) = rest.first_chunk().map(Head::parse) {
                let (payload, after) = rest[HEAD_BYTES..].split_at(head.length);
                joined.extend_from_slice(payload);
                rest = after;
            }
            block = &joined;
        }
        Ok(self.table.rewrite(block)?.map(|block| into_frames(first, &block)))
    }
}

/// Strips the padding and the priority fields from the payload of a HEADERS frame.
fn fragment(flags: u8, mut payload: &[u8]) -> Option<&[u8]> {
    if flags & PADDED != 0 {
        let (padding, rest) = payload.split_first()?;
        payload = &rest[..rest.len().checked_sub(usize::from(*padding))?];
    }
    if flags & PRIORITY != 0 { payload.get(PRIORITY_BYTES..) } else { Some(payload) }
}

/// Splits a header block into frames. Padding and priority are left out; the library ignores both.
fn into_frames(first: Head, block: &[u8]) -> Vec<u8> {
    let mut frames = Vec::with_capacity(HEAD_BYTES + block.len());
    let mut kind = HEADERS;
    let mut flags = first.flags & END_STREAM;
    let mut pieces = block.chunks(PAYLOAD_MAX_BYTES).peekable();
    while let Some(piece) = pieces.next() {
        if pieces.peek().is_none() {
            flags |= END_HEADERS;
        }
        frames.extend(Head { length: piece.len(), kind, flags, stream: first.stream }.encode());
        frames.extend_from_slice(piece);
        kind = CONTINUATION;
        flags = 0;
    }
    frames
}
