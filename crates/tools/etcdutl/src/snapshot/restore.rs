//! `etcdutl snapshot restore`: creates a data dir from a snapshot file, and logs what etcd's
//! command logs.

use backend::bbolt::Db;
use backup::revisions::Choice;
use go_flags::exit::Failure;
use go_text::quote::shell_word;
use logging::Notice;
use restore::{Start, copy::Rows};
use restore_cli::REPORTER;

use super::{
    create::{Creation, Restore, StartRevision, Written, cluster},
    from_backend,
    places::owner,
};
use crate::open;

pub(crate) fn restore(config: &Restore) -> Result<(), Failure> {
    if config.start_revision.is_some() && config.bump_revision > 0 {
        return Err(Failure::bad_args(
            "--start-revision and --bump-revision cannot be used together",
        ));
    }
    if config.start_revision.is_none() && (config.bump_revision > 0) != config.mark_compacted {
        let message = "--mark-compacted required if --revision-bump > 0";
        return Err(Failure::bad_args(message));
    }
    let is_alone = cluster(config)?.members().count() == 1;

    let creation = Creation::begin(config)?;
    log_places(config, &creation, "restoring snapshot");
    let backend = from_backend::file_of(&config.snapshot);
    let write = |source: &dyn Rows, v2: Option<&v2store::Store>| {
        let written = creation.write(config, source, v2)?;
        log_changes(&written);
        log_places(config, &creation, "restored snapshot");
        report_token(&written, backend.is_some());
        report_start(config, written.start, backend.is_some() && is_alone);
        Ok(written.revision)
    };

    match &backend {
        Some(file) => from_backend::restore(config, file, is_alone, creation.scratch(), write)?,
        None => {
            _ = write(&Db::open(open::verified(&config.snapshot, config.skip_hash_check)?)?, None)?
        }
    }

    // Unlike a snapshot, a member's own file shows which user the member runs as.
    let is_of_member = backend.is_some() || restore::place::data_dir_of(&config.snapshot).is_some();
    creation.finish(if is_of_member { owner(&config.snapshot) } else { 0 })
}

/// Says how the other members get the same cluster ID.
fn report_token(written: &Written, is_backend: bool) {
    let Some(token) = &written.token else { return };
    eprintln!(
        "The cluster ID is {}. Only members that are restored from the same data get that ID.",
        written.cluster.cluster_id
    );

    // etcd's tool cannot read a backend.
    if is_backend {
        return;
    }
    if token.has_alarms {
        eprintln!("Do not restore any of them with etcd's own tool, which would keep the alarms.");
        return;
    }
    let mut flags = format!("--initial-cluster-token {}", shell_word(&token.text));
    if written.start > written.revision {
        flags += &format!(" --bump-revision {} --mark-compacted", written.start - token.last_row);
    }
    eprintln!("To restore one of them with etcd's own tool, give it this file and {flags}");
}

fn report_start(config: &Restore, start: i64, others_must_join: bool) {
    let remedy = "restore again with --start-revision now";
    let choice = match config.start_revision {
        None => Choice::Bumped,
        Some(StartRevision::Now) => Choice::Clock,
        Some(StartRevision::At(_)) => Choice::Given,
    };
    Start::compare_with_clock(REPORTER, start, choice, remedy);
    if config.start_revision != Some(StartRevision::Now) {
        return;
    }

    if others_must_join {
        // A copy of the backend lacks the WAL's writes, so members restored from it could differ.
        eprintln!("The start revision is {start}. Add any other members as new members.");
    } else {
        eprintln!("Restore any other members with --start-revision {start}");
    }
}

fn log_places(config: &Restore, creation: &Creation, message: &str) {
    Notice::info(message)
        .text("path", config.snapshot.to_string_lossy())
        .text("wal-dir", creation.places.wal_dir.to_string_lossy())
        .text("data-dir", creation.places.data_dir.to_string_lossy())
        .text("snap-dir", creation.places.snap_dir.to_string_lossy())
        .plain("initial-memory-map-size", config.initial_mmap_bytes)
        .print_console();
}

fn log_changes(Written { revision, start, cluster, .. }: &Written) {
    if start > revision {
        Notice::info("bumping latest revision")
            .plain("latest-revision", revision)
            .plain("bump-amount", start - revision)
            .plain("new-latest-revision", start)
            .print_console();
        Notice::info("marking revision compacted").plain("revision", start).print_console();
    }
    Notice::info("Trimming membership information from the backend...").print_console();
    for member in cluster.members() {
        Notice::info("added member")
            .text("cluster-id", cluster.cluster_id.to_string())
            .text("local-member-id", "0")
            .text("added-peer-id", member.id.to_string())
            .texts("added-peer-peer-urls", member.peer_urls.clone())
            .plain("added-peer-is-learner", false)
            .print_console();
    }
}
