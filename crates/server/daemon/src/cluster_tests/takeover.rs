//! Takeovers of data dirs that real etcd wrote; `testdata/takeover/make.sh` describes each history.

use std::{
    collections::BTreeMap,
    fs,
    io::Read,
    path::{Path, PathBuf},
    sync::Arc,
};

use ::membership::{Change, Membership};
use api::ids::{ClusterId, RaftIndex, Term};
use backend::{
    Backend, Op, ReadTx,
    engine::{self, Adoption, LmdbOptions},
    mem::MemBackend,
    schema::{self, meta},
    snapshot::{self, DbSnapshot},
};
use member_runtime::{
    peers::{client::PeerClient, received_path},
    running::Parts,
};

use super::*;
use crate::life_cycle::bootstrap;

const CASES: [&str; 7] = [
    "restored-3.4",
    "restored-3.4-unstarted",
    "grown-3.4",
    "grown-3.5",
    "grown-3.5-no-snap",
    "forced-3.5",
    "grown-3.7",
];

/// Returns the contents of all files below a directory, by relative path.
fn files(root: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    let mut left = vec![root.to_owned()];
    while let Some(path) = left.pop() {
        if path.is_dir() {
            left.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else {
            found.insert(path.strip_prefix(root).unwrap().to_owned(), fs::read(&path).unwrap());
        }
    }
    found
}

fn members_of(view: &dyn ReadTx) -> Membership {
    Membership::load(view, ClusterId(0), 1).unwrap()
}

/// An unpacked data dir, which is that of member 1 of `rig`.
struct Case {
    name: &'static str,
    rig: Rig,
    /// The output of `etcdctl member list`.
    members: String,
}

impl Case {
    fn unpack(name: &'static str) -> Case {
        let rig = Rig::new(1);
        let mut members = String::new();
        let packed = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/takeover").join(name);
        for (path, bytes) in files(&packed) {
            if path == Path::new("members") {
                members = String::from_utf8(bytes).unwrap();
                continue;
            }
            let path = rig.data_dir(1).join(path.with_extension(""));
            let mut plain = Vec::new();
            flate2::read::GzDecoder::new(&bytes[..]).read_to_end(&mut plain).unwrap();
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, plain).unwrap();
        }
        Case { name, rig, members }
    }

    fn snap(&self, name: &str) -> PathBuf {
        self.rig.data_dir(1).join("member/snap").join(name)
    }

    /// Rewrites `db` with the changes that `edit` returns.
    fn edit_db(&self, edit: impl FnOnce(&dyn ReadTx) -> Vec<Op>) {
        let backend = MemBackend::new();
        let mut file = Vec::new();
        snapshot::restore(&backend, &engine::open_db(&self.snap("db")).unwrap()).unwrap();
        let ops = edit(&*backend.read().unwrap());
        backend.commit(&ops).unwrap();
        let mut append = |chunk: bytes::Bytes| std::io::Write::write_all(&mut file, &chunk);
        DbSnapshot::plan(&*backend.read().unwrap()).unwrap().write(&mut append).unwrap();
        fs::write(self.snap("db"), file).unwrap();
    }

    fn set_index(&self, index: u64) {
        self.edit_db(|_| meta::put_consistent(RaftIndex(index), Term(0)).into());
    }

    /// Leaves promoted members as learners in the bucket, as etcd 3.5.1 to 3.5.19 do.
    fn forget_promotions(&self) {
        self.edit_db(|view| {
            let members = members_of(view);
            let promoted = members.voters().filter(|member| member.name != "m1");
            let stale = promoted.map(|member| {
                let learner = ::membership::Member { is_learner: true, ..member.clone() };
                schema::members::put(member.id, ::membership::member_to_json(&learner).into())
            });
            stale.collect()
        });
    }

    /// Opens the data dir as a start does, without contacting the members that it names.
    async fn open(&self) -> anyhow::Result<Parts> {
        let settings = self.rig.settings(1);
        let dial = Arc::new(settings.security.connector.clone());
        bootstrap::prepare(&settings)?;
        bootstrap::open(&settings, &PeerClient::new(dial, tokio::runtime::Handle::current())).await
    }

    /// Checks that, with its WAL applied, the member has the members and the last write of etcd.
    async fn assert_as_etcd(&self) {
        let Parts { mut machine, recovered, member, .. } = self.open().await.unwrap();
        let shared = machine.shared();
        assert_eq!(recovered.snapshot.2, shared.membership().conf_state(), "{}", self.name);
        for entry in &recovered.entries {
            let context =
                apply::Context { now_ms: 0, has_waiter: false, size_in_use: 0, unix_ns: 0 };
            machine.apply(entry, context).unwrap();
        }
        let members = shared.membership().clone();
        let lines = members.members().map(|member| {
            let ::membership::Member { id, name, is_learner, peer_urls, client_urls } = member;
            let state = if member.is_started() { "started" } else { "unstarted" };
            let peers = peer_urls.join(",");
            let clients = client_urls.join(",");
            format!("{id}, {state}, {name}, {peers}, {clients}, {is_learner}\n")
        });
        assert_eq!(lines.collect::<String>(), self.members, "{}", self.name);
        assert!(!members.is_removed(member), "{}", self.name);
        let last = shared.store.range(&RangeQuery::new(KeyRange::Single("last".into())));
        assert_eq!(last.unwrap().kvs[0].decode().unwrap().value, self.name);
    }

    /// Checks that the start fails with `text`, and that no file has changed.
    async fn assert_refused(&mut self, text: &str) {
        let before = files(&self.rig.data_dir(1));
        let error = self.rig.try_start(1, self.rig.settings(1)).await.unwrap_err();
        assert!(format!("{error:#}").contains(text), "{error:#}");
        assert!(files(&self.rig.data_dir(1)) == before, "{text}: the data dir has changed");
    }

    /// Checks that a member on its own accepts a write and has it after a restart.
    async fn assert_serves(&mut self) {
        self.rig.start_all().await;
        self.rig.put(1, "new", "write").await;
        self.rig.stop(1).await;
        self.rig.start_all().await;
        assert_eq!(self.rig.value(1, "new").as_deref(), Some("write"));
        assert_eq!(self.rig.value(1, "last").as_deref(), Some(self.name));
        self.rig.stop(1).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_history_gives_the_members_that_etcd_had() {
    for case in CASES.map(Case::unpack) {
        case.assert_as_etcd().await;
        assert!(
            case.snap("oxetcd.reversible").exists() && engine::open_db(&case.snap("db")).is_ok()
        );
        case.assert_as_etcd().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_or_forced_member_serves_alone() {
    for mut case in ["restored-3.4", "restored-3.4-unstarted", "forced-3.5"].map(Case::unpack) {
        case.assert_serves().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn promotions_that_the_bucket_lacks_count() {
    for case in ["grown-3.5", "grown-3.5-no-snap"].map(Case::unpack) {
        case.forget_promotions();
        case.assert_as_etcd().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_its_snap_file_the_wal_is_read_from_the_beginning() {
    for case in ["grown-3.5", "restored-3.4"].map(Case::unpack) {
        case.forget_promotions();
        for name in wal::snap::list(&vfs::os::OsFs, &case.snap("")).unwrap() {
            fs::write(case.snap(&name), "corrupt").unwrap();
        }
        case.assert_as_etcd().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_only_member_whose_index_is_ahead_of_the_wal_loses_no_write() {
    let mut case = Case::unpack("restored-3.4");
    case.set_index(1000);
    case.assert_serves().await;
}

/// A crash left the leader's database, with its stale buckets, next to an older one.
#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_from_an_etcd_leader_gets_the_members_of_its_conf_state() {
    for was_taken_over in [false, true] {
        let case = Case::unpack("restored-3.4-unstarted");
        let received = received_path(&case.snap(""), RaftIndex(1));
        fs::copy(case.snap("db"), &received).unwrap();
        case.set_index(0);
        if was_taken_over {
            engine::adopt(&case.snap(""), LmdbOptions::default(), &mut |_, _| {}).unwrap();
            fs::remove_file(case.snap("db.adopted")).unwrap();
        }
        case.assert_as_etcd().await;
        assert!(!received.exists());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_takeover_changes_no_file() {
    let mut case = Case::unpack("grown-3.5");
    case.rig.config.set("max-learners", 0).unwrap();
    case.rig.config.set("force-new-cluster", true).unwrap();
    case.assert_refused("too many learner").await;

    for (index, text) in [(1000, "is not in the WAL"), (2, "does not match with snapshot")] {
        let mut case = Case::unpack("grown-3.5");
        case.set_index(index);
        case.assert_refused(text).await;
    }

    let mut case = Case::unpack("grown-3.5");
    fs::remove_dir_all(case.rig.data_dir(1).join("member/wal")).unwrap();
    case.assert_refused("the WAL is missing").await;

    let mut case = Case::unpack("grown-3.5");
    let etcd = engine::DbFile::open(&case.snap("db")).unwrap();
    assert!(etcd.try_lock(engine::Share::Nobody).unwrap());
    case.assert_refused("in use by another process").await;

    // This one fails only when the imported state is loaded.
    let mut case = Case::unpack("grown-3.5");
    case.edit_db(|_| vec![schema::cluster::put_version("4.0.0")]);
    case.assert_refused("invalid downgrade").await;

    let mut case = Case::unpack("grown-3.7");
    case.edit_db(|view| {
        let mut members = members_of(view);
        let mut ops = Vec::new();
        members.apply(&Change::Remove(members.member_by_name("m1").unwrap().id), &mut ops);
        ops
    });
    case.assert_refused("permanently removed").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_that_fails_after_the_takeover_reverts_it() {
    let mut case = Case::unpack("restored-3.4");
    let before = files(&case.snap(""));
    let mut settings = case.rig.settings(1);
    settings.config.set("auth-token", "jwt,sign-method=RS256,pub-key=/nonexistent").unwrap();
    case.rig.try_start(1, settings).await.unwrap_err();
    assert!(files(&case.snap("")) == before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backend_from_an_interrupted_takeover_is_never_used() {
    for was_db_renamed in [false, true] {
        let earlier = Case::unpack("grown-3.5");
        let case = Case::unpack("forced-3.5");
        // The import of an earlier state of the member, after which etcd ran again.
        let adoption = Adoption::begin(&earlier.snap("")).unwrap().unwrap();
        let (backend, _) = adoption.import(LmdbOptions::default(), &mut |_, _| {}).unwrap();
        backend.commit(&meta::put_consistent(RaftIndex(1000), Term(9))).unwrap();
        drop(backend);
        fs::rename(earlier.snap("oxetcd.adopting"), case.snap("oxetcd.adopting")).unwrap();
        if was_db_renamed {
            fs::rename(case.snap("db"), case.snap("db.adopted")).unwrap();
        }
        case.assert_as_etcd().await;
        assert!(!case.snap("oxetcd.adopting").exists());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_members_from_an_earlier_takeover_are_corrected() {
    for case in ["restored-3.4", "restored-3.4-unstarted", "grown-3.5"].map(Case::unpack) {
        case.forget_promotions();
        engine::adopt(&case.snap(""), LmdbOptions::default(), &mut |_, _| {}).unwrap().unwrap();
        if case.name == "grown-3.5" {
            fs::rename(case.snap("db.adopted"), case.snap("db")).unwrap();
        }
        case.assert_as_etcd().await;
    }
}

/// The other members of such a cluster may still run etcd 3.4, which panics on the v3 request.
#[tokio::test(flavor = "multi_thread")]
async fn in_a_cluster_of_version_3_4_a_member_publishes_itself_through_the_v2_store() {
    let case = Case::unpack("restored-3.4-unstarted");
    let settings = case.rig.settings(1);
    let member = Member::start(&settings, &[], &[]).await.unwrap();
    let handle = member.handle.clone();
    // Without `serve`, nothing raises the cluster version.
    crate::publish::run(handle.proposer.clone(), "renamed".into(), Vec::new()).await;
    assert!(handle.shared().membership().member_by_name("renamed").is_some());
    let log = wal::Wal::read_only(&*settings.fs, &settings.wal_dir, &Default::default()).unwrap();
    let entry: apply::V2Request =
        prost::Message::decode(&log.entries.last().unwrap().data[..]).unwrap();
    assert_eq!(entry.path, format!("/0/members/{}/attributes", handle.member()));
    let cores = Arc::new(executor::Cores::start(2).unwrap());
    let listeners = Listeners { clients: Vec::new(), console: Vec::new(), cores, peer: Vec::new() };
    member.serve(&settings, listeners, async {}).await;
}
