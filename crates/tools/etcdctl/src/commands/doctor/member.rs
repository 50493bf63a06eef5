//! Findings about single members: their part in the cluster, their disks, their certificates.

use api::{
    error::Error as Etcd,
    etcdserverpb::Member,
    oxetcdpb::{
        AutopilotSettings, Certificate,
        certificate::{Kind, Urgency},
        replication::State,
    },
};
use go_text::{quote::quote, size::bytes};

use super::{
    finding::{
        Finding,
        Level::{Critical, Note, Warning},
        seconds,
    },
    visits::{Visit, Visits, cause},
};

/// A store this full is worth a warning: there is still time to compact.
const QUOTA_PERCENT: i64 = 80;
/// Less room than this is low: the log keeps five segments of 64 MB and prepares another.
const ROOM_LOW_BYTES: u64 = 6 * 64_000_000;
/// Syncs that take this long on average, a whole default heartbeat, are those of a slow disk.
const SYNC_SLOW_MS: u64 = 100;
/// A backup fails after this many requests in a row; single ones fail at every bucket.
const BACKUP_FAILURES: u64 = 3;

/// Returns the findings about all members.
pub(super) fn findings(visits: &Visits) -> Vec<Finding> {
    let mut all = Vec::new();
    let mut clients = Vec::new();
    for member in visits.members() {
        let name = visits.name(member.id);
        // Without a quorum, the finding about that names the members that are missing.
        let mut found: Vec<_> =
            part(visits, member).filter(|_| visits.serves()).into_iter().collect();
        if let Some(visit) = visits.of(member.id) {
            let checks = [damage, hangs, room, quota, syncs, backup];
            found.extend(checks.iter().filter_map(|check| check(visit, &name)));
            for one in &visit.told.certificates {
                if !clients.contains(&one) {
                    found.extend(certificate(one, &visit.told.certificates, &name));
                    clients.extend((one.kind() == Kind::Client).then_some(one));
                }
            }
        }
        all.extend(found.into_iter().map(|finding| finding.about(member.id)));
    }
    all
}

/// Returns the leader's settings of the autopilot, if that is on.
fn autopilot(visits: &Visits) -> Option<&AutopilotSettings> {
    visits.leader()?.told.autopilot.as_ref().filter(|settings| settings.enabled())
}

/// Judges whether a member takes its part in a cluster that serves.
fn part(visits: &Visits, member: &Member) -> Option<Finding> {
    let (id, name, peers) = (member.id, visits.name(member.id), member.peer_urls.join(", "));
    let seen = visits.replication(id);
    let failure = visits.failed.iter().find(|(url, _)| member.client_urls.contains(url));
    let why = failure.map_or("its client URL does not point to it".to_owned(), |it| cause(&it.1));
    // A learner takes no logins, and says so.
    let answers = visits.of(id).is_some()
        || failure.is_some_and(|(_, error)| error.is(Etcd::NotSupportedForLearner));
    let (code, problem, remedy) = match (seen.map(|seen| seen.state()), seen) {
        (Some(State::Behind | State::Snapshot), Some(seen)) => {
            let (entries, time) = (seen.entries_behind, seconds(seen.behind_ms));
            let remedy = match seen.state() {
                State::Snapshot => "wait for the leader to finish sending it a snapshot",
                _ => {
                    "check its disk and network, unless `etcdctl member list --replication` \
                     shows that it is catching up"
                }
            };
            (
                "behind",
                format!("{name} is {entries} entries and {time} behind the leader"),
                remedy.to_owned(),
            )
        }
        _ if member.name.is_empty() => {
            let removal = match autopilot(visits) {
                Some(on) => {
                    format!(
                        "wait for the autopilot to remove it after {}",
                        seconds(on.start_within_ms())
                    )
                }
                None => format!("run `etcdctl member remove {id:x}`"),
            };
            let problem =
                format!("member {name} was added with peer URLs {peers} but has never started");
            (
                "unstarted",
                problem,
                format!("start it with --initial-cluster-state=existing, or {removal}"),
            )
        }
        (Some(State::Silent), Some(seen)) if answers => {
            let time = seconds(seen.silent_ms);
            let problem =
                format!("{name} is running but has not responded to the leader for {time}");
            (
                "cut-off",
                problem,
                format!(
                    "check the network path to {peers}, and the member's peer certificates \
                     and disk"
                ),
            )
        }
        (Some(State::Silent) | None, _) if !answers => return Some(down(visits, member, &why)),
        _ if !answers => {
            let problem = format!("{name} responds to the leader but not to this client ({why})");
            let remedy = "check its --advertise-client-urls, its certificate and the firewall";
            ("client-url", problem, remedy.to_owned())
        }
        _ if member.is_learner => return learner(visits, member),
        _ if visits.of(id).is_some_and(|visit| !visit.serves) => {
            let problem = format!("{name} is running but cannot serve linearizable reads");
            (
                "not-serving",
                problem,
                format!("check its server log, its disk and the network path to {peers}"),
            )
        }
        _ => return None,
    };
    Some(Warning.of(code, problem, &remedy))
}

fn down(visits: &Visits, member: &Member, why: &str) -> Finding {
    let (id, name) = (member.id, visits.name(member.id));
    let removal = format!("start it, or run `etcdctl member remove {id:x}` and add a new member");
    if member.is_learner {
        return Warning.of("down", format!("learner {name} is down ({why})"), &removal);
    }
    let counts = |voter: &&Member| match visits.replication(voter.id) {
        Some(seen) => !matches!(seen.state(), State::Silent | State::Unstarted),
        None => visits.of(voter.id).is_some(),
    };
    let margin = match visits.voters().filter(counts).count().checked_sub(visits.quorum()) {
        // The cluster serves all the same.
        None => "or is unreachable from this host".to_owned(),
        Some(0) => "and one more failure will cause a loss of quorum".to_owned(),
        Some(spare) => format!("and the remaining failure tolerance is {spare}"),
    };
    let remedy = autopilot(visits).map_or(removal, |on| {
        let time = seconds(on.dead_after_ms());
        format!(
            "start it, or add a learner, which the autopilot promotes in its place after {time}"
        )
    });
    Warning.of("down", format!("{name} is down ({why}) {margin}"), &remedy)
}

fn learner(visits: &Visits, member: &Member) -> Option<Finding> {
    let (id, name) = (member.id, visits.name(member.id));
    let obstacle = &visits.replication(id)?.obstacle;
    if !obstacle.is_empty() {
        let problem = format!("learner {name} is not ready for promotion because {obstacle}");
        return Some(Note.of("learner-waits", problem, "it remains a non-voting member for now"));
    }
    let remedy = format!("run `etcdctl member promote {id:x}` to make it a voting member");
    Some(Note.of("learner-ready", format!("learner {name} has caught up"), &remedy))
}

fn damage(visit: &Visit, name: &str) -> Option<Finding> {
    let damage = Some(&visit.told.damage).filter(|damage| !damage.is_empty())?;
    let remedy = "stop it and run `etcdutl rebuild` on its data directory, or restore a \
                  backup if it is the only member";
    Some(Critical.of(
        "damaged",
        format!("{name} detected corruption in its backend: {damage}"),
        remedy,
    ))
}

/// Returns the error of a member's status that has these words.
fn complaint<'a>(visit: &'a Visit, words: &str) -> Option<&'a String> {
    visit.status.errors.iter().find(|error| error.contains(words))
}

fn room(visit: &Visit, name: &str) -> Option<Finding> {
    let remedy = "free up or add disk space, or delete keys, compact and run `etcdctl defrag`";
    if complaint(visit, "no space left on device").is_some() {
        let problem = format!("{name} rejects puts because its disk is full");
        return Some(Critical.of("disk-full", problem, remedy));
    }
    let left = bytes(visit.told.room_bytes.filter(|left| *left < ROOM_LOW_BYTES)?);
    Some(Warning.of(
        "disk-low",
        format!("the disk of {name} has only {left} of free space"),
        remedy,
    ))
}

fn hangs(visit: &Visit, name: &str) -> Option<Finding> {
    let stall = complaint(visit, "has not answered for")?;
    let problem = format!("{name} reports a disk stall: {stall}");
    Some(Critical.of(
        "disk-hangs",
        problem,
        "check the storage device, and direct clients to the other members",
    ))
}

fn quota(visit: &Visit, name: &str) -> Option<Finding> {
    let status = &visit.status;
    let percent = status.db_size.saturating_mul(100).checked_div(status.db_size_quota.max(0))?;
    let quota = bytes(status.db_size_quota.unsigned_abs());
    let problem = format!("the backend of {name} uses {percent}% of its {quota} quota");
    let remedy = "compact the key space, delete keys (`etcdctl du` shows the largest \
                  prefixes), or raise --quota-backend-bytes";
    (percent >= QUOTA_PERCENT).then(|| Warning.of("quota-near", problem, remedy))
}

fn syncs(visit: &Visit, name: &str) -> Option<Finding> {
    let ms = Some(visit.told.sync_ms).filter(|ms| *ms >= SYNC_SLOW_MS)?;
    let problem = format!("WAL fsync on {name} took {ms}ms on average in the last minute");
    Some(Warning.of(
        "disk-slow",
        problem,
        "reduce other I/O on that disk, or move the WAL to a faster disk",
    ))
}

fn backup(visit: &Visit, name: &str) -> Option<Finding> {
    let failures = Some(visit.told.backup_failures).filter(|count| *count >= BACKUP_FAILURES)?;
    let problem = format!("the backup of {name} has failed {failures} times in a row");
    Some(Warning.of(
        "backup-fails",
        problem,
        "run `etcdctl backup status --cluster` to see the error",
    ))
}

fn certificate(one: &Certificate, all: &[Certificate], name: &str) -> Option<Finding> {
    let (end, days) = (go_text::time::rfc3339(one.not_after, None)?, one.days_left);
    let when = match one.urgency() {
        Urgency::Fine => return None,
        Urgency::Expired => format!("expired at {end}"),
        _ => format!("expires at {end} ({days} days left)"),
    };
    let (file, subject) = (&one.file, quote(&one.common_name));
    let replace = "replace the file, which the member reloads without a restart";
    let (what, remedy, is_vital) = match one.kind() {
        Kind::Own => (format!("certificate {file} of {name}"), replace, true),
        Kind::Authority => {
            // Beside a later one in its file it may be the leftover of a change of authorities.
            let later =
                |other: &Certificate| other.file == *file && other.not_after > one.not_after;
            (
                format!("CA certificate {subject} in {file} of {name}"),
                replace,
                !all.iter().any(later),
            )
        }
        Kind::Client => (
            format!("the certificate of client {subject}"),
            "issue a new certificate for that client",
            false,
        ),
    };
    let level = if is_vital && one.urgency() >= Urgency::Urgent { Critical } else { Warning };
    Some(level.of("certificate", format!("{what} {when}"), remedy))
}
