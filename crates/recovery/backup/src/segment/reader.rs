//! Reads and validates a segment, which is untrusted input.

use api::{
    ids::{ClusterId, RaftIndex, Term},
    raftpb::Entry,
};
use bytes::{Buf, Bytes};
use mvcc::HashKv;
use prost::Message;

use super::{
    CRC_BYTES, FRAME_HEADER_BYTES, Frame, HEADER_BYTES, Joint, MAGIC, Mark, VERSION, kind,
};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SegmentError {
    #[error("not a backup segment")]
    NoSegment,
    #[error("the segment has format version {0}, but this release supports version {VERSION}")]
    Version(u32),
    #[error(
        "checksum mismatch (computed {found:08x}, stored {stored:08x}): the segment is truncated \
         or corrupt"
    )]
    Checksum { found: u32, stored: u32 },
    /// The checksum matches, but the frame at this offset is invalid.
    #[error("at byte {at}: {what}")]
    Content { at: usize, what: String },
}

/// A completely validated segment.
#[derive(Clone, Debug)]
pub struct Segment {
    pub cluster: ClusterId,
    pub before: Joint,
    /// The frames, without the end frame.
    frames: Bytes,
    pub last: Joint,
    /// The number of entries, which is at least 1.
    pub entries: u64,
    /// The time of the last timestamp, in Unix milliseconds.
    pub time_ms: Option<u64>,
}

impl Segment {
    /// Validates a segment. Its entries share the memory of `bytes`.
    pub fn read(bytes: Bytes) -> Result<Segment, SegmentError> {
        let (cluster, before) = read_header(&bytes)?;
        let (content, crc) = bytes.split_at(bytes.len() - CRC_BYTES);
        let stored = u32::from_le_bytes(crc.try_into().expect("it was split there"));
        let found = crc32c::crc32c(content);
        if found != stored {
            return Err(SegmentError::Checksum { found, stored });
        }

        let mut rest = bytes.slice(HEADER_BYTES..bytes.len() - CRC_BYTES);
        let whole = rest.clone();
        let mut last = before;
        let mut entries = 0;
        let mut time_ms = None;
        loop {
            let offset = whole.len() - rest.len();
            let wrong = |what| SegmentError::Content { at: HEADER_BYTES + offset, what };
            match read_frame(&mut rest).map_err(wrong)? {
                Read::Frame(Frame::Entry(entry)) => {
                    follows(&entry, last).map_err(wrong)?;
                    last = Joint::of(&entry);
                    entries += 1;
                }
                Read::Frame(Frame::Mark(mark)) if time_ms > Some(mark.time_ms) => {
                    return Err(wrong("a timestamp is earlier than the previous one".to_owned()));
                }
                Read::Frame(Frame::Mark(mark)) => time_ms = Some(mark.time_ms),
                Read::Frame(Frame::Hash(_)) => {}
                Read::End(count) if count == entries && entries > 0 && rest.is_empty() => {
                    let frames = whole.slice(..offset);
                    return Ok(Segment { cluster, before, frames, last, entries, time_ms });
                }
                Read::End(count) => {
                    let after = rest.len();
                    let what = format!(
                        "found {entries} entries, but the end frame declares {count} and \
                             is followed by {after} bytes"
                    );
                    return Err(wrong(what));
                }
            }
        }
    }

    pub fn first(&self) -> RaftIndex {
        self.before.index.next()
    }

    pub fn frames(&self) -> impl Iterator<Item = Frame> + use<> {
        let mut rest = self.frames.clone();
        // `read` has validated the frames, so only their end can cause an error.
        std::iter::from_fn(move || match read_frame(&mut rest) {
            Ok(Read::Frame(frame)) => Some(frame),
            _ => None,
        })
    }
}

/// Returns the cluster, and the entry before the first one.
fn read_header(bytes: &Bytes) -> Result<(ClusterId, Joint), SegmentError> {
    let mut header = &bytes[..];
    if bytes.len() < HEADER_BYTES + CRC_BYTES || !header.starts_with(MAGIC) {
        return Err(SegmentError::NoSegment);
    }
    header.advance(MAGIC.len());
    let version = header.get_u32_le();
    if version != VERSION {
        return Err(SegmentError::Version(version));
    }
    let has_crc = header.get_u32_le() & 1 != 0;
    let cluster = ClusterId(header.get_u64_le());
    let index = RaftIndex(header.get_u64_le());
    let term = Term(header.get_u64_le());
    let crc = header.get_u32_le();
    Ok((cluster, Joint { index, term, crc: has_crc.then_some(crc) }))
}

enum Read {
    Frame(Frame),
    /// The end frame, with the number of entries.
    End(u64),
}

/// Takes the next frame. Nothing is copied, so a forged length cannot cause an allocation.
fn read_frame(rest: &mut Bytes) -> Result<Read, String> {
    if rest.len() < FRAME_HEADER_BYTES {
        return Err("the end frame is missing".to_owned());
    }
    let kind = rest.get_u8();
    let bytes = rest.get_u32_le() as usize;
    if bytes > rest.len() {
        return Err(format!("a frame declares {bytes} bytes, but only {} remain", rest.len()));
    }

    let mut content = rest.split_to(bytes);
    let frame = match (kind, bytes) {
        (kind::ENTRY, _) => {
            let entry = Entry::decode(content);
            Frame::Entry(entry.map_err(|error| format!("cannot decode an entry: {error}"))?)
        }
        (kind::MARK, 9) => {
            let time_ms = content.get_u64_le();
            let flags = content.get_u8();
            Frame::Mark(Mark { time_ms, exact: flags & 1 != 0, sampled: flags & 2 == 0 })
        }
        (kind::HASH, 20) => {
            let revision = content.get_i64_le();
            let compact_revision = content.get_i64_le();
            Frame::Hash(HashKv { hash: content.get_u32_le(), compact_revision, revision })
        }
        (kind::END, 8) => return Ok(Read::End(content.get_u64_le())),
        _ => return Err(format!("invalid frame of kind {kind:#04x} and length {bytes}")),
    };
    Ok(Read::Frame(frame))
}

fn follows(entry: &Entry, last: Joint) -> Result<(), String> {
    if last.index.0.checked_add(1) != Some(entry.index) {
        return Err(format!("entry {} does not follow {last}", entry.index));
    }
    if entry.term < last.term.0 {
        return Err(format!(
            "entry {} has term {}, which is lower than the term of {last}",
            entry.index, entry.term
        ));
    }
    Ok(())
}
