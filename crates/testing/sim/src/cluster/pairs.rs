//! Two histories of a sole voter, each of whose backends is then put beside the other's WAL.
//!
//! The simulator knows every entry of both. A start must refuse such a pair unless its files hold
//! no evidence, and must never refuse a WAL that continues the backend.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use api::{
    etcdserverpb::{InternalRaftRequest, PutRequest, RequestHeader},
    ids::{ClusterId, MemberId, RaftIndex, Term},
    raftpb::Entry,
    walpb,
};
use apply::StateMachine;
use backend::{Bucket, mem, schema::meta};
use prost::Message;
use raft_node::{Input, bootstrap_entries};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use repair::{
    readers::{log::newest_snapshot, pairing::Verdict, tail},
    reports::MemberReport,
    rules::recreate,
};
use vfs::{Fs, OpenMode};
use wal::Wal;

use super::{
    CLUSTER, Checked, Report, boot,
    disk::Disk,
    member::{Identity, Live, Output, snap_dir, wal_dir},
    tuning::Tuning,
    world::founders,
};
use crate::{
    allowance::Allowance,
    tally::{excuse, ran},
    verdict::{Check, RunError, fail},
};

/// The most ticks that an election may take.
const TICKS_MAX: usize = 200;

/// How the second history begins.
#[derive(Clone, Copy, Debug)]
enum Origin {
    /// It is founded with the same IDs as the first.
    Founding,
    OtherCluster,
    /// It is restored from the first, and keeps the IDs.
    Restore,
    /// It is a copy of the first one's disk.
    Copy,
}

const ORIGINS: [Origin; 4] =
    [Origin::Founding, Origin::OtherCluster, Origin::Restore, Origin::Copy];

/// A stopped member, and the truth about its files.
struct History {
    identity: Identity,
    disk: Disk,
    /// Whether it began with keys that no entry has written.
    is_restored: bool,
    entries: BTreeMap<u64, Entry>,
    /// The index that the backend had reached at each start.
    starts: Vec<u64>,
}

struct Run {
    rng: StdRng,
    requests: u64,
    report: Report,
}

pub fn run(seed: u64) -> Result<Report, RunError> {
    let origin = ORIGINS[seed as usize % ORIGINS.len()];
    let mut run = Run { rng: StdRng::seed_from_u64(seed), requests: 0, report: Report::default() };
    run.mix(origin).map_err(|error| {
        let failure =
            error.downcast().map_or_else(|it| RunError::new(Check::Storage, it), |it| *it);
        failure.at(format!("{origin:?}"))
    })?;
    Ok(run.report)
}

impl Run {
    fn mix(&mut self, origin: Origin) -> Checked<()> {
        let mut tuning = Tuning::draw(&mut self.rng);
        tuning.is_reversible = false;

        let mut first = self.live(History::founded(CLUSTER, &tuning))?;
        let mut second = match origin {
            Origin::Founding => History::founded(CLUSTER, &tuning),
            Origin::OtherCluster => History::founded(ClusterId(CLUSTER.0 + 1), &tuning),
            Origin::Restore => first.restored()?,
            Origin::Copy => first.copied(self.rng.random()),
        };

        for _ in 0..self.rng.random_range(0..3) {
            first = self.live(first)?;
        }
        // Only a restore and a copy have files before they run.
        let lives_min = u8::from(second.entries.is_empty());
        for _ in 0..self.rng.random_range(lives_min..4) {
            second = self.live(second)?;
        }

        self.judge(&first, &second)?;
        self.judge(&second, &first)
    }

    /// Starts a member, writes, and stops or crashes it.
    fn live(&mut self, mut history: History) -> Checked<History> {
        let mut live = Live::start(history.identity.clone(), history.disk, self.rng.random())?;
        history.starts.push(live.applied().0);
        let mut outputs = Vec::new();
        for _ in 0..TICKS_MAX {
            if !live.leads() {
                live.handle(Input::Tick, 0)?;
                outputs.extend(live.work(0)?);
            }
        }
        if !live.leads() {
            return Ok(fail(Check::Liveness, "a sole voter is not elected")?);
        }

        for _ in 0..self.rng.random_range(0..12) {
            live.handle(self.next_put(), 0)?;
            outputs.extend(live.work(0)?);
            if self.rng.random_bool(0.3) {
                live.flush_store(0)?;
            }
        }
        if self.rng.random_bool(0.7) {
            live.flush_store(0)?;
        }
        outputs.extend(live.work(0)?);

        for output in outputs {
            match output {
                Output::Applied(entry, _) => drop(history.entries.insert(entry.index, entry)),
                Output::Counted(what) => self.count(what),
                _ => {}
            }
        }
        let power_loss = self.rng.random_bool(0.5).then(|| self.rng.random());
        Ok(History { disk: live.crash(power_loss), ..history })
    }

    /// Returns a put that differs from all others only in its ID.
    fn next_put(&mut self) -> Input {
        self.requests += 1;
        let put = PutRequest { key: "key".into(), value: "value".into(), ..Default::default() };
        let header = RequestHeader { id: self.requests, ..Default::default() };
        let request =
            InternalRaftRequest { header: Some(header), put: Some(put), ..Default::default() };
        Input::Propose { ticket: self.requests, data: request.encode_to_vec().into() }
    }

    /// Compares the verdict on the backend of `data` and the WAL of `log` with the truth.
    fn judge(&mut self, data: &History, log: &History) -> Checked<()> {
        let disk = with_wal_of(&data.disk, &log.disk, self.rng.random())?;
        let backend = disk.store.open()?;
        let applied = meta::read_consistent(&*backend.read()?)?.unwrap_or_default().0.0;
        let at = newest_snapshot(&disk.fs, &wal_dir())?.ok_or("the WAL has no snapshot record")?;
        let read = Wal::read_only(&disk.fs, &wal_dir(), &at)?;
        let truth =
            Truth { data, log, applied, snapshot: at.index, commit: read.hard_state.commit };

        ran(Check::Pairing);
        let verdict = boot::pairing(&disk.fs, &*backend, &read)?;
        let outcome = truth.accepts(verdict).ok_or_else(|| {
            let what = format!("the verdict at entry {applied} is wrong: {verdict:?}");
            RunError::new(Check::Pairing, what)
        })?;
        self.count(outcome);

        // Self-healing and recoveries act on a member's report.
        let (mut report, wal) = MemberReport::of_log(&disk.fs, &wal_dir())?;
        let reported = report.read_backend(backend, wal.as_ref());
        if truth.is_provably_foreign() && !matches!(reported, Err(tail::Error::OtherHistory(_))) {
            return Ok(fail(Check::Pairing, format!("a foreign WAL is reported as {report:?}"))?);
        }
        Ok(())
    }

    fn count(&mut self, what: &'static str) {
        *self.report.faults.entry(what).or_default() += 1;
    }
}

/// A backend that has `applied` the entries of `data`, beside the WAL of `log`.
struct Truth<'a> {
    data: &'a History,
    log: &'a History,
    applied: u64,
    /// The WAL's newest snapshot record, and its commit index.
    snapshot: u64,
    commit: u64,
}

impl Truth<'_> {
    /// Returns the name under which a verdict is counted, or `None` if it is wrong.
    fn accepts(&self, verdict: Verdict) -> Option<&'static str> {
        let is_mixture = self.differs(|one, other| one.data != other.data);
        let is_foreign = self.differs(|one, other| one != other);
        let is_in_reach =
            self.applied >= self.snapshot && self.log.entries.range(self.applied..).count() > 0;

        match verdict {
            Verdict::Diverged(_) => is_foreign.then_some("foreign WALs that are refused"),
            _ if self.is_provably_foreign() => None,
            Verdict::Same => {
                (!is_mixture).then_some("matching WALs of another disk that are recognized")
            }
            Verdict::Unknown if self.applied == 0 => Some("foreign WALs beside an empty backend"),
            Verdict::Unknown if !is_mixture => {
                Some("matching WALs of another disk with an unknown verdict")
            }
            Verdict::Unknown if !is_in_reach => {
                Some("foreign WALs with an unknown verdict, which miss the backend's index")
            }
            Verdict::Unknown => {
                excuse(Allowance::UnprovablePair);
                Some("foreign WALs with an unknown verdict, which would be replayed")
            }
        }
    }

    /// Returns whether the histories differ in their beginning, or in an applied entry.
    fn differs(&self, are_different: impl Fn(&Entry, &Entry) -> bool) -> bool {
        let Truth { data, log, applied, .. } = *self;
        let mut both = data.entries.values().zip(log.entries.values()).take(applied as usize);
        data.identity.cluster != log.identity.cluster
            || data.is_restored != log.is_restored
            || both.any(|(one, other)| are_different(one, other))
    }

    /// Returns whether the files show that, given what a backend records about the entries that it
    /// has applied since a start.
    fn is_provably_foreign(&self) -> bool {
        let Truth { data, log, applied, snapshot, commit } = *self;
        let Some(start) = data.starts.iter().rfind(|start| **start < applied) else { return false };
        if data.identity.cluster != log.identity.cluster {
            return true;
        }

        let Some(logged) = log.entries.get(&applied).filter(|_| applied > snapshot) else {
            return false;
        };
        if logged.term != data.entries[&applied].term {
            return applied <= commit;
        }
        let last_with_data = |history: &History| {
            let entries = history.entries.range(start.max(&snapshot) + 1..=applied);
            entries.map(|(_, entry)| entry.clone()).rfind(|entry| !entry.data.is_empty())
        };
        last_with_data(data).is_some_and(|own| Some(own) != last_with_data(log))
    }
}

impl History {
    fn founded(cluster: ClusterId, tuning: &Tuning) -> History {
        let identity = Identity {
            member: MemberId(1),
            cluster,
            founders: founders(1),
            tuning: tuning.clone(),
            quota_bytes: None,
        };
        let disk = Disk::new(tuning);
        History { identity, disk, is_restored: false, entries: BTreeMap::new(), starts: Vec::new() }
    }

    fn copied(&self, seed: u64) -> History {
        History {
            identity: self.identity.clone(),
            disk: self.disk.fork(seed),
            is_restored: self.is_restored,
            entries: self.entries.clone(),
            starts: self.starts.clone(),
        }
    }

    /// Writes the files that a restore of this backend's snapshot has after their takeover.
    fn restored(&self) -> Checked<History> {
        let mut new = History::founded(CLUSTER, &self.identity.tuning);
        let (state, entries) = bootstrap_entries(&new.identity.founders);
        let at = (RaftIndex(state.commit), Term(state.term));
        let mut rows = mem::dump(&*self.disk.store.open()?, &[Bucket::Key, Bucket::Revision])?;
        rows.extend(meta::put_consistent(at.0, at.1));
        let mut members = membership::Membership::new(CLUSTER, 0);
        entries.iter().for_each(|entry| members.replay(entry, |_| true));
        members.store_all(&mut rows);

        let backend = new.disk.store.open()?;
        backend.commit(&rows)?;
        let (machine, _) = StateMachine::open(backend, apply::Config::new(MemberId(1), CLUSTER))?;
        let snapshot = member_core::snapshots::cut(&machine.shared(), at);

        let fs = Arc::new(new.disk.fs.clone());
        fs.create_dir_all(&snap_dir())?;
        fs.sync_dir(Path::new("/"))?;
        let metadata = walpb::Metadata { node_id: 1, cluster_id: CLUSTER.0 };
        let options = new.identity.tuning.wal.clone();
        let mut wal = Wal::create(fs.clone(), &wal_dir(), &metadata, options)?;
        wal.save(None, &entries)?;
        recreate::record(&mut wal, &*fs, &snap_dir(), &snapshot, &state)?;
        wal.close()?;

        new.is_restored = true;
        new.entries.extend(entries.into_iter().map(|entry| (entry.index, entry)));
        Ok(new)
    }
}

/// Returns a copy of `data` whose WAL is that of `log`.
fn with_wal_of(data: &Disk, log: &Disk, seed: u64) -> std::io::Result<Disk> {
    let disk = data.fork(seed);
    disk.fs.remove_dir_all(&wal_dir())?;
    disk.fs.create_dir_all(&wal_dir())?;
    for name in log.fs.list(&wal_dir())? {
        let path = wal_dir().join(name);
        disk.fs.open(&path, OpenMode::CreateNew)?.write_at(&log.fs.read(&path)?, 0)?;
    }
    Ok(disk)
}
