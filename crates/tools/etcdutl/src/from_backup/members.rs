//! The members of a restored cluster, and the commands that restore the others.

use std::collections::{BTreeMap, BTreeSet};

use backup::info;
use datadir::shell_word;

use super::FromBackup;
use crate::snapshot;

/// Takes the membership of the backed-up cluster for a restore that was given none, if it is clear which
/// member is meant.
pub(super) fn adopt(member: &mut snapshot::Restore, is_named: bool, backed_up: &[info::Member]) {
    let voters: Vec<_> =
        backed_up.iter().filter(|of| !of.is_learner && !of.name.is_empty()).collect();
    let own = match voters[..] {
        [only] if !is_named => Some(only),
        _ => voters.iter().copied().find(|voter| is_named && voter.name == member.name),
    };
    let Some(own) = own else {
        if !is_named && voters.len() > 1 {
            eprintln!(
                "Warning: the backed-up cluster had {} members, but this restores a single member \
                 named {} at {}. To restore one of the original members, pass its --name.",
                voters.len(),
                member.name,
                member.peer_urls,
            );
        }
        return;
    };
    let entries = voters
        .iter()
        .flat_map(|voter| voter.peer_urls.iter().map(|url| format!("{}={url}", voter.name)));
    member.initial_cluster = entries.collect::<Vec<_>>().join(",");
    (member.name, member.peer_urls) = (own.name.clone(), own.peer_urls.join(","));
}

/// Returns the peer URLs of each member of an initial cluster.
fn peer_urls(initial_cluster: &str) -> BTreeMap<&str, BTreeSet<&str>> {
    let mut members: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for (name, url) in initial_cluster.split(',').filter_map(|entry| entry.split_once('=')) {
        members.entry(name).or_default().insert(url);
    }
    members
}

/// Returns the command for each of the other members. It fixes everything that the members
/// must agree on: the state, the start revision, the membership and the token.
pub(super) fn commands(config: &FromBackup, point: &str, revision: i64) -> Vec<String> {
    let own = &config.member;
    // A path that contains the member's name is probably different for each member.
    let path = |path: &std::path::Path, name: &str| {
        let file = path.file_name().unwrap_or_default().to_string_lossy();
        let renamed = file.strip_prefix(&own.name).filter(|rest| matches!(*rest, "" | ".etcd"));
        let renamed = renamed.filter(|_| own.name != "etcd");
        let path = renamed.map_or(path.into(), |rest| path.with_file_name(format!("{name}{rest}")));
        path.display().to_string()
    };
    let command = |(name, urls): (&str, BTreeSet<&str>)| {
        let flags = [
            ("from", Some(config.url.clone())),
            ("encryption-key", config.key_file.clone()),
            ("start-revision", Some(revision.to_string())),
            ("initial-cluster", Some(own.initial_cluster.clone())),
            ("initial-cluster-token", Some(own.token.clone())),
            ("name", Some(name.to_owned())),
            ("initial-advertise-peer-urls", Some(Vec::from_iter(urls).join(","))),
            ("data-dir", Some(path(&own.data_dir, name))),
            ("wal-dir", own.wal_dir.as_deref().map(|dir| path(dir, name))),
        ];
        let flags = flags
            .iter()
            .filter_map(|(flag, value)| Some(format!(" --{flag} {}", shell_word(value.as_ref()?))));
        format!("etcdutl restore {point}{}", flags.collect::<String>())
    };
    let members = peer_urls(&own.initial_cluster).into_iter();
    members.filter(|(name, _)| *name != own.name).map(command).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn adopted(name: Option<&str>, backed_up: &[&str]) -> (String, String) {
        let member = |name: &&str| info::Member {
            name: (*name).to_owned(),
            peer_urls: vec![format!("https://{name}:2380")],
            is_learner: *name == "learner",
            ..info::Member::default()
        };
        let backed_up: Vec<_> = backed_up.iter().map(member).collect();
        let own = name.unwrap_or("default").to_owned();
        let mut restore = snapshot::Restore { name: own, ..snapshot::Restore::default() };
        adopt(&mut restore, name.is_some(), &backed_up);
        (restore.name, restore.initial_cluster)
    }

    #[test]
    fn the_membership_defaults_to_that_of_the_backup() {
        let of = |name: &str, cluster: &str| (name.to_owned(), cluster.to_owned());
        assert_eq!(adopted(None, &["a", "learner"]), of("a", "a=https://a:2380"));
        assert_eq!(adopted(Some("b"), &["a", "b"]), of("b", "a=https://a:2380,b=https://b:2380"));
        assert_eq!(adopted(None, &["a", "b"]), of("default", ""));
        assert_eq!(adopted(Some("c"), &["a"]), of("c", ""));
    }
}
