//! Tests of the segment format: round trips, invalid input, and compatibility with version 1.

use api::{
    etcdserverpb::{InternalAuthenticateRequest, InternalRaftRequest, PutRequest, RequestHeader},
    ids::ClusterId,
    raftpb::EntryType,
};
use bytes::Bytes;
use proptest::prelude::*;
use prost::Message;

use super::*;

const CLUSTER: ClusterId = ClusterId(0xcdf8_1818_1818_1818);

fn entry(index: u64, term: u64, data: impl Into<Bytes>) -> Entry {
    Entry { index, term, r#type: EntryType::EntryNormal as i32, data: data.into() }
}

fn put(id: u64, key: &'static str) -> Vec<u8> {
    let header = Some(RequestHeader { id, ..Default::default() });
    let put = Some(PutRequest { key: key.into(), value: "v".into(), ..Default::default() });
    InternalRaftRequest { header, put, ..Default::default() }.encode_to_vec()
}

fn login() -> InternalRaftRequest {
    InternalRaftRequest {
        header: Some(RequestHeader { id: 7, ..Default::default() }),
        authenticate: Some(InternalAuthenticateRequest {
            name: "root".to_owned(),
            password: "hunter2".to_owned(),
            simple_token: "abcdef.9".to_owned(),
        }),
        ..Default::default()
    }
}

/// Returns a segment with every kind of frame, and those frames.
fn sample() -> (Bytes, Vec<Frame>) {
    let before = Joint { index: RaftIndex(4), term: Term(2), crc: Some(0x0102_0304) };
    let mut writer = Writer::new(CLUSTER, before);
    let frames = vec![
        Frame::Mark(Mark { time_ms: 1_766_500_000_000, exact: false, sampled: true }),
        Frame::Entry(entry(5, 3, "")),
        Frame::Entry(entry(6, 3, put(1, "a"))),
        Frame::Mark(Mark { time_ms: 1_766_500_000_100, exact: true, sampled: true }),
        Frame::Hash(HashKv { hash: 0xfeed_beef, compact_revision: -1, revision: 2 }),
        Frame::Entry(entry(7, 3, put(2, "b"))),
        Frame::Mark(Mark { time_ms: 1_766_500_000_200, exact: true, sampled: true }),
    ];
    for frame in &frames {
        match frame {
            Frame::Entry(entry) => writer.entry(entry),
            Frame::Mark(mark) => writer.mark(*mark),
            Frame::Hash(hash) => writer.hash(*hash),
        }
    }
    (writer.finish(), frames)
}

#[test]
fn a_segment_survives_a_round_trip() {
    let (bytes, frames) = sample();
    let segment = Segment::read(bytes).unwrap();
    assert_eq!(segment.cluster, CLUSTER);
    assert_eq!(segment.before.crc, Some(0x0102_0304));
    assert_eq!((segment.first(), segment.entries), (RaftIndex(5), 3));
    assert_eq!(segment.last, Joint::of(&entry(7, 3, put(2, "b"))));
    assert_eq!(segment.time_ms, Some(1_766_500_000_200));
    assert_eq!(segment.frames().collect::<Vec<_>>(), frames);
}

/// The first release with segments wrote this file. A change of the format needs a new version, and
/// this one must stay readable.
#[test]
fn version_1_is_read() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/segment-v1");
    let (bytes, frames) = sample();
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, &bytes).unwrap();
    }
    let kept: Bytes = std::fs::read(path).unwrap().into();
    assert_eq!(Segment::read(kept.clone()).unwrap().frames().collect::<Vec<_>>(), frames);
    assert_eq!(kept, bytes);
}

#[test]
fn passwords_and_tokens_are_not_written() {
    let mut writer = Writer::new(CLUSTER, Joint::default());
    let full = entry(1, 1, login().encode_to_vec());
    writer.entry(&full);
    let end = writer.last();
    let bytes = writer.finish();
    for secret in [&b"hunter2"[..], b"abcdef.9"] {
        assert!(full.data.windows(secret.len()).any(|window| window == secret));
        assert!(!bytes.windows(secret.len()).any(|window| window == secret));
    }
    let Some(Frame::Entry(clean)) = Segment::read(bytes).unwrap().frames().next() else {
        panic!("an entry was written");
    };
    let expected = InternalRaftRequest { authenticate: Some(Default::default()), ..login() };
    assert_eq!(InternalRaftRequest::decode(clean.data.clone()).unwrap(), expected);
    // The original entry in a member's WAL must still match the one in the backup.
    assert_eq!((Joint::of(&full), Joint::of(&clean)), (end, end));
}

#[test]
fn other_entries_stay_as_they_are() {
    for data in [put(1, "a"), Vec::new(), b"no message at all".to_vec(), vec![0xff; 20]] {
        let data = Bytes::from(data);
        assert_eq!(without_secrets(&data), data);
    }
}

#[test]
fn invalid_segments_are_rejected_with_the_reason() {
    let (bytes, _) = sample();
    let text = |bytes: Vec<u8>| Segment::read(bytes.into()).unwrap_err().to_string();
    let with = |at: usize, byte: u8| {
        let mut bytes = bytes.to_vec();
        bytes[at] = byte;
        bytes
    };
    assert_eq!(text(Vec::new()), "not a backup segment");
    assert_eq!(text(with(0, b'x')), "not a backup segment");
    assert_eq!(
        text(with(8, 9)),
        "the segment has format version 9, but this release supports version 1"
    );
    assert!(text(with(60, 9)).contains("truncated or corrupt"));
    assert!(text(bytes[..bytes.len() - 1].to_vec()).contains("truncated or corrupt"));

    let sealed = |mut bytes: Vec<u8>| {
        bytes.truncate(bytes.len() - CRC_BYTES);
        let crc = crc32c::crc32c(&bytes);
        bytes.extend_from_slice(&crc.to_le_bytes());
        text(bytes)
    };
    assert_eq!(
        sealed(with(HEADER_BYTES, b'?')),
        "at byte 48: invalid frame of kind 0x3f and length 9"
    );
    assert!(
        sealed(with(HEADER_BYTES + 4, 0xff)).contains("a frame declares 4278190089 bytes, but")
    );
    let skipped = with(24, 5);
    assert_eq!(sealed(skipped), "at byte 62: entry 5 does not follow entry 5 of term 2 (01020304)");
    let later = with(32, 9);
    assert!(
        sealed(later)
            .contains("entry 5 has term 3, which is lower than the term of entry 4 of term 9")
    );
    let count = bytes.len() - CRC_BYTES - 8;
    assert!(
        sealed(with(count, 9))
            .contains("found 3 entries, but the end frame declares 9 and is followed by 0 bytes")
    );
    let without_end = bytes[..bytes.len() - CRC_BYTES - 13].to_vec();
    let without_end = [without_end, vec![0; CRC_BYTES]].concat();
    assert!(sealed(without_end).contains("the end frame is missing"));
}

#[derive(Clone, Debug)]
enum Step {
    Entry { later: u64, data: Vec<u8> },
    Mark { later: u64, exact: bool },
    Hash(i64, i64, u32),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let data = proptest::collection::vec(any::<u8>(), 0..80);
    let step = prop_oneof![
        4 => (0..3u64, data).prop_map(|(later, data)| Step::Entry { later, data }),
        1 => (0..300u64, any::<bool>()).prop_map(|(later, exact)| Step::Mark { later, exact }),
        1 => any::<(i64, i64, u32)>().prop_map(|(a, b, c)| Step::Hash(a, b, c)),
    ];
    proptest::collection::vec(step, 0..40)
}

proptest! {
    #[test]
    fn any_frames_survive_a_round_trip(first in 1..u64::MAX / 2, crc: Option<u32>, steps in steps()) {
        let before = Joint { index: RaftIndex(first - 1), term: Term(1), crc };
        let mut writer = Writer::new(CLUSTER, before);
        let mut index = first;
        let mut term = 1;
        let mut time_ms = 0;
        let mut frames = Vec::new();
        let last = Step::Entry { later: 0, data: Vec::new() };
        for step in steps.into_iter().chain([last]) {
            match step {
                Step::Entry { later, data } => {
                    term += later;
                    let entry = entry(index, term, without_secrets(&data.into()));
                    index += 1;
                    writer.entry(&entry);
                    frames.push(Frame::Entry(entry));
                }
                Step::Mark { later, exact } => {
                    time_ms += later;
                    writer.mark(Mark { time_ms, exact, sampled: later % 2 == 0 });
                    frames.push(Frame::Mark(Mark { time_ms, exact, sampled: later % 2 == 0 }));
                }
                Step::Hash(revision, compact_revision, hash) => {
                    let hash = HashKv { hash, compact_revision, revision };
                    writer.hash(hash);
                    frames.push(Frame::Hash(hash));
                }
            }
        }
        let end = writer.last();
        let segment = Segment::read(writer.finish()).unwrap();
        prop_assert_eq!(segment.before, before);
        prop_assert_eq!(segment.last, end);
        prop_assert_eq!(segment.frames().collect::<Vec<_>>(), frames);
    }

    /// The checksum detects a changed byte, and invalid content with a matching checksum causes no
    /// panic.
    #[test]
    fn corrupt_input_never_panics(at: prop::sample::Index, byte: u8, cut: prop::sample::Index) {
        let (bytes, _) = sample();
        let mut changed = bytes.to_vec();
        let at = at.index(changed.len());
        let is_changed = std::mem::replace(&mut changed[at], byte) != byte;
        prop_assert_eq!(Segment::read(changed.clone().into()).is_err(), is_changed);

        changed.truncate(cut.index(changed.len()));
        let crc = crc32c::crc32c(&changed);
        changed.extend_from_slice(&crc.to_le_bytes());
        if let Ok(segment) = Segment::read(changed.into()) {
            prop_assert!(segment.frames().count() > 0);
        }
    }

    #[test]
    fn logins_are_found_among_any_fields(before in 0..3usize, after in 0..3usize) {
        let field = put(1, "k");
        let whole = [field.repeat(before), login().encode_to_vec(), field.repeat(after)].concat();
        let clean = without_secrets(&whole.into());
        let read = InternalRaftRequest::decode(clean.clone()).unwrap();
        prop_assert_eq!(read.authenticate, Some(Default::default()));
        prop_assert_eq!(read.put.is_some(), before + after > 0);
        prop_assert_eq!(without_secrets(&clean), clean);
    }
}
