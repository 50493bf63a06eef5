//! The information about a member and its peers that is available locally.

use std::sync::Arc;

use datadir::{DataDir, Note};
use membership::InitialCluster;
use parking_lot::Mutex;
use repair::{
    fence::former_urls,
    founding::{Service, Stage},
    member_report::{MemberReport, Peer},
    record::Recovery,
};
use serde::{Deserialize, Serialize};

use super::{callers::Callers, wanted::Wanted};
use crate::{peer_trust::Trust, settings::Settings};

/// The recoveries that led to the cluster that a member is joining. Its backend has them only after the
/// first snapshot, and until then it must still recognize a cluster that fences its own.
#[derive(Serialize, Deserialize)]
pub(super) struct Origin(pub(super) Vec<Recovery>);

impl Note for Origin {
    const PATH: &str = "member/oxetcd.origin";
}

/// The member's directories and flags.
#[derive(Clone)]
pub(crate) struct Local {
    pub(super) dir: DataDir,
    /// `--self-heal`.
    pub(super) heals: bool,
    /// `--initial-advertise-peer-urls`.
    pub(super) urls: Vec<String>,
    /// `--auto-membership`.
    pub(super) auto: bool,
    /// `--force-new-cluster`.
    pub(super) is_forced: bool,
    /// `--restore-from`, redacted.
    pub(super) restore_from: String,
    /// The value that the cluster was restored from, even if the flag is no longer set.
    pub(super) restored_from: String,
    pub(super) name: String,
    /// The members in `--initial-cluster`, ordered by name.
    pub(super) list: Vec<Peer>,
    /// The list of the last `etcdutl resize`.
    pub(super) wanted: Arc<tokio::sync::Mutex<Wanted>>,
    /// How far the running member's gate has come.
    pub(super) standing: Arc<Mutex<(Stage, Service)>>,
    pub(super) callers: Callers,
    /// How members are recognized on the peer port.
    pub(crate) trust: Trust,
}

impl Local {
    pub(crate) fn new(settings: &Settings) -> Local {
        let initial = InitialCluster::parse(settings.config.initial_cluster()).ok();
        let initial = initial.and_then(|initial| initial.members("").ok()).unwrap_or_default();
        let mut list: Vec<Peer> =
            initial.iter().map(|it| Peer { id: 0, ..Peer::from(it) }).collect();
        list.sort_by(|one, other| one.name.cmp(&other.name));
        let wanted = match settings.config.auto_membership() {
            true => Wanted::load(&settings.dir(), &list),
            false => Wanted::None,
        };
        Local {
            dir: settings.dir(),
            heals: settings.config.heals(),
            urls: settings.peer_urls.clone(),
            auto: settings.config.auto_membership(),
            is_forced: settings.config.force_new_cluster(),
            restore_from: logging::redact::value("restore-from", settings.config.restore_from()),
            restored_from: crate::life_cycle::seed::recorded(&settings.dir()),
            name: settings.config.name().clone(),
            list,
            wanted: Arc::new(tokio::sync::Mutex::new(wanted)),
            standing: Arc::default(),
            callers: Callers::new(),
            trust: Trust::new(&settings.config),
        }
    }

    pub(super) fn other_listed(&self) -> Vec<Peer> {
        self.list.iter().filter(|peer| peer.name != self.name).cloned().collect()
    }

    /// Adds the recoveries to the report of a member that has not received its first snapshot.
    pub(super) fn add_origin(&self, own: &mut MemberReport) {
        if own.members.is_empty()
            && let Ok(Some(Origin(recoveries))) = self.dir.read()
            && recoveries.last().is_some_and(|last| last.to == own.cluster)
        {
            own.recoveries = recoveries;
        }
    }

    /// Returns the peer URLs of this member and those of all others, from every source that is still readable.
    pub(super) fn addresses(
        &self,
        own: &MemberReport,
        more: &[String],
    ) -> (Vec<String>, Vec<String>) {
        let known = [self.dir.roster(), own.members.clone()].concat();
        let listed = known.iter().find(|peer| peer.id == own.member);
        let urls = listed.map_or(&self.urls, |peer| &peer.urls).clone();
        let mut others: Vec<String> = known.into_iter().flat_map(|peer| peer.urls).collect();
        let initial = self.list.iter().flat_map(|peer| &peer.urls);
        others.extend(former_urls(&own.recoveries).chain(initial).chain(more).cloned());
        others.retain(|url| !urls.contains(url) && !self.urls.contains(url));
        others.sort_unstable();
        others.dedup();
        (urls, others)
    }
}
