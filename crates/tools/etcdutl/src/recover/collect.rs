//! Collects standings: from the data dirs that were named, and from every member that any of them knows.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};
use api::{
    ids::{ClusterId, MemberId},
    walpb::Metadata,
};
use datadir::{DataDir, Superseded};
use repair::standing::{Peer, Standing};
use vfs::os::OsFs;
use wal::Wal;

use super::{
    Recover,
    ask::{Asker, Reply},
};

/// The members of one cluster that were found.
#[derive(Default)]
pub(super) struct Found {
    /// One for each member, those of this machine first. Never empty.
    pub(super) standings: Vec<Standing>,
    /// The data dirs by member.
    pub(super) dirs: BTreeMap<u64, DataDir>,
    /// Data dirs of a cluster that this one was recovered from.
    pub(super) superseded: Vec<DataDir>,
    /// URLs at which something listens that has not told its standing, each with the reason.
    pub(super) unclear: Vec<(String, String)>,
    /// Every member that was ever mentioned, for its name.
    known: Vec<Peer>,
}

impl Found {
    pub(super) fn cluster(&self) -> u64 {
        self.standings[0].cluster
    }

    pub(super) fn label(&self, id: u64) -> String {
        let named = self.known.iter().find(|peer| peer.id == id && !peer.name.is_empty());
        named.map_or_else(|| MemberId(id).to_string(), Peer::label)
    }

    /// Returns the member of this name or id; none for an empty text.
    pub(super) fn named(&self, text: &str) -> Result<Option<u64>> {
        let mut ids = self.standings.iter().map(|one| one.member);
        let id = ids.find(|id| self.label(*id) == text || MemberId(*id).to_string() == text);
        ensure!(id.is_some() || text.is_empty(), "--from: member {text:?} was not found");
        Ok(id)
    }

    /// Asks these URLs and those of all known members, until no answer names a new one.
    fn ask_around(&mut self, asker: &Asker, given: &[String]) {
        let mut asked = BTreeSet::new();
        loop {
            let urls = given.iter().chain(self.known.iter().flat_map(|peer| &peer.urls));
            let urls: Vec<String> =
                urls.filter(|url| asked.insert((*url).clone())).cloned().collect();
            if urls.is_empty() {
                return;
            }
            for (reply, url) in asker.ask(&urls).into_iter().zip(urls) {
                match reply {
                    Reply::Told(standing) => self.add(standing),
                    Reply::Unclear(why) => self.unclear.push((url, why)),
                    Reply::Silent => {}
                }
            }
        }
    }

    /// Adds a standing. The word of a running member replaces that of a copy of its data dir.
    fn add(&mut self, new: Standing) {
        self.known.extend_from_slice(&new.members);
        self.standings.retain(|old| (old.cluster, old.member) != (new.cluster, new.member));
        self.standings.push(new);
    }
}

pub(super) fn owner(dir: &DataDir) -> Result<Metadata> {
    Wal::owner(&OsFs, dir.wal()).with_context(|| {
        format!(
            "{} does not contain a valid WAL: specify --wal-dir, or omit this data directory",
            dir.wal().display()
        )
    })
}

pub(super) fn collect(config: &Recover, asker: &Asker) -> Result<Found> {
    let (mut found, mut local) = (Found::default(), Vec::new());
    for dir in &config.dirs {
        let standing = dir.hold()?.examine()?;
        local.push((owner(dir)?, dir, standing.is_none()));
        found.known.extend(dir.roster());
        standing.into_iter().for_each(|standing| found.add(standing));
    }
    found.ask_around(asker, &config.peers);
    let unclear: String =
        found.unclear.iter().map(|(url, why)| format!("; {url}: {why}")).collect();

    let first = local.first().map(|(owner, ..)| owner.cluster_id);
    let first = first.or(found.standings.first().map(|one| one.cluster));
    let first = first.with_context(|| {
        format!("no member responded, and no --data-dir was specified{unclear}")
    })?;
    let heirs = found.standings.iter().filter(|one| one.supersedes(first));
    let cluster = heirs.max_by_key(|one| one.removed.len()).map_or(first, |one| one.cluster);
    found.standings.retain(|one| one.cluster == cluster);

    for (owner, dir, is_in_use) in local {
        let (path, id) = (dir.root().display(), MemberId(owner.node_id));
        if found.standings.iter().any(|one| one.supersedes(owner.cluster_id)) {
            found.superseded.push(dir.clone());
            continue;
        }
        let (own, wanted) = (ClusterId(owner.cluster_id), ClusterId(cluster));
        ensure!(own == wanted, "{path} belongs to cluster {own}, not to {wanted}");
        if let Some(Superseded { by, .. }) = dir.read()?.filter(|_| !config.wishes.force) {
            bail!(
                "the cluster of {path} has already been recovered as cluster {}; use --force \
                 to recover it again",
                ClusterId(by)
            );
        }
        let Some(standing) = found.standings.iter().find(|one| one.member == id.0) else {
            bail!(
                "a member is running on {path} but did not report its Raft state: specify the \
                 peer certificates (--cacert, --cert, --key) or its peer URL (--peer-urls), or \
                 stop it{unclear}"
            );
        };
        let is_copy = !is_in_use && standing.state != repair::standing::State::Stopped;
        ensure!(!is_copy, "member {id} is running with a data directory other than {path}");
        ensure!(
            found.dirs.insert(id.0, dir.clone()).is_none(),
            "two of the data directories belong to member {id}; specify only one"
        );
    }
    found.standings.sort_by_key(|one| !found.dirs.contains_key(&one.member));
    Ok(found)
}
