//! Collects Raft states: from the data dirs that were specified, and from every member that they
//! know.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};
use api::ids::{ClusterId, MemberId};
use datadir::{DataDir, Fence};
use repair::{
    reports::{Fault, MemberReport, Peer},
    rules::fence::yields_to,
};

use super::Recover;
use crate::{
    member_dir::{Ids, MemberDir},
    peer_query::{PeerQuery, Reply},
};

/// Why a peer that listens has not reported its Raft state.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unclear {
    #[error("the peer accepts connections but does not respond")]
    Stalled,
    #[error("{0}")]
    Failed(String),
}

/// The members of one cluster that were found.
#[derive(Default)]
pub(super) struct Found {
    /// One for each member. Never empty.
    pub(super) states: Vec<MemberReport>,
    /// The data dirs by member.
    pub(super) dirs: BTreeMap<MemberId, DataDir>,
    /// Data dirs of a cluster that this one has replaced.
    pub(super) superseded: Vec<(DataDir, MemberReport)>,
    /// The markers of those of `dirs` that are superseded.
    pub(super) marks: Vec<Fence>,
    /// The members that were left out because their cluster is to be overruled.
    pub(super) overruled: Vec<MemberReport>,
    /// The corrupt rows of stopped members, with what a recovery would do about each.
    pub(super) corrupt_rows: BTreeMap<MemberId, Vec<String>>,
    /// URLs at which something listens that has not reported its Raft state, each with the reason.
    pub(super) unclear: Vec<(String, Unclear)>,
    /// Every member that was ever mentioned, for its name.
    known: Vec<Peer>,
    /// The URLs at which each member has responded. The membership lacks them if it has moved.
    reached: BTreeMap<(ClusterId, MemberId), Vec<String>>,
}

impl Found {
    pub(super) fn cluster(&self) -> ClusterId {
        self.states[0].cluster
    }

    pub(super) fn state_of(&self, id: MemberId) -> Option<&MemberReport> {
        self.states.iter().find(|one| one.member == id)
    }

    pub(super) fn label(&self, id: MemberId) -> String {
        let named = self.known.iter().find(|peer| peer.id == id && !peer.name.is_empty());
        named.map_or_else(|| id.to_string(), Peer::label)
    }

    /// Returns the member with this name or ID; none for an empty text.
    pub(super) fn named(&self, text: &str) -> Result<Option<MemberId>> {
        let mut ids = self.states.iter().map(|one| one.member);
        let id = ids.find(|id| self.label(*id) == text || id.to_string() == text);
        ensure!(id.is_some() || text.is_empty(), "--from: member {text:?} was not found");
        Ok(id)
    }

    /// Returns the peer URLs at which a member has responded, or else those in the membership.
    pub(super) fn urls_of<'f>(&'f self, member: &'f Peer) -> &'f [String] {
        self.reached.get(&(self.cluster(), member.id)).unwrap_or(&member.urls)
    }

    /// Returns the peer URLs of all members that were mentioned or have responded, except those of
    /// `own`.
    pub(super) fn urls_of_others(&self, own: &Peer) -> Vec<String> {
        let known = self.known.iter().flat_map(|peer| &peer.urls);
        let urls: BTreeSet<&String> = known.chain(self.reached.values().flatten()).collect();
        let is_own = |url| own.urls.contains(url) || self.urls_of(own).contains(url);
        urls.into_iter().filter(|url| !is_own(*url)).cloned().collect()
    }

    /// Queries these URLs and those of all known members, until no response names a new one.
    fn query_all(&mut self, peers: &PeerQuery, given: &[String]) {
        let mut queried = BTreeSet::new();
        loop {
            let urls = given.iter().chain(self.known.iter().flat_map(|peer| &peer.urls));
            let urls: Vec<String> =
                urls.filter(|url| queried.insert((*url).clone())).cloned().collect();
            if urls.is_empty() {
                return;
            }
            for (reply, url) in peers.ask(&urls).into_iter().zip(urls) {
                match reply {
                    Reply::Failed(why) => self.unclear.push((url, Unclear::Failed(why))),
                    Reply::Stalled => self.unclear.push((url, Unclear::Stalled)),
                    reply => {
                        let Some(one) = reply.into_state() else { continue };
                        self.reached.entry((one.cluster, one.member)).or_default().push(url);
                        self.add(one);
                    }
                }
            }
        }
    }

    /// Adds a report. That of a running member replaces what was read from a copy of its data dir.
    fn add(&mut self, new: MemberReport) {
        self.known.extend_from_slice(&new.members);
        let is_same = |old: &MemberReport| (old.cluster, old.member) == (new.cluster, new.member);
        // A member that is waiting for a repair reports only the state of its files, which have
        // just been verified here.
        if let Some(old) = self.states.iter_mut().find(|old| is_same(old))
            && !new.is_running()
        {
            if !old.is_running() {
                old.activity = new.activity;
            }
            old.self_heal = new.self_heal;
            return;
        }
        self.states.retain(|old| !is_same(old));
        self.states.push(new);
    }

    /// Reads a stopped member. Returns `None` if it is running.
    fn examine(&mut self, member: &MemberDir) -> Result<Option<MemberReport>> {
        let Some(mut own) = member.examine()? else { return Ok(None) };
        // An outdated member has intact files, but will never vote again.
        if member.dir.root().join(repair::rules::outdated::MARKER).exists() {
            return Ok(Some(MemberReport { fault: Some(repair::rules::outdated::fault()), ..own }));
        }
        if own.last.is_none() || !matches!(own.fault, Some(Fault::Rows(_) | Fault::Files(_))) {
            return Ok(Some(own));
        }

        match member.held.corrupt_rows() {
            Ok(rows) if !rows.is_empty() => {
                // Some rows keep the backend from opening until they are dropped.
                if own.members.is_empty() {
                    own.members = member.dir.known_members();
                    own.fault =
                        Some(Fault::Rows(format!("{} backend rows are corrupt", rows.len())));
                }
                self.corrupt_rows.insert(own.member, rows);
            }
            Err(error) if matches!(own.fault, Some(Fault::Rows(_))) => {
                own.fault = Some(Fault::Files(format!("{error:#}")));
            }
            _ => {}
        }
        Ok(Some(own))
    }
}

pub(super) fn collect(config: &Recover, peers: &PeerQuery) -> Result<Found> {
    let mut found = Found::default();
    let mut local = Vec::new();
    let mut urls = config.peers.clone();
    for dir in &config.dirs {
        let member = MemberDir::hold(dir, config.timeout)?;
        let ids = member.ids()?;
        let read = found.examine(&member)?;
        let mark = dir.read::<Fence>()?;
        ensure!(
            read.is_some() || dir.has_backend(),
            "etcd is running on {}: stop it, start oxetcd with the same flags, which does not \
             require quorum, and then run `{}`",
            dir.root().display(),
            config.command(dir, "recover")
        );
        found.known.extend(dir.known_members());
        urls.extend(mark.iter().flat_map(|mark| mark.peer_urls.clone()));
        local.push((dir, ids, read.is_none(), mark));
        read.into_iter().for_each(|own| found.add(own));
    }

    found.query_all(peers, &urls);
    let unclear: String =
        found.unclear.iter().map(|(url, why)| format!("; {url}: {why}")).collect();

    if let Some(overruled) = config.overrule {
        let is_marked =
            local.iter().any(|(.., mark)| mark.as_ref().is_some_and(|m| m.by == overruled));
        let is_seen = found.states.iter().any(|one| one.cluster == overruled);
        if let Some((dir, ..)) = local.iter().find(|(_, ids, ..)| ids.cluster == overruled) {
            bail!(
                "--overrule: the WAL in {} belongs to cluster {overruled} itself: to undo its recovery, \
                 first put back the member directory and any separate WAL directory from before it",
                dir.wal().display()
            );
        }
        if !is_marked && !is_seen {
            let successor = found.states.iter().find(|one| one.supersedes(overruled));
            match successor.map(|one| one.cluster) {
                Some(by) => bail!(
                    "--overrule: cluster {overruled} has already been replaced by cluster {by}, and \
                     nothing was changed; if it still runs, name its members with --peer-urls"
                ),
                None => bail!(
                    "--overrule: cluster {overruled} is not known to have replaced this member's cluster"
                ),
            }
        }
        (found.overruled, found.states) =
            found.states.into_iter().partition(|one| one.cluster == overruled);
    }

    let all = std::mem::take(&mut found.states);
    let report = |ids: &Ids| {
        let cluster = ids.cluster;
        let member = ids.member;
        let own = all.iter().find(|one| (one.cluster, one.member) == (cluster, member));
        own.cloned().unwrap_or(MemberReport { cluster, member, ..MemberReport::default() })
    };
    let first = local.first().map(|(_, ids, ..)| report(ids)).or(all.first().cloned());
    let first = first.with_context(|| {
        format!("no member responded, and no --data-dir was specified{unclear}")
    })?;
    let winners = all.iter().filter(|other| yields_to(&first, other));
    let cluster = winners.max_by_key(|one| one.removed.len()).unwrap_or(&first).cluster;
    found.states = all.iter().filter(|one| one.cluster == cluster).cloned().collect();

    for (dir, ids, is_in_use, mark) in local {
        let path = dir.root().display();
        let id = ids.member;
        let own = report(&ids);
        if found.states.iter().any(|other| yields_to(&own, other)) {
            found.superseded.push((dir.clone(), own));
            continue;
        }

        let actual = ids.cluster;
        ensure!(actual == cluster, "{path} belongs to cluster {actual}, not to {cluster}");
        if let Some(mark @ Fence { by, .. }) = mark {
            ensure!(
                config.force || config.overrule.is_some(),
                "the cluster of {path} has already been recovered as cluster {0}, which did not \
                 respond: once it is running, join it with `{1}`; or, to continue from this \
                 member's data and stop that cluster for good, run `{2}`",
                by,
                dir.command("rebuild --replace"),
                config.command(dir, &format!("recover --overrule {by}"))
            );
            found.marks.push(mark);
        }

        let Some(reported) = found.state_of(id) else {
            bail!(
                "a member is running on {path} but did not report its Raft state: specify the \
                 peer certificates (--cacert, --cert, --key) or its peer URL (--peer-urls), or \
                 stop it{unclear}"
            );
        };
        let is_copy = !is_in_use && reported.is_running();
        ensure!(!is_copy, "member {id} is running with a data directory other than {path}");
        ensure!(
            found.dirs.insert(id, dir.clone()).is_none(),
            "two of the data directories belong to member {id}; specify only one"
        );
    }
    Ok(found)
}
