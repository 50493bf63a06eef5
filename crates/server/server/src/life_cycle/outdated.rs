//! Stops a member whose data is an old copy, and keeps it from starting on that data again. The
//! rules are in `repair::outdated`.

use datadir::{DataDir, Note};
use member_runtime::{common::fatal, handle::Handle, peers::client::PeerClient, running::Parts};
use repair::outdated::{self, Doubt, Verdict};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{
    listed::is_connected,
    local::Local,
    peers::{self, Reply},
    restart::restart,
};
use crate::settings::Settings;

/// The marker of a member whose data is an old copy.
#[derive(Serialize, Deserialize)]
pub(super) struct Outdated {
    evidence: String,
    #[serde(default)]
    is_sole_voter: bool,
}

impl Note for Outdated {
    const PATH: &str = outdated::MARKER;
}

impl Outdated {
    /// Explains why the member does not start, and what resolves that.
    pub(super) fn advice(&self, local: &Local) -> String {
        let marker = local.dir.path_of::<Outdated>();
        let otherwise = match self.is_sole_voter {
            true => format!(
                "To start on this data instead, stop all other members and delete {}",
                marker.display()
            ),
            false => format!(
                "If the cluster has lost its quorum for good, first run `etcdutl recover` on \
                 another member that has data. If none has, delete {} and run it on this one",
                marker.display()
            ),
        };
        let rejoin = how_to_rejoin(local);
        format!(
            "this member's data is outdated: {}. To rejoin, {rejoin}. {otherwise}",
            self.evidence
        )
    }
}

/// Carries a doubt across the restart after which the member waits. It is removed when it is read.
#[derive(Serialize, Deserialize)]
pub(super) struct Doubted(pub(super) Doubt);

impl Note for Doubted {
    const PATH: &str = "member/oxetcd.doubt";
}

impl Doubted {
    /// Explains why the member waits, and what resolves that.
    pub(super) fn advice(&self, local: &Local) -> String {
        let Doubt { witness, evidence } = &self.0;
        format!(
            "{evidence}, but {0} has no quorum. If it is left over from before a restore or \
             --force-new-cluster, stop that member, and this one starts by itself. Otherwise this \
             member's data is an old copy: {1}. If {0} cannot regain its quorum, stop this member \
             and run `etcdutl recover` on {0} before that",
            witness.label(),
            how_to_rejoin(local)
        )
    }
}

fn how_to_rejoin(local: &Local) -> String {
    let dirs = match local.dir.wal().starts_with(local.dir.root()) {
        true => "its data dir".to_owned(),
        false => format!("its data dir and its --wal-dir {}", local.dir.wal().display()),
    };
    let steps = match local.auto {
        true => format!("empty {dirs}, and it joins by itself if --initial-cluster is current"),
        false => format!(
            "remove it from the cluster (etcdctl member remove), add it again (etcdctl member add \
             --learner), empty {dirs}, and start it with the flags that this prints"
        ),
    };
    format!("keep a copy of any writes that only this member has, then {steps}")
}

fn stop(dir: &DataDir, verdict: Verdict, is_sole_voter: bool) -> ! {
    let why = match &verdict {
        Verdict::Outdated(evidence) => format!("because the member's data is outdated: {evidence}"),
        Verdict::Doubtful(doubt) => format!("to wait, because {}", doubt.evidence),
    };
    let written = match verdict {
        Verdict::Outdated(evidence) => dir.write(&Outdated { evidence, is_sole_voter }),
        Verdict::Doubtful(doubt) => dir.write(&Doubted(doubt)),
    };
    match written {
        Ok(()) => restart(&why),
        Err(error) => fatal("failed to mark the data dir", &format!("{why}: {error:#}")),
    }
}

/// Has a sole voter ask the listed members before it campaigns. One that lists nobody loses no
/// time.
pub(crate) fn check_before_raft<'a>(
    settings: &Settings,
    client: &'a PeerClient,
    parts: &Parts,
) -> impl Future<Output = ()> + use<'a> {
    let (cluster, own) = (parts.cluster, parts.member);
    let local = Local::new(settings);
    let limit = 3 * settings.limits.election_timeout;
    let shared = parts.machine.shared();
    let log = &parts.recovered;
    let members = outdated::at_end_of_log(&shared.membership(), log.applied.0, &log.entries);
    async move {
        if local.is_forced || !outdated::is_sole_voter(&members, own) {
            return;
        }
        let urls: Vec<String> = local.other_listed().into_iter().flat_map(|it| it.urls).collect();
        let mut others = peers::reports(client, &urls, None).await;
        if outdated::evidence(cluster, own, &members, &others).is_none() {
            return;
        }
        others.extend(peers::reports(client, &urls, Some(limit)).await);
        if let Some(verdict) = outdated::judge(cluster, own, &members, &others) {
            stop(&local.dir, verdict, true);
        }
    }
}

/// Stops a running member if a leader, a caller or a listed member shows that it is outdated.
pub(super) async fn check(handle: &Handle, local: &Local) {
    let is_alone = || outdated::is_sole_voter(&handle.shared().membership(), handle.member());
    let mut has_lost_log = false;
    handle.monitoring.note(|findings| has_lost_log = findings.has_lost_log);
    if has_lost_log {
        let evidence = "it has acknowledged entries that its Raft log no longer has".to_owned();
        stop(&local.dir, Verdict::Outdated(evidence), is_alone());
    }
    let urls = witnesses(handle, local);
    let replies = peers::ask(&handle.peers, &urls, None).await;
    local.callers.note_replies(&urls, &replies);
    let mut others: Vec<_> = replies.into_iter().filter_map(Reply::into_report).collect();
    let judge = |others: &[_]| {
        let members = handle.shared().membership();
        outdated::judge(handle.cluster(), handle.member(), &members, others)
    };
    if local.is_forced || judge(&others).is_none() {
        return;
    }
    let limit = 3 * handle.limits().election_timeout;
    others.extend(peers::reports(&handle.peers, &urls, Some(limit)).await);
    // The member may merely not have applied its latest entries.
    if timeout(limit, handle.reader.linearizable()).await != Ok(Ok(())) {
        return;
    }
    // Without `--auto-membership`, it lets clients in without waiting for this check.
    let may_wait = local.auto && !handle.progress().is_ready() && is_alone();
    if let Some(verdict) = judge(&others)
        && (may_wait || matches!(verdict, Verdict::Outdated(_)))
    {
        stop(&local.dir, verdict, is_alone());
    }
}

/// Returns the peer URLs at which another history of this member's cluster may be running.
fn witnesses(handle: &Handle, local: &Local) -> Vec<String> {
    let is_alone = outdated::is_sole_voter(&handle.shared().membership(), handle.member());
    let mut callers = local.callers.recent();
    callers.retain(|it| it.cluster == handle.cluster().0 && (is_alone || handle.status.leads()));
    let mut urls: Vec<String> = callers.into_iter().flat_map(|it| it.urls).collect();
    if is_alone && !local.is_forced {
        let absent = local.other_listed().into_iter().filter(|it| !is_connected(handle, it));
        urls.extend(absent.flat_map(|it| it.urls));
    }
    urls.sort_unstable();
    urls.dedup();
    urls
}
