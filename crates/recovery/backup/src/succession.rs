//! Decides which timeline a restored cluster may continue, when several installations have written
//! under one prefix.
//!
//! An *installation* is a set of machines that run one cluster after another. A total loss leaves
//! nothing of it but flags, so its peer URLs identify it. The metadata of each full backup has
//! them. The peer markers of a timeline have their fingerprints, and only raise a conflict.
//!
//! **Invariants**
//! - A restore names its cluster the successor only of a timeline of its own installation.
//! - Addresses never select a timeline, because they cannot tell a move from a copy.
//! - Only an installation's own restores spend a value of `--restore-from`.
//! - A refusal advises only values that are accepted.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use api::ids::{ClusterId, MemberId};
use membership::Membership;
use mutants::{Mutant, is_on};

use crate::{
    catalog::Catalog,
    lineage::{Fact, Kind, Marker},
    names::{FullBackup, Timeline},
    plan::{Moment, Plan, PlanError, Selection, Target},
    revisions::Earlier,
};

/// How every [`request`] begins.
pub const REQUEST: &str = "--restore-from=";

/// The addresses in the peer URLs of a cluster's members. It is empty if they are unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Installation(pub BTreeSet<String>);

impl Installation {
    /// Ignores the schemes, so that an installation stays the same when it adopts TLS.
    pub fn at(peer_urls: impl IntoIterator<Item = impl AsRef<str>>) -> Installation {
        let address = |url: &str| url.split_once("://").map_or(url, |(_, rest)| rest).to_owned();
        Installation(peer_urls.into_iter().map(|url| address(url.as_ref())).collect())
    }

    /// Returns the markers which record that this installation writes a timeline.
    pub(crate) fn markers(&self, timeline: Timeline) -> impl Iterator<Item = Marker> {
        self.0.iter().map(move |address| peer_marker(timeline, address))
    }

    /// Returns the peer markers of addresses that this installation has left, and at which a copy
    /// may start one day. They stay until the timeline has markers for all current addresses.
    pub(crate) fn former_markers(&self, timeline: Timeline, catalog: &Catalog) -> Vec<Marker> {
        let current: BTreeSet<Marker> = self.markers(timeline).collect();
        if current.is_empty() || !current.is_subset(&catalog.markers) {
            return Vec::new();
        }
        catalog.peer_markers(timeline).filter(|marker| !current.contains(marker)).collect()
    }

    /// Returns whether a timeline has a peer marker for one of these addresses, or `None` if the
    /// addresses of either are unknown.
    pub fn has_marked(&self, timeline: Timeline, catalog: &Catalog) -> Option<bool> {
        let is_known = !self.0.is_empty() && catalog.peer_markers(timeline).next().is_some();
        is_known.then(|| self.markers(timeline).any(|marker| catalog.markers.contains(&marker)))
    }

    fn overlaps(&self, other: &Installation) -> bool {
        !self.0.is_disjoint(&other.0)
    }

    /// Returns whether both are known, and share no address.
    pub fn is_apart_from(&self, other: &Installation) -> bool {
        !self.0.is_empty() && !other.0.is_empty() && !self.overlaps(other)
    }
}

/// The peer addresses that a member knows of its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Addresses {
    advertised: Installation,
    /// Those by which it recognizes its cluster's timelines: the advertised ones, and those of the
    /// other voters, without which it cannot lead. Its own stored address counts only if it
    /// advertises none, because a copy of its volume has that too.
    pub voters: Installation,
    /// Those by which a later leader will recognize them, apart from the advertised ones.
    stored: Installation,
    /// It is the only member and advertises nothing, so nothing suggests that it has moved.
    pub(crate) is_unknown: bool,
}

impl Addresses {
    /// `advertised` is empty if `--initial-advertise-peer-urls` is not set.
    pub fn of_member(id: MemberId, advertised: &[String], members: &Membership) -> Addresses {
        let trusts_stored = advertised.is_empty() || is_on(Mutant::CloneContinuesBackup);
        let others = members.voters().filter(|voter| voter.id != id || trusts_stored);
        let has_peers = members.members().any(|member| member.id != id);
        let stored = members.members().filter(|_| has_peers || advertised.is_empty());
        Addresses {
            advertised: Installation::at(advertised),
            voters: Installation::at(others.flat_map(|voter| &voter.peer_urls).chain(advertised)),
            stored: Installation::at(stored.flat_map(|member| &member.peer_urls)),
            is_unknown: advertised.is_empty() && !has_peers,
        }
    }

    /// Returns the addresses for a leader's peer markers. A copy has inherited stored addresses
    /// from its original, so it leaves out those that the timelines of `others` have marked.
    pub(crate) fn to_mark(&self, others: &BTreeSet<Timeline>, catalog: &Catalog) -> Installation {
        let is_free = |address: &&String| {
            others.iter().all(|other| !catalog.markers.contains(&peer_marker(*other, address)))
        };
        Installation::at(self.stored.0.iter().filter(is_free).chain(&self.advertised.0))
    }
}

/// A sole member that advertises all addresses of an installation.
impl From<Installation> for Addresses {
    fn from(advertised: Installation) -> Addresses {
        Addresses { voters: advertised.clone(), advertised, ..Addresses::default() }
    }
}

fn peer_marker(timeline: Timeline, address: &str) -> Marker {
    Marker { timeline, fact: Fact::Peer(crc32c::crc32c(address.as_bytes())) }
}

/// An earlier restore of which the backup has a record.
#[derive(Clone, Debug)]
pub struct Recorded {
    /// Its [`request`], if a founder made it.
    pub request: String,
    pub installation: Installation,
    pub start: Earlier,
}

/// Returns the text that identifies a founder's selection in the records. It must never change.
pub fn request(selection: &Selection) -> String {
    let target = match selection.target {
        Target::Latest => "latest".to_owned(),
        Target::Time(time_ms) => format!("time:{time_ms}"),
        Target::Revision(revision) => format!("revision:{revision}"),
        Target::Index(index) => format!("index:{index}"),
    };
    let timeline = selection.timeline.map_or(String::new(), |timeline| format!("@{timeline}"));
    format!("{REQUEST}{target}{timeline}")
}

/// A value of `--restore-from` that the installation has restored before. It may have been left
/// set, and would discard the writes since.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spent {
    pub time_ms: u64,
    /// Selections of latest states that would be accepted instead. None of them is by time.
    pub alternatives: Vec<Selection>,
}

impl fmt::Display for Spent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "this value of --restore-from was already restored at {}, and the backup has continued \
             since: ",
            Moment(self.time_ms)
        )?;
        for alternative in &self.alternatives {
            write!(f, "set {}, or ", request(alternative))?;
        }
        f.write_str("name another time or revision")
    }
}

/// A backup as one installation sees it.
#[derive(Clone, Debug)]
pub struct Survey {
    pub catalog: Catalog,
    /// The installation that restores.
    pub own: Installation,
    writers: BTreeMap<Timeline, Installation>,
}

impl Survey {
    /// Finds out who wrote each timeline. `members_of` returns the installation in the metadata of
    /// a full backup, or an empty one if that is missing or corrupt.
    pub fn read<E>(
        catalog: Catalog,
        own: Installation,
        mut members_of: impl FnMut(Timeline, FullBackup) -> Result<Installation, E>,
    ) -> Result<Survey, E> {
        let mut writers = BTreeMap::new();
        for (timeline, contents) in &catalog.timelines {
            for full_backup in contents.full_backups.keys().rev() {
                let writer = members_of(*timeline, *full_backup)?;
                if !writer.0.is_empty() {
                    writers.insert(*timeline, writer);
                    break;
                }
            }
        }
        Ok(Survey { catalog, own, writers })
    }

    /// Adds the members that a replay has found. They may have moved since the last full backup.
    pub fn learn(&mut self, timeline: Timeline, members: Installation) {
        self.writers.entry(timeline).or_default().0.extend(members.0);
    }

    /// A timeline without a readable full backup belongs to the writer of the one that it
    /// continues.
    fn writer(&self, timeline: Timeline) -> Option<&Installation> {
        self.catalog.ancestry(timeline).iter().rev().find_map(|it| self.writers.get(it))
    }

    /// Returns whether the own installation wrote a timeline, if that is known.
    fn has_written(&self, timeline: Timeline) -> Option<bool> {
        let writer =
            self.writer(timeline).filter(|it| !it.0.is_empty() && !self.own.0.is_empty())?;
        Some(writer.overlaps(&self.own))
    }

    fn is_own(&self, timeline: Timeline) -> bool {
        self.has_written(timeline) == Some(true)
    }

    fn is_foreign(&self, timeline: Timeline) -> bool {
        self.has_written(timeline) == Some(false)
    }

    /// Works like [`Catalog::select`], but also asks for a timeline if another installation has
    /// displaced the own one.
    pub fn select(&self, selection: &Selection) -> Result<Plan, PlanError> {
        let catalog = &self.catalog;
        let plan = catalog.select(selection)?;
        match self.displaced_by(plan.timeline).filter(|_| selection.timeline.is_none()) {
            None => Ok(plan),
            Some(own) => {
                let why = "a cluster with other peer URLs was restored from this one, and has \
                           continued its backup";
                Err(catalog.ambiguous(selection.target, why, BTreeSet::from([own, plan.timeline])))
            }
        }
    }

    /// Returns the own timeline that another installation's restore has superseded on the way to
    /// `timeline`. A stored marker does not say whether that restore was a rehearsal or a move.
    fn displaced_by(&self, timeline: Timeline) -> Option<Timeline> {
        let foreign = self.catalog.lineage(timeline).into_iter().filter(|it| self.is_foreign(*it));
        let restores = foreign.flat_map(|it| self.catalog.origins(it));
        let replaced =
            restores.filter(|it| it.kind == Kind::Restored).filter_map(|it| it.predecessor);
        replaced.filter(|it| self.is_own(*it) && self.is_foreign(timeline)).max()
    }

    /// Fails if a founder must not restore a selection again. Settings outlive their occasion, so
    /// only the latest state can be restored any number of times.
    pub fn check_unspent(&self, selection: &Selection, earlier: &[Recorded]) -> Result<(), Spent> {
        let Some(time_ms) = self.spent_at(selection, earlier) else { return Ok(()) };
        let is_accepted =
            |it: &Selection| self.select(it).is_ok() && self.spent_at(it, earlier).is_none();
        let latest = Selection::new(Target::Latest, selection.now_ms);
        if is_accepted(&latest) {
            return Err(Spent { time_ms, alternatives: vec![latest] });
        }
        let end_of = |head: Timeline| {
            let end = self.catalog.plan(Target::Latest, Some(head)).ok()?.end();
            let named = |target| Selection { target, timeline: Some(head), ..latest };
            [Target::Latest, Target::Index(end)].map(named).into_iter().find(is_accepted)
        };
        let mut heads = self.catalog.heads();
        heads.sort_by_key(|head| (self.is_foreign(*head), Reverse(*head)));
        Err(Spent { time_ms, alternatives: heads.into_iter().filter_map(end_of).collect() })
    }

    fn spent_at(&self, selection: &Selection, earlier: &[Recorded]) -> Option<u64> {
        if selection.target == Target::Latest && selection.timeline.is_none() {
            return None;
        }
        let request = request(selection);
        let own = self.catalog.timelines.keys().filter(|it| !self.is_foreign(**it));
        let reached = own.map(|it| self.catalog.last_revision(*it)).max()?;
        // A restore whose cluster has not reached the backup may be repeated, as after a crash.
        let spends = |record: &&Recorded| {
            record.request == request
                && !record.installation.is_apart_from(&self.own)
                && record.start.revision <= reached
        };
        earlier.iter().rfind(spends).map(|record| record.start.time_ms)
    }

    /// Returns the marker that lets a cluster continue the backup after it was restored from
    /// `source`. There is none unless exactly one timeline of the own installation continues
    /// `source`.
    pub fn name_successor(&self, source: Timeline, cluster: ClusterId) -> Option<Marker> {
        let mut tips = self.catalog.tips();
        tips.retain(|tip| self.is_own(*tip) || is_on(Mutant::ForeignFounderSucceeds));
        tips.retain(|tip| self.catalog.lineage(*tip).contains(&source));
        let [timeline] = tips[..] else { return None };
        let start_ms = self.catalog.timelines.get(&timeline)?.last_ms() + 1;
        Some(Marker { timeline, fact: Fact::Successor(Timeline { start_ms, cluster }) })
    }
}

#[cfg(test)]
mod tests;
