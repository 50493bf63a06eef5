//! The path of a restore through a stored segment: pack, envelope, frames and replay.
//!
//! The input describes a valid object and edits one of its layers. The checksums of that layer and
//! of those around it are computed after the edit, so the edit reaches the layer's parser.

use std::sync::{Arc, LazyLock};

use api::{
    ids::{ClusterId, RaftIndex, Term},
    raftpb::Entry,
};
use backend::mem::MemBackend;
use backup::{
    buffers::Buffers,
    catalog::Catalog,
    names::{self, FullBackup, Object, Timeline},
    pack::{self, Parts},
    plan::Target,
    replay::{Replay, Rules},
    segment::{Frame, Joint, Mark, Segment, Writer},
};
use mvcc::HashKv;
use object_storage::envelope::{self, Keys};
use prost::{
    Message,
    encoding::{WireType, encode_key, encode_varint},
};

use crate::{input::Input, requests::Request};

const TIMELINE: Timeline = Timeline { start_ms: 1, cluster: ClusterId(7) };
/// The length of a pack's label, which ends with the length of the part and a checksum.
const LABEL_BYTES: usize = 32;

static KEYS: LazyLock<Keys> = LazyLock::new(|| {
    let file =
        include_str!("../../../crates/recovery/object-storage/src/envelope/testdata/key.txt");
    Keys::parse(file).expect("the test key is valid")
});

/// Every result of [`outcome`].
pub const OUTCOMES: &[&str] = &[
    "envelope-refused",
    "forgery-restored",
    "pack-refused",
    "replay-refused",
    "restored",
    "segment-refused",
];

/// What the input edits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Layer {
    Nothing,
    Entries,
    Segment,
    Envelope,
    Pack,
    /// The stored bytes, without repairing any checksum.
    Object,
}

pub fn run(input: &[u8]) {
    outcome(input);
}

/// Runs an input, and returns how far it got.
pub fn outcome(input: &[u8]) -> &'static str {
    use Layer::{Entries, Envelope, Nothing, Pack};
    let mut input = Input::new(input);
    let layer = input.pick(&[
        Nothing,
        Entries,
        Entries,
        Entries,
        Layer::Segment,
        Envelope,
        Pack,
        Layer::Object,
    ]);
    let keys = if input.chance(16) { KEYS.clone() } else { Keys::default() };
    let edits = input.edits();
    let target = match input.below(6) {
        3 if layer != Nothing => Target::Time(input.number()),
        4 if layer != Nothing => Target::Revision(input.number() as i64),
        5 if layer != Nothing => Target::Index(RaftIndex(input.number())),
        _ => Target::Latest,
    };
    let writer = write(&mut input, layer == Entries);
    let last = writer.last().index;
    let time_ms = writer.time_ms().min(1 << 40);
    let name =
        names::Segment { first: RaftIndex(1), last, term: Term(1), crc: 0, revision: 1, time_ms };
    let written = writer.finish();

    let mut bytes = written.to_vec();
    if layer == Layer::Segment {
        bytes.truncate(bytes.len() - size_of::<u32>());
        edits.apply(&mut bytes);
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    }
    bytes = envelope::seal(&keys, bytes);
    if layer == Envelope {
        edits.apply(&mut bytes);
    }
    bytes = pack::stored(&Object::Segment(TIMELINE, name).to_string(), bytes.into()).into();
    if matches!(layer, Pack | Layer::Object) {
        edits.apply(&mut bytes);
    }
    if layer == Pack {
        repair_label(&mut bytes);
    }

    let result = read(name, &bytes, &keys).and_then(|segments| {
        if layer != Layer::Segment {
            let written = Segment::read(written).expect("what was written is read");
            let found: Vec<Frame> = segments.iter().flat_map(Segment::frames).collect();
            assert_eq!(found, written.frames().collect::<Vec<_>>(), "{layer:?}");
        }
        replay(name, &segments, target)
    });
    assert!(layer != Nothing || result.is_ok(), "an intact backup fails with {result:?}");
    match result {
        Ok(()) if matches!(layer, Entries | Layer::Segment) => "forgery-restored",
        Ok(()) => "restored",
        Err(stage) => stage,
    }
}

/// Writes entries with timestamps between them. Unless `is_forged`, a member could have written
/// them.
fn write(input: &mut Input<'_>, is_forged: bool) -> Writer {
    let mut writer = Writer::new(TIMELINE.cluster, Joint::default());
    for index in 1..=1 + input.below(12) as u64 {
        let mut entry = Entry { index, term: 1, ..Entry::default() };
        if is_forged && input.chance(2) {
            entry.r#type = input.pick(&[0, 0, 0, 0, 0, 0, 1, 1, 2, 3]);
            entry.data =
                if entry.r#type == 0 { forged_request(input) } else { message(input, 0) }.into();
        } else if let Some(request) =
            input.any::<Request>().and_then(|it| it.valid(index, index as i64))
        {
            let mut data = request.encode_to_vec();
            if is_forged && input.chance(4) {
                input.edits().apply(&mut data);
            }
            entry.data = data.into();
        }
        writer.entry(&entry);
        if input.chance(2) {
            let time_ms = writer.time_ms().saturating_add(input.number());
            writer.mark(Mark { time_ms, exact: !input.chance(4), sampled: input.chance(4) });
        }
        if is_forged && input.chance(12) {
            let revision = input.number() as i64;
            let compact_revision = input.pick(&[-1, 0, 3]);
            writer.hash(HashKv { hash: 0, revision, compact_revision });
        }
    }
    writer
}

/// Encodes an `InternalRaftRequest` of any kind, whose fields have not been validated.
fn forged_request(input: &mut Input<'_>) -> Vec<u8> {
    let kinds = [(2, 10), (1000, 1), (1010, 4), (1100, 8), (1200, 5), (1300, 3)];
    let (first, count) = input.pick(&kinds);
    let mut out = Vec::new();
    nested(100, &[0x08, 1], &mut out);
    nested(first + input.below(count) as u32, &message(input, 2), &mut out);
    out
}

/// Encodes a message with a few of the first fields, nested up to `depth` levels.
fn message(input: &mut Input<'_>, depth: u32) -> Vec<u8> {
    let texts: [&[u8]; 6] =
        [b"", b"a", b"root", b"3.5.0", b"/1/a", br#"{"id":1,"peerURLs":["http://a:1"]}"#];
    let mut out = Vec::new();
    for _ in 0..input.below(4) {
        let field = input.pick(&[1, 1, 1, 2, 2, 3, 4, 5, 6]);
        match input.below(4) {
            0 if depth > 0 => nested(field, &message(input, depth - 1), &mut out),
            0 | 1 => nested(field, input.pick(&texts), &mut out),
            _ => {
                encode_key(field, WireType::Varint, &mut out);
                encode_varint(input.number(), &mut out);
            }
        }
    }
    out
}

fn nested(field: u32, content: &[u8], out: &mut Vec<u8>) {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint(content.len() as u64, out);
    out.extend_from_slice(content);
}

/// Makes the length and the checksum in the first label match the rest of the pack.
fn repair_label(pack: &mut [u8]) {
    let Some((label, part)) = pack.split_first_chunk_mut::<LABEL_BYTES>() else { return };
    label[24..28].copy_from_slice(&(part.len() as u32).to_le_bytes());
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&label[..28]), part);
    label[28..].copy_from_slice(&checksum.to_le_bytes());
}

fn read(name: names::Segment, pack: &[u8], keys: &Keys) -> Result<Vec<Segment>, &'static str> {
    let mut parts = Parts::new(name, pack);
    let mut segments = Vec::new();
    while let Some(sealed) = parts.read().map_err(|_| "pack-refused")? {
        let bytes = envelope::open(keys, sealed, 1 << 20).map_err(|_| "envelope-refused")?;
        segments.push(Segment::read(bytes.into()).map_err(|_| "segment-refused")?);
    }
    Ok(segments)
}

/// Replays the segments on an empty full backup. A member must be able to open the result.
fn replay(name: names::Segment, segments: &[Segment], target: Target) -> Result<(), &'static str> {
    const REFUSED: &str = "replay-refused";
    let full_backup = FullBackup { index: RaftIndex(0), term: Term(0), revision: 1, time_ms: 0 };
    let objects = [
        Object::Snapshot(TIMELINE, full_backup),
        Object::Info(TIMELINE, full_backup),
        Object::Segment(TIMELINE, name),
    ];
    let catalog = Catalog::read(objects.map(|object| (object.to_string(), 1)));
    let plan = catalog.plan(target, None).map_err(|_| REFUSED)?;
    let backend = Arc::new(MemBackend::new());
    let mut replay = Replay::open(backend.clone(), Rules::default(), &plan, Buffers::LARGEST)
        .expect("an empty backend opens");
    for segment in segments {
        replay.apply(segment, &mut |_| {}).map_err(|_| REFUSED)?;
    }
    let progress = replay.finish().map_err(|_| REFUSED)?;
    let config = apply::Config::new(api::ids::MemberId(1), TIMELINE.cluster);
    let (machine, (index, _)) =
        apply::StateMachine::open(backend, config).expect("a restored backend opens");
    assert_eq!((index, machine.shared().store.revision()), (progress.index, progress.revision));
    Ok(())
}
