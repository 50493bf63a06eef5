//! The information about a member and its peers that is available locally.

use datadir::{DataDir, Note};
use membership::InitialCluster;
use repair::{fence::former_urls, member_report::MemberReport, record::Recovery};
use serde::{Deserialize, Serialize};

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
    /// The peer URLs in `--initial-cluster`.
    initial: Vec<String>,
    /// How members are recognized on the peer port.
    pub(crate) trust: Trust,
}

impl Local {
    pub(crate) fn new(settings: &Settings) -> Local {
        let initial = InitialCluster::parse(settings.config.initial_cluster()).ok();
        let initial = initial.and_then(|initial| initial.members("").ok()).unwrap_or_default();
        Local {
            dir: settings.dir(),
            heals: settings.config.self_heal(),
            urls: settings.peer_urls.clone(),
            initial: initial.into_iter().flat_map(|member| member.peer_urls).collect(),
            trust: Trust::new(&settings.config),
        }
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
        others.extend(former_urls(&own.recoveries).chain(&self.initial).chain(more).cloned());
        others.retain(|url| !urls.contains(url) && !self.urls.contains(url));
        others.sort_unstable();
        others.dedup();
        (urls, others)
    }
}
