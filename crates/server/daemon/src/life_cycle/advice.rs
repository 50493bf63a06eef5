//! Puts each remedy into words, with this member's paths and commands.

use api::ids::{ClusterId, MemberId};
use datadir::{DataDir, shell_word};
use repair::rules::{
    advice::{Advice, Remedy},
    survey::Caller,
};

use super::{local::Local, notes::OutdatedNote};

const FIND_WAL: &str = "check --wal-dir and its volume; if the WAL is lost and the cluster runs, \
                        move the data aside, and this member joins by itself";
const RECOVER: &str = "if the cluster has lost its quorum for good, run `etcdutl recover` on a \
                       member that has data";
const RESTORE_QUORUM: &str = "restore the quorum, or run `etcdutl recover` on a surviving member";
const START_UNLISTED: &str = "start them with the former list, and shrink with `etcdutl resize`; \
                              if their data is lost, run `etcdutl recover`";
const LIST_CALLERS: &str = "to join that cluster, restart this member with all of its members in \
                            --initial-cluster; to found another one, first remove this address \
                            from it with `etcdctl member remove`, or stop it";
const UNSET_RESTORE: &str =
    "to join it, unset --restore-from; to replace it, stop all members and move their data aside";
const ADD_AGAIN: &str = "if its volume is not mounted, mount it; otherwise remove it from the \
                         cluster (etcdctl member remove), add it again (etcdctl member add \
                         --learner), and start it with the flags that this prints";

/// Returns the reason, followed by the remedy and by the errors.
pub(super) fn text(advice: &Advice, local: &Local) -> String {
    let reason = &advice.reason;
    let dir = &local.dir;
    let text = match &advice.remedy {
        Remedy::None | Remedy::AsLeaderSays => reason.clone(),
        Remedy::Recover => format!("{reason}; {RECOVER}"),
        Remedy::RestoreQuorum => format!("{reason}; {RESTORE_QUORUM}"),
        Remedy::StartUnlisted => format!("{reason}: {START_UNLISTED}"),
        Remedy::StartOver { has_data } => format!("{reason}; {}", start_over(dir, *has_data)),
        Remedy::ListCallers => format!("{reason}: {LIST_CALLERS}"),
        Remedy::StartOrResize(name) => format!(
            "{reason}: start {name} if it is down, or run `etcdutl resize` with the new list to \
             have that cluster admit this member"
        ),
        Remedy::ChooseCluster(rival) => format!("{reason}; {}", choose_cluster(rival.as_deref())),
        Remedy::DropLeftover => format!(
            "{reason}: if the other members of this one's cluster are gone for good, {}",
            how_to_rejoin(local)
        ),
        Remedy::DropFenced => {
            format!(
                "{reason}; if the cluster that has fenced it is gone for good, {}",
                how_to_rejoin(local)
            )
        }
        Remedy::DropOutdated { is_sole_voter } => format!(
            "{reason}. {}. Otherwise, list its writes with `{}`. To rejoin, {}",
            keep_outdated(dir, *is_sole_voter),
            dir.command("lost-writes"),
            how_to_rejoin(local)
        ),
        Remedy::JudgeWitness(witness) => format!("{reason}. {}", judge_witness(local, witness)),
        Remedy::JudgeRecovery { cluster, peer_urls, has_served } => {
            format!("{reason}. {}", judge_recovery(local, *cluster, peer_urls, *has_served))
        }
        Remedy::SeparateCopy(id) => format!("{reason}. {}", separate_copy(local, *id)),
        Remedy::ReturnData(owner) => format!(
            "{} {reason}: give it back to {owner} if that lacks its data; if it is a copy, move \
             the data aside, and this member joins by itself",
            dir.root().display()
        ),
        Remedy::FindWal => dir.without_wal(format_args!("{reason}: {FIND_WAL}")),
        Remedy::Restore { has_wal: true } => dir.without_backend(reason, None),
        Remedy::Restore { has_wal: false } => dir.without_wal(reason),
        Remedy::UnsetRestore => format!("{reason}: {UNSET_RESTORE}"),
        Remedy::AddAgain => format!("{reason}: {ADD_AGAIN}"),
        Remedy::Rejoin(endpoints) => {
            format!("{reason}; to rejoin, {}", rebuild(dir, "", endpoints))
        }
        Remedy::ChooseWrites { by, endpoints } => {
            format!("{reason}. {}", choose_writes(dir, *by, endpoints))
        }
        Remedy::Overrule(by) => format!(
            "{reason}; if the recovered cluster {} is gone for good, run `{}` to continue with \
             this member's data",
            *by,
            overrule(dir, *by)
        ),
    };
    if advice.errors.is_empty() { text } else { format!("{text} ({})", advice.errors.join("; ")) }
}

fn start_over(dir: &DataDir, has_data: bool) -> String {
    let keep = match has_data.then(|| dir.lossy_restore_advice()).flatten() {
        Some(restore) => format!(
            "to continue from this member's data, which lacks all writes since its removal, run \
             {restore}; the others join once their data dirs are empty"
        ),
        None => "to continue from another member's data, see its log".to_owned(),
    };
    format!(
        "if the cluster's last members have lost their data for good, there are two ways: {keep}; \
         or keep a copy of any remaining data, and start all members on empty data dirs, with \
         --restore-from if there is a backup or a snapshot"
    )
}

fn choose_cluster(rival: Option<&str>) -> String {
    let apart = match rival {
        None => String::new(),
        Some(rival) if Caller::named(rival).is_some() => {
            ", or restart this member once that cluster is gone or no longer has its address"
                .to_owned()
        }
        Some(rival) => format!(", or restart this member without {rival} in --initial-cluster"),
    };
    format!(
        "decide which one to keep, move the data of the other aside, and start its members on \
         empty data dirs or volumes{apart}"
    )
}

fn how_to_rejoin(local: &Local) -> String {
    let dirs = match local.dir.wal().starts_with(local.dir.root()) {
        true => "its data dir".to_owned(),
        false => format!("its data dir and its --wal-dir {}", local.dir.wal().display()),
    };
    let steps = match local.auto {
        true => format!("empty {dirs}, and it joins by itself if --initial-cluster is current"),
        false => format!(
            "remove it from the cluster if it is listed there (etcdctl member remove), add it again \
             (etcdctl member add --learner), empty {dirs}, start it with the flags that this \
             prints, and promote it (etcdctl member promote)"
        ),
    };
    format!("keep a copy of its data, which may have writes that no other member has, then {steps}")
}

fn keep_outdated(dir: &DataDir, is_sole_voter: bool) -> String {
    let marker = dir.path_of::<OutdatedNote>();
    let marker = marker.display();
    match is_sole_voter {
        true => format!(
            "To continue with this data, stop all other members and delete {marker}. The \
             revision may then fall, so restart all clients"
        ),
        false => format!(
            "If the cluster has lost its quorum for good, first run `etcdutl recover` on another \
             member that has data. If none has, delete {marker} and run it on this one"
        ),
    }
}

fn judge_witness(local: &Local, witness: &str) -> String {
    format!(
        "If this member has the data that you want, as after a restore, stop that member and the \
         others of its cluster. Otherwise this member's data is an \
         old copy: stop it, make sure that {witness} serves (`etcdutl recover` restores a lost \
         quorum), and list this member's writes with `{}`. To rejoin, {}",
        local.dir.command("lost-writes"),
        how_to_rejoin(local)
    )
}

/// The command names the peer URLs, because the survivor's membership lacks them.
fn judge_recovery(
    local: &Local,
    cluster: ClusterId,
    peer_urls: &[String],
    has_served: bool,
) -> String {
    let list = match has_served {
        true => format!(", and list its writes with `{}`", local.dir.command("lost-writes")),
        false => String::new(),
    };
    format!(
        "To drop the recovery, stop this member{list}. To rejoin, {}. To insist on the recovery, \
         which stops that cluster and loses its newer writes, stop this member, run `{} \
         --peer-urls {}`, and start it. If that cluster is gone for good, just restart this member",
        how_to_rejoin(local),
        overrule(&local.dir, cluster),
        shell_word(&peer_urls.join(","))
    )
}

/// The command names its endpoints. A cluster that is given the address of a forced copy hears from
/// it that all other members were removed.
fn separate_copy(local: &Local, id: MemberId) -> String {
    let urls = match local.has_given_urls {
        true => shell_word(&local.urls.join(",")),
        false => "PEER_URL_OF_THE_COPY".to_owned(),
    };
    let own = shell_word(&local.client_urls.join(","));
    format!(
        "Stop this copy, or it would then take the original's place with older data. To make it a \
         cluster of its own, start it once with --force-new-cluster, and run `etcdctl \
         --endpoints={own} member update {id} --peer-urls={urls}`. Never give the original cluster \
         the address of such a copy, because its members would stop. To move a member, stop it \
         before you copy its data"
    )
}

fn rebuild(dir: &DataDir, flags: &str, endpoints: &[String]) -> String {
    let endpoints = match endpoints {
        [] => String::new(),
        urls => format!(" --endpoints {}", shell_word(&urls.join(","))),
    };
    let command = dir.command(&format!("rebuild --replace{flags}"));
    format!("run `{command}{endpoints}`, which keeps a copy of the old data")
}

fn overrule(dir: &DataDir, by: ClusterId) -> String {
    dir.command(&format!("recover --overrule {by}"))
}

fn choose_writes(dir: &DataDir, by: ClusterId, endpoints: &[String]) -> String {
    format!(
        "To list them, run `{}`. To rejoin without them, {}. To continue with this member's data \
         instead and stop cluster {by}, run `{}`",
        dir.command("lost-writes"),
        rebuild(dir, " --discard-writes", endpoints),
        overrule(dir, by),
    )
}
