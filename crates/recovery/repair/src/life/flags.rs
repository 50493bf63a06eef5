//! A member's flags, as far as its life cycle depends on them.

use api::ids::ClusterId;

use crate::{
    reports::{MemberReport, Peer},
    rules::fence::former_urls,
};

/// What a process knows without asking its disk or its peers.
#[derive(Clone, Debug, Default)]
pub struct Flags {
    pub name: String,
    /// `--initial-advertise-peer-urls`.
    pub urls: Vec<String>,
    /// `--advertise-client-urls`.
    pub client_urls: Vec<String>,
    /// The members in `--initial-cluster`, ordered by name.
    pub list: Vec<Peer>,
    /// The cluster that the flags would create on an empty data dir, without `--auto-membership`.
    pub founds: Option<ClusterId>,
    /// `--self-heal`, which `--auto-membership` implies.
    pub heals: bool,
    /// `--auto-membership`.
    pub auto: bool,
    /// `--force-new-cluster`.
    pub is_forced: bool,
    /// `--restore-from`, redacted.
    pub restore_from: String,
    /// Whether the process follows a [`super::Stop`], as opposed to having been started by an
    /// operator.
    pub has_restarted: bool,
}

impl Flags {
    pub(super) fn other_listed(&self) -> Vec<Peer> {
        self.list.iter().filter(|peer| peer.name != self.name).cloned().collect()
    }

    /// Returns the peer URLs of this member and those of all others, from every source that is
    /// still readable.
    pub fn addresses(
        &self,
        roster: &[Peer],
        own: &MemberReport,
        more: &[String],
    ) -> (Vec<String>, Vec<String>) {
        let known = || roster.iter().chain(&own.members);
        let listed = known().find(|peer| peer.id == own.member);
        let urls = listed.map_or(&self.urls, |peer| &peer.urls).clone();
        let others = known().chain(&self.list).flat_map(|peer| &peer.urls);
        let mut others: Vec<String> =
            others.chain(former_urls(&own.recoveries)).chain(more).cloned().collect();
        others.retain(|url| !urls.contains(url) && !self.urls.contains(url));
        others.sort_unstable();
        others.dedup();
        (urls, others)
    }
}
