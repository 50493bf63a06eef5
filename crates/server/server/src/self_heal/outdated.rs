//! Stops a member whose data is an old copy, and keeps it from starting on that data again. The
//! rules are in `repair::outdated`.

use datadir::{DataDir, Note};
use member_runtime::{common::fatal, handle::Handle, peers::client::PeerClient, running::Parts};
use repair::{member_report::State, outdated};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{listed::is_connected, local::Local, peers, restart::restart};
use crate::settings::Settings;

/// The marker of a member whose data is an old copy.
#[derive(Serialize, Deserialize)]
pub(super) struct Outdated {
    evidence: String,
}

impl Note for Outdated {
    const PATH: &str = "member/oxetcd.outdated";
}

impl Outdated {
    /// Explains why the member does not start, and what resolves that.
    pub(super) fn advice(&self, local: &Local) -> String {
        let rejoin = match local.auto {
            true => "empty its data dir, and it joins by itself if --initial-cluster is current",
            false => {
                "remove it from the cluster (etcdctl member remove), add it again (etcdctl member \
                 add --learner), and start it on an empty data dir with the flags that this prints"
            }
        };
        format!(
            "this member's data is outdated: {}. To rejoin, keep a copy of any writes that only \
             this member has, then {rejoin}. To start on this data instead, stop all other members \
             and delete {}",
            self.evidence,
            local.dir.path_of::<Outdated>().display()
        )
    }
}

fn stop(dir: &DataDir, evidence: String) -> ! {
    let why = format!("because the member's data is outdated: {evidence}");
    match dir.write(&Outdated { evidence }) {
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
    let shared = parts.machine.shared();
    let log = &parts.recovered;
    let members = outdated::at_end_of_log(&shared.membership(), log.applied.0, &log.entries);
    async move {
        if local.is_forced || !outdated::is_sole_voter(&members, own) {
            return;
        }
        let urls: Vec<String> = local.other_listed().into_iter().flat_map(|it| it.urls).collect();
        let others = peers::reports(client, &urls, None).await;
        if let Some(evidence) = outdated::evidence(cluster, own, &members, &others) {
            stop(&local.dir, evidence);
        }
    }
}

/// Stops a running member if a leader, a caller or a listed member shows that it is outdated.
pub(super) async fn check(handle: &Handle, local: &Local) {
    let mut has_lost_log = false;
    handle.monitoring.note(|findings| has_lost_log = findings.has_lost_log);
    if has_lost_log {
        stop(&local.dir, "it has acknowledged entries that its Raft log no longer has".to_owned());
    }
    let urls = witnesses(handle, local);
    if urls.is_empty() || local.is_forced {
        return;
    }
    let judge = |others: &[_]| {
        let members = handle.shared().membership();
        outdated::evidence(handle.cluster(), handle.member(), &members, others)
    };
    let mut others = peers::reports(&handle.peers, &urls, None).await;
    if judge(&others).is_none() {
        return;
    }
    let limit = 3 * handle.limits().election_timeout;
    // Without `--auto-membership`, it lets clients in without waiting for this check.
    if handle.progress().is_ready() || !local.auto {
        others = peers::reports(&handle.peers, &urls, Some(limit)).await;
        others.retain(|other| other.state == State::Serving);
    }
    // The member may merely not have applied its latest entries.
    let is_current = timeout(limit, handle.reader.linearizable()).await == Ok(Ok(()));
    if is_current && let Some(evidence) = judge(&others) {
        stop(&local.dir, evidence);
    }
}

/// Returns the peer URLs at which another history of this member's cluster may be running.
fn witnesses(handle: &Handle, local: &Local) -> Vec<String> {
    let is_alone = outdated::is_sole_voter(&handle.shared().membership(), handle.member());
    let mut callers = local.callers.recent();
    callers.retain(|it| it.cluster == handle.cluster().0 && (is_alone || handle.status.leads()));
    let mut urls: Vec<String> = callers.into_iter().flat_map(|it| it.urls).collect();
    if is_alone {
        let absent = local.other_listed().into_iter().filter(|it| !is_connected(handle, it));
        urls.extend(absent.flat_map(|it| it.urls));
    }
    urls.sort_unstable();
    urls.dedup();
    urls
}
