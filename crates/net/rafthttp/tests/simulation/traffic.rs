//! Draws messages and snapshots of realistic sizes, and sends them.

use std::{collections::BTreeMap, io, sync::LazyLock};

use api::{
    ids::MemberId,
    raftpb::{Entry, Message, MessageType, Snapshot, SnapshotMetadata},
};
use bytes::Bytes;
use rafthttp::SnapshotBody;
use rand::{Rng, RngExt, SeedableRng, rngs::SmallRng};

use super::{
    cluster::Cluster,
    world::{Link, any_magnitude, pick},
};

/// Every payload is a slice of these random bytes.
static NOISE: LazyLock<Bytes> = LazyLock::new(|| {
    let mut bytes = vec![0; 5 << 20];
    SmallRng::seed_from_u64(0).fill_bytes(&mut bytes);
    bytes.into()
});

pub(crate) fn payload(rng: &mut SmallRng, size: usize) -> Bytes {
    let start = rng.random_range(0..=NOISE.len() - size);
    NOISE.slice(start..start + size)
}

/// Draws an entry's data of up to 2 MiB. Many sizes are close to a power of two, as are the
/// thresholds of the codecs and of HTTP.
fn any_payload(rng: &mut SmallRng) -> Bytes {
    let size = match rng.random_range(0..200) {
        0 => any_magnitude(rng, 21),
        1 => (1 << rng.random_range(16..=20)) + rng.random_range(0..64) - 32,
        2..12 => (1 << rng.random_range(7..=15)) + rng.random_range(0..64) - 32,
        12..16 => (1 << rng.random_range(7..=15)) + rng.random_range(0..3) - 1,
        _ => any_magnitude(rng, 11),
    };
    payload(rng, size)
}

fn any_payloads(rng: &mut SmallRng) -> Vec<Bytes> {
    if rng.random_ratio(1, 500) {
        return (0..rng.random_range(1000..1100)).map(|_| payload(rng, 10)).collect();
    }
    (0..any_magnitude(rng, 3)).map(|_| any_payload(rng)).collect()
}

fn blank(kind: MessageType, (from, to): Link) -> Message {
    Message { r#type: kind as i32, from, to, ..Message::default() }
}

#[derive(Default)]
pub(crate) struct Traffic {
    /// The term and index of the last entry that was sent on each link.
    positions: BTreeMap<Link, (u64, u64)>,
}

impl Traffic {
    /// Makes an append. Most follow the previous one, so that msgappv2 omits their position.
    pub(crate) fn append(&mut self, rng: &mut SmallRng, link: Link, data: Vec<Bytes>) -> Message {
        let (term, last) = self.positions.entry(link).or_insert((1, 0));
        let log_term = *term;
        match rng.random_range(0..20) {
            0 => *term += 1,
            1 => *last = last.saturating_sub(rng.random_range(1..5)),
            _ => {}
        }
        let term = *term;
        let index = *last;
        *last += data.len() as u64;
        let entry = |(data, index)| Entry { term, index, data, ..Entry::default() };
        let entries = data.into_iter().zip(index + 1..).map(entry).collect();
        Message { term, log_term, index, entries, ..blank(MessageType::MsgApp, link) }
    }

    fn any_message(&mut self, rng: &mut SmallRng, link: Link) -> Message {
        use MessageType::*;
        match pick(rng, &[MsgApp, MsgApp, MsgApp, MsgProp, MsgProp, MsgAppResp, MsgHeartbeat]) {
            MsgApp => {
                let data = any_payloads(rng);
                self.append(rng, link, data)
            }
            MsgProp => {
                let entries = vec![Entry { data: any_payload(rng), ..Entry::default() }];
                Message { entries, ..blank(MsgProp, link) }
            }
            kind => Message {
                term: rng.random(),
                index: rng.random(),
                reject: rng.random(),
                context: payload(rng, 8),
                ..blank(kind, link)
            },
        }
    }

    /// Sends `count` messages of any kind.
    pub(crate) fn send_any(&mut self, cluster: &Cluster, link: Link, count: usize) {
        let mut world = cluster.world.lock();
        let messages = (0..count).map(|_| self.any_message(&mut world.rng, link)).collect();
        drop(world);
        send(cluster, link, messages);
    }
}

/// Gives the messages their IDs and sends them, unless the sender is down.
pub(crate) fn send(cluster: &Cluster, link: Link, mut messages: Vec<Message>) {
    let Some(transport) = cluster.transport(link.0) else { return };
    let streamed = transport.has_streams(MemberId(link.1));
    let mut world = cluster.world.lock();
    let first = world.ledger.next_id();
    for message in &mut messages {
        message.commit = world.ledger.next_id();
        world.ledger.send(message.clone(), streamed);
    }
    let ids = first..world.ledger.next_id();
    world.note("sent", (link, ids));
    drop(world);
    transport.send(messages);
}

/// Sends a snapshot of up to 4 MiB. While there are faults, its source may fail or stop early.
pub(crate) fn send_snapshot(cluster: &Cluster, link: Link) {
    let Some(transport) = cluster.transport(link.0) else { return };
    let mut world = cluster.world.lock();
    let id = world.ledger.next_id();
    let is_broken = world.fault(0.15);
    let rng = &mut world.rng;
    let size = 4096 * (1 + any_magnitude(rng, 10));
    let database = payload(rng, size);
    let available = if is_broken { rng.random_range(0..size) } else { size };
    let chunk_size = pick(rng, &[4 << 10, 50_000, 1 << 20]);
    let chunks = database[..available].chunks(chunk_size);
    let mut chunks: Vec<_> = chunks.map(|chunk| Ok(database.slice_ref(chunk))).collect();
    if is_broken && rng.random() {
        chunks.push(Err(io::Error::other("the backend cannot be read")));
    }
    let metadata = Some(SnapshotMetadata { index: id, term: 1, conf_state: None });
    let snapshot = Some(Snapshot { data: any_payload(rng), metadata });
    let message = Message { commit: id, snapshot, ..blank(MessageType::MsgSnap, link) };
    world.ledger.send_snapshot(message.clone(), database);
    world.note("snapshot sent", (link, id, available, size));
    drop(world);
    transport.send_snapshot(message, size as u64, SnapshotBody::new(tokio_stream::iter(chunks)));
}
