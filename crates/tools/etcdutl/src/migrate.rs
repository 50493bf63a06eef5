//! `etcdutl migrate`: changes the storage schema version of a data directory.
//!
//! 3.6 added one entry, `storageVersion` in the meta bucket, and 3.7 added none. A downgrade is
//! refused if the WAL has entries that the older version cannot apply.

use std::{collections::BTreeMap, path::Path};

use api::{
    etcdserverpb::InternalRaftRequest,
    ids::RaftIndex,
    raftpb::EntryType,
    release::Capability,
    version::{Malformed, Syntax, Version},
    walpb,
};
use backend::{
    Backend, Bucket, Op,
    engine::{LmdbBackend, LmdbOptions, Share},
    schema,
    snapshot::FileStore,
};
use go_flags::exit::Failure;
use logging::{Notice, Severity};
use prost::Message;
use restore::copy::Edit;
use vfs::os::OsFs;
use wal::{Keep, Wal};

use crate::{
    defrag::rewrite,
    open::{self, Database, Timeout},
};

/// The key of the version in the meta bucket.
const STORAGE_VERSION: &str = "storageVersion";

const fn version(minor: u64) -> Version {
    Version::new(3, minor)
}

/// Parses a target version of the form `X.Y`.
pub(crate) fn parse_target(text: &str) -> Result<Version, Failure> {
    let target = Version::parse_as(text, Syntax::Flag).map_err(|malformed| {
        Failure::bad_args(match malformed {
            Malformed::Form => {
                format!("wrong target version format, expected \"X.Y\", got {text:?}")
            }
            Malformed::Number(part) => format!(
                "failed to parse target version: strconv.ParseInt: parsing {part:?}: invalid syntax"
            ),
        })
    })?;

    let oldest = Capability::KnownSchema.oldest();
    if target < oldest {
        return Err(Failure::bad_args(format!(
            "target version {:?} not supported. Minimal {:?}",
            target.short(),
            oldest.short()
        )));
    }
    Ok(target)
}

/// Migrates a data dir. With `force`, the version is set even when that is not safe.
pub(crate) fn migrate(
    data_dir: &Path,
    target: Version,
    force: bool,
    timeout: Timeout,
) -> Result<(), Failure> {
    match open::find(data_dir)? {
        Database::File(path) => {
            let db = open::open_db(&path, Share::Nobody, timeout)?;
            let store = FileStore::new(db)?;
            let Some(change) = plan(&store, data_dir, target, force)? else { return Ok(()) };

            let mut edit = Edit::default();
            match &change.storage_version {
                Some(version) => edit.put(STORAGE_VERSION, version.to_string()),
                None => edit.delete(STORAGE_VERSION),
            }
            let edits = BTreeMap::from([(Bucket::Meta.name().as_bytes().to_vec(), edit)]);
            rewrite(&path, store.db, edits)?;
            change.log_result();
        }
        Database::Store(path) => {
            let store = LmdbBackend::open(&path, LmdbOptions::default())?;
            let Some(change) = plan(&store, data_dir, target, force)? else { return Ok(()) };

            let op = match &change.storage_version {
                Some(version) => schema::meta::put_storage_version(&version.to_string()),
                None => Op::Delete { bucket: Bucket::Meta, key: STORAGE_VERSION.into() },
            };
            store.commit_unlogged(&[op])?;
            change.log_result();
        }
    }
    Ok(())
}

/// A planned change of the storage version.
struct Change {
    /// The version to record, or `None` to remove the record.
    storage_version: Option<Version>,
    /// The intermediate versions, ending with the target. Empty if the change is forced.
    steps: Vec<Version>,
}

impl Change {
    fn to(target: Version, steps: Vec<Version>) -> Change {
        Change { storage_version: target.has(Capability::StorageVersion).then_some(target), steps }
    }

    fn log_result(&self) {
        for step in &self.steps {
            Notice::info("updated storage version")
                .text("new-storage-version", step.to_string())
                .print_console();
        }
        if !self.steps.is_empty() {
            return;
        }
        match self.storage_version {
            None => {
                Notice::new(Severity::Warn, "forcefully cleared storage version").print_console()
            }
            Some(version) => {
                Notice::new(Severity::Warn, "forcefully set storage version")
                    .text("storage-version", version.short())
                    .print_console();
            }
        }
    }
}

/// Plans the migration. Returns `None` if the storage is already at the target version.
fn plan(
    store: &dyn Backend,
    data_dir: &Path,
    target: Version,
    force: bool,
) -> Result<Option<Change>, Failure> {
    let current = detect(store).inspect_err(|_| {
        let message = "failed to detect storage version. Please make sure you are using data dir \
                       from etcd v3.5 and older";
        Notice::new(Severity::Error, message).print_console();
    })?;
    if current == target {
        Notice::info("storage version up-to-date")
            .text("storage-version", current.short())
            .print_console();
        return Ok(None);
    }

    let needed = needed_by_wal(data_dir)?;
    match steps(current, target, needed) {
        Ok(steps) => Ok(Some(Change::to(target, steps))),
        Err(failure) if !force => Err(failure),
        Err(failure) => {
            Notice::info("normal migrate failed, trying with force")
                .text("error", failure.to_string())
                .print_console();
            Ok(Some(Change::to(target, Vec::new())))
        }
    }
}

/// Returns the recorded schema version. Without one, a database that records a term is from 3.5.
fn detect(store: &dyn Backend) -> Result<Version, Failure> {
    let view = store.read()?;
    let recorded = schema::meta::read_storage_version(&*view)?;
    if let Some(text) = recorded {
        let unreadable = || Failure::error(format!("unreadable storage version {text:?}"));
        return Version::parse(&text).ok_or_else(unreadable);
    }
    let consistent = schema::read_consistent(&*view)?;
    match consistent {
        Some((_, term)) if term.0 > 0 => Ok(Capability::ImpliedStorageVersion.oldest()),
        _ => Err(Failure::error("missing term information")),
    }
}

/// Returns the steps from one version to another. Fails if a version is unknown, or if the WAL
/// prevents a downgrade.
fn steps(
    current: Version,
    target: Version,
    needed: Option<Version>,
) -> Result<Vec<Version>, Failure> {
    let no_plan = |why: String| Failure::error(format!("cannot create migration plan: {why}"));
    let current = current.minor_only();
    let target = target.minor_only();
    if current.major != target.major {
        return Err(no_plan("changing major storage version is not supported".into()));
    }

    let unknown =
        |version: Version| no_plan(format!("version {:?} is not supported", version.to_string()));
    if target > current {
        let between = (current.minor + 1..=target.minor).map(version);
        return between
            .map(|v| if v.has(Capability::KnownSchema) { Ok(v) } else { Err(unknown(v)) })
            .collect();
    }

    // A downgrade undoes the changes of each version that it leaves, so those must be known.
    let left = (target.minor + 1..=current.minor).rev().map(version);
    let steps = left.map(|v| match v.has(Capability::KnownSchema) {
        true => Ok(version(v.minor - 1)),
        false => Err(unknown(v)),
    });
    let steps = steps.collect::<Result<Vec<_>, _>>()?;

    match needed {
        Some(needed) if target < needed => Err(Failure::error(format!(
            "cannot downgrade storage, WAL contains newer entries, as the target version ({target}) \
             is lower than the version ({needed}) detected from WAL logs"
        ))),
        _ => Ok(steps),
    }
}

/// Returns the lowest version that can apply the WAL entries after the last snapshot, or `None` if
/// 3.5 can.
fn needed_by_wal(data_dir: &Path) -> Result<Option<Version>, Failure> {
    let member = datadir::DataDir::locate(data_dir, None).map_err(crate::exit::chain)?;
    let failed = |what: &str, error: &dyn std::fmt::Display| {
        Notice::new(Severity::Error, "Failed to finalize config")
            .text("error", error.to_string())
            .print_console();
        Failure::error(member.without_wal(format_args!("{what}: {error}")))
    };

    let dir = member.wal();
    let snapshots = Wal::valid_snapshots(&OsFs, dir)
        .map_err(|error| failed("failed to get the lastest snapshot", &error))?;
    let at = snapshots.last().cloned().unwrap_or_else(walpb::Snapshot::default);
    let log = Wal::read_keeping(&OsFs, dir, &at, Keep::NONE)
        .map_err(|error| failed("failed to open wal", &error))?;

    let mut needed = None;
    for entry in log.outline.entries(&OsFs, dir, RaftIndex(at.index)) {
        let entry = entry.map_err(|error| failed("failed to read wal", &error))?;
        if entry.r#type != EntryType::EntryNormal as i32 {
            continue;
        }
        let request = InternalRaftRequest::decode(entry.data)
            .map_err(|error| failed("failed to read wal", &error))?;
        // All other request types already exist in 3.5.
        if let Some(test) = request.downgrade_version_test {
            let oldest = Capability::DowngradeTestRequest.oldest();
            needed = needed.max(Some(oldest)).max(Version::parse(&test.ver));
        }
    }
    Ok(needed)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use api::{
        etcdserverpb::DowngradeVersionTestRequest,
        raftpb::{ConfState, Entry, HardState},
    };

    use super::*;

    /// The WAL has three entries, of which the second needs 3.6.
    #[test]
    fn entries_before_the_newest_snapshot_of_the_log_do_not_count() {
        for (snapshots, expected) in
            [(&[][..], Some(6)), (&[1], Some(6)), (&[2], None), (&[1, 3], None), (&[1, 2], None)]
        {
            let dir = tempfile::tempdir().unwrap();
            let wal_dir = dir.path().join("member/wal");
            let metadata = walpb::Metadata::default();
            let options = wal::Options { zero_fill: false, ..wal::Options::default() };
            let mut log = Wal::create(Arc::new(OsFs), &wal_dir, &metadata, options).unwrap();
            let entry = |index| {
                let test = DowngradeVersionTestRequest { ver: "3.6.0".into() };
                let downgrade_version_test = (index == 2).then_some(test);
                let request = InternalRaftRequest { downgrade_version_test, ..Default::default() };
                Entry { term: 1, index, data: request.encode_to_vec().into(), ..Entry::default() }
            };
            let state = HardState { term: 1, vote: 0, commit: 3 };
            log.save(Some(&state), &[entry(1), entry(2), entry(3)]).unwrap();
            for index in snapshots {
                let conf_state = Some(ConfState::default());
                let record = walpb::Snapshot { index: *index, term: 1, conf_state };
                log.save_snapshot(&record).unwrap();
            }
            log.close().unwrap();
            assert_eq!(needed_by_wal(dir.path()).unwrap(), expected.map(version), "{snapshots:?}");
        }
    }

    #[test]
    fn target_versions_are_validated() {
        assert_eq!(parse_target("3.6").unwrap(), version(6));
        let text = |target: &str| {
            let failure = parse_target(target).unwrap_err();
            assert_eq!(failure.code, 128);
            failure.to_string()
        };
        assert_eq!(text("3"), "wrong target version format, expected \"X.Y\", got \"3\"");
        assert_eq!(text("3.6.0"), "wrong target version format, expected \"X.Y\", got \"3.6.0\"");
        assert_eq!(text("3.4"), "target version \"3.4\" not supported. Minimal \"3.5\"");
        assert_eq!(
            text("a.b"),
            "failed to parse target version: strconv.ParseInt: parsing \"a\": invalid syntax"
        );
    }

    #[test]
    fn upgrades_and_downgrades_go_through_each_version() {
        let found =
            |from, to, needed: Option<u64>| steps(version(from), version(to), needed.map(version));
        assert_eq!(found(5, 7, None).unwrap(), [version(6), version(7)]);
        assert_eq!(found(7, 5, Some(5)).unwrap(), [version(6), version(5)]);
        let text = |from, to, needed| found(from, to, needed).unwrap_err().to_string();
        assert_eq!(
            text(7, 8, None),
            "cannot create migration plan: version \"3.8.0\" is not supported"
        );
        assert_eq!(
            text(8, 7, None),
            "cannot create migration plan: version \"3.8.0\" is not supported"
        );
        assert_eq!(
            text(7, 5, Some(6)),
            "cannot downgrade storage, WAL contains newer entries, as the target version (3.5.0) is \
             lower than the version (3.6.0) detected from WAL logs"
        );
        // The WAL does not restrict an upgrade.
        assert!(found(5, 6, Some(7)).is_ok());
        let major = steps(version(6), Version { major: 4, minor: 0, patch: 0 }, None);
        assert_eq!(
            major.unwrap_err().to_string(),
            "cannot create migration plan: changing major storage version is not supported"
        );
    }
}
