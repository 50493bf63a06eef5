//! Describes loads, and draws them from a seed.

use std::fmt;

use api::etcdserverpb::range_request::SortTarget;
use cluster::{age, dataset::KEY_BYTES, throttle::Pace};
use rand::{
    RngExt, SeedableRng,
    rngs::SmallRng,
    seq::{IndexedRandom, SliceRandom},
};

/// A member with its data, and the cases that it gets one after the other.
#[derive(Clone)]
pub(super) struct Load {
    pub(super) seed: Option<u64>,
    pub(super) memory_mib: usize,
    /// The versions that the store has before it gets the keys.
    pub(super) old_versions: usize,
    pub(super) keys: usize,
    pub(super) value_bytes: usize,
    pub(super) cases: Vec<Case>,
}

#[derive(Clone, Debug)]
pub(super) enum Case {
    /// This many clients list all keys at once, each in one page as Kubernetes does.
    List(usize),
    SortedList(SortTarget),
    /// One connection requests this many sorted lists of small keys, and reads them after a pause.
    SortedLists(usize),
    /// One connection opens range streams over the first keys, and reads one after another.
    RangeStreams {
        streams: usize,
        keys: usize,
    },
    /// A prefix reaches its quota under a watcher that has stalled, and is deleted and compacted.
    PrefixQuota {
        bytes: usize,
        value_bytes: usize,
    },
    GatewayList,
    ReadOnlyTxn,
    PutAndList,
    Burst(Burst),
    /// One put reaches the streams of one connection, which have this many watchers each.
    Watch {
        streams: usize,
        watchers: usize,
        value_bytes: usize,
    },
    Churn(Churn),
}

/// Puts that are all sent at once.
#[derive(Clone, Copy, Debug)]
pub(super) struct Burst {
    pub(super) puts: usize,
    pub(super) value_bytes: usize,
    pub(super) connections: usize,
}

/// The data changes under readers that have begun. The fields are in the order of the events.
#[derive(Clone, Debug)]
pub(super) struct Churn {
    pub(super) readers: Vec<(Reader, Pace)>,
    pub(super) change: Change,
    pub(super) compacts: bool,
    pub(super) burst: Option<Burst>,
    /// The time after which all readers continue at full speed.
    pub(super) seconds: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Reader {
    List,
    RangeStream,
    Snapshot,
    Watcher { prev_kv: bool, fragment: bool },
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    /// Puts new values for this many keys.
    Overwrite(usize),
    Delete {
        prev_kv: bool,
        in_txn: bool,
    },
    Revoke,
}

impl Case {
    pub(super) fn has_watchers(&self) -> bool {
        match self {
            Case::Churn(it) => it.readers.iter().any(|it| matches!(it.0, Reader::Watcher { .. })),
            other => matches!(other, Case::Watch { .. }),
        }
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Load { seed, memory_mib, old_versions, keys, value_bytes, .. } = self;
        seed.iter().try_for_each(|seed| write!(f, "seed {seed}: "))?;
        write!(
            f,
            "{memory_mib} MiB, {old_versions} old versions, {keys} values of {value_bytes} bytes"
        )
    }
}

/// Returns loads with every kind of large response. The last has more data than memory.
pub(super) fn fixed() -> [Load; 3] {
    let load = |keys, value_bytes, cases| Load {
        seed: None,
        memory_mib: 256,
        old_versions: 0,
        keys,
        value_bytes,
        cases,
    };
    let delete = |prev_kv, readers| {
        let change = Change::Delete { prev_kv, in_txn: false };
        Case::Churn(Churn { readers, change, compacts: false, burst: None, seconds: 0 })
    };
    let watcher = (Reader::Watcher { prev_kv: true, fragment: false }, Pace::Prompt);
    let few = vec![
        Case::List(1),
        Case::SortedList(SortTarget::Value),
        Case::ReadOnlyTxn,
        Case::PutAndList,
        delete(true, vec![]),
        delete(false, vec![watcher]),
    ];
    let many = vec![
        Case::SortedList(SortTarget::Mod),
        Case::GatewayList,
        Case::List(8),
        Case::Watch { streams: 200, watchers: 1, value_bytes: 250_000 },
        Case::Watch { streams: 1, watchers: 50_000, value_bytes: 1000 },
        delete(false, vec![watcher]),
    ];
    let huge = vec![Case::List(1), delete(true, vec![])];
    [load(520, 100_000, few), load(20_000, 700, many), load(300, 1_000_000, huge)]
}

/// Draws a load. Its sizes follow the memory limit, so that they lie around what etcd can serve.
pub(super) fn draw(seed: u64) -> Load {
    let rng = &mut SmallRng::seed_from_u64(seed);
    let memory_mib = pick(rng, &[128, 128, 256, 256, 256, 512, 1024]);
    let memory = memory_mib << 20;
    let (keys, value_bytes) = if rng.random_bool(0.2) {
        let most = (memory / 700).min(400_000);
        (spread(rng, most / 4, most), spread(rng, 1, 100))
    } else {
        let value_bytes = spread(rng, 700, 1_000_000);
        (spread(rng, memory / 24, (memory / 4).min(100 << 20)) / value_bytes, value_bytes)
    };
    let mut load = Load {
        seed: Some(seed),
        memory_mib,
        old_versions: age::draw(seed),
        keys,
        value_bytes,
        cases: Vec::new(),
    };
    let mut cases = vec![read(rng, &load), Case::Burst(burst(rng, memory)), watch(rng, memory)];
    cases.retain(|_| rng.random_bool(0.6));
    cases.shuffle(rng);
    let churn = churn(rng, &load);
    let stalls = stalls(rng, &load);
    cases.extend(stalls.into_iter().filter(|_| rng.random_bool(0.3)));
    cases.push(Case::Churn(churn));
    load.cases = cases;
    load
}

fn pick<T: Copy>(rng: &mut SmallRng, choices: &[T]) -> T {
    *choices.choose(rng).expect("there are choices")
}

/// Draws a number such that every order of magnitude is equally likely.
fn spread(rng: &mut SmallRng, least: usize, most: usize) -> usize {
    (least as f64 * (most as f64 / least as f64).powf(rng.random())).round() as usize
}

/// Returns how many clients can receive all keys within a few seconds of CPU time.
fn affordable_readers(load: &Load) -> usize {
    (300_000_000 / (load.keys * (load.value_bytes + 1000))).max(1)
}

fn read(rng: &mut SmallRng, load: &Load) -> Case {
    match rng.random_range(0..8) {
        0 => Case::SortedList(pick(rng, &[SortTarget::Mod, SortTarget::Value])),
        1 => Case::GatewayList,
        2 => Case::ReadOnlyTxn,
        3 => Case::PutAndList,
        _ => Case::List(rng.random_range(1..=affordable_readers(load))),
    }
}

/// Draws the cases in which a client holds memory or history while something else waits for it.
fn stalls(rng: &mut SmallRng, load: &Load) -> [Case; 3] {
    let memory_mib = load.memory_mib.min(256);
    let stream_bytes = spread(rng, 500_000, 5_000_000);
    let keys = (stream_bytes / (KEY_BYTES + load.value_bytes + 100)).clamp(1, load.keys);
    [
        Case::SortedLists(spread(rng, memory_mib / 2, 5 * memory_mib)),
        Case::RangeStreams { streams: spread(rng, memory_mib / 8, memory_mib), keys },
        Case::PrefixQuota {
            bytes: spread(rng, 10 << 20, 30 << 20),
            value_bytes: spread(rng, 20_000, 1_000_000),
        },
    ]
}

fn burst(rng: &mut SmallRng, memory: usize) -> Burst {
    let value_bytes = spread(rng, 50_000, 1_500_000);
    let bytes = spread(rng, memory / 12, (memory / 3).min(180_000_000));
    Burst { puts: bytes / value_bytes, value_bytes, connections: pick(rng, &[1, 1, 3, 20]) }
}

fn watch(rng: &mut SmallRng, memory: usize) -> Case {
    let memory = memory.min(256 << 20);
    let (streams, watchers) = if rng.random() {
        (rng.random_range(100..memory / 70_000), rng.random_range(1..=3))
    } else {
        let streams = spread(rng, 1, 50);
        (streams, rng.random_range(1000..memory / 2500) / streams)
    };
    let value_bytes = spread(rng, 1 << 20, memory / 5) / (streams * watchers);
    Case::Watch { streams, watchers, value_bytes }
}

fn churn(rng: &mut SmallRng, load: &Load) -> Churn {
    let seconds = pick(rng, &[1, 3, 6, 12, 25, 30]);
    // A slow reader gets a third of the data in that time.
    let slow = load.keys * (KEY_BYTES + load.value_bytes) / (3 * seconds as usize);
    let count = rng.random_range(2..=affordable_readers(load).clamp(2, 6));
    let reader = |_| {
        // The time that etcd needs for a fragment is quadratic in its events.
        let fragment = rng.random_bool(0.3) && load.value_bytes > 10_000;
        let watcher = Reader::Watcher { prev_kv: rng.random_bool(0.6), fragment };
        let other = pick(rng, &[Reader::List, Reader::List, Reader::RangeStream, Reader::Snapshot]);
        let paces = [Pace::Prompt, Pace::BytesPerSecond(slow), Pace::Paused, Pace::Paused];
        (pick(rng, &[watcher, other]), pick(rng, &paces))
    };
    let readers = (0..count).map(reader).collect();
    let change = match rng.random_range(0..4) {
        0 => Change::Overwrite(rng.random_range(1..=load.keys.min(20_000))),
        1 => Change::Revoke,
        _ => Change::Delete { prev_kv: rng.random_bool(0.4), in_txn: rng.random_bool(0.3) },
    };
    let burst = rng.random_bool(0.2).then(|| burst(rng, load.memory_mib << 20));
    Churn { readers, change, compacts: rng.random_bool(0.8), burst, seconds }
}

#[test]
fn a_hundred_seeds_draw_every_kind_of_case() {
    let all = String::from_iter((0..100).map(draw).map(|it| format!("{it} {:?}\n", it.cases)));
    print!("{all}");
    let cases = ["[List(", "SortedList(", "GatewayList", "ReadOnlyTxn", "PutAndList", "Watch {"];
    let changes = ["Burst(", "Some(Burst", "Overwrite", "Revoke", "prev_kv: true, in_txn: true"];
    let readers = ["(List", "RangeStream", "Snapshot", "prev_kv: true, fragment: true }"];
    let stalls = ["SortedLists", "RangeStreams {", "PrefixQuota"];
    assert!(cases.iter().chain(&stalls).chain(&changes).all(|kind| all.contains(kind)));
    for pace in ["Prompt", "BytesPerSecond", "Paused"] {
        assert!(readers.iter().all(|reader| all.contains(&format!("{reader}, {pace}"))), "{pace}");
    }
}
