//! The flags in which a mistake would otherwise go unnoticed: those that describe the member's
//! place in its cluster, which matter only at the first start, and those that must be the same on
//! all members.

use std::{collections::BTreeSet, path::Path};

use api::{
    etcdserverpb::Member,
    ids::MemberId,
    oxetcdpb::{MemberSetup, SharedSetting},
};
use config::Config;
use membership::Membership;

use crate::common::mounts;

/// How this process was started.
pub struct Setup {
    instance: u64,
    /// `--initial-advertise-peer-urls`, or nothing if that has its default.
    peer_urls: Vec<String>,
    /// The names and peer URLs in `--initial-cluster`.
    listed: Vec<Member>,
    data_dir: String,
    wal_dir: String,
    shared: Vec<(&'static str, String)>,
    given: Vec<(&'static str, String)>,
}

impl Setup {
    pub(crate) fn new(config: &Config) -> Setup {
        let initial = config.initial_members().unwrap_or_default();
        let listed = initial.iter().map(|(name, urls)| Member {
            name: name.to_owned(),
            peer_urls: urls.to_vec(),
            ..Member::default()
        });

        let absolute = |dir: &str| match std::path::absolute(Path::new(dir)) {
            Ok(path) => path.display().to_string(),
            Err(_) => dir.to_owned(),
        };

        let audit_log = Path::new(&config.audit().path);
        // A path such as /dev/stdout is not a file.
        let is_file = !audit_log.as_os_str().is_empty()
            && std::fs::metadata(audit_log).ok().is_none_or(|it| it.is_file());
        let audit_log_risk =
            is_file.then(|| mounts::risk(audit_log, Path::new(config.data_dir()))).flatten();
        if let Some(reason) = &audit_log_risk {
            conditions::raise!(
                WARN,
                AUDIT_LOCATION[reason],
                reason,
                "the audit log is not on durable storage"
            );
        }

        Setup {
            shared: config.shared_settings(),
            given: config.given_settings(),
            instance: rand::random(),
            peer_urls: config.given_peer_urls().unwrap_or_default(),
            listed: listed.collect(),
            data_dir: absolute(config.data_dir()),
            wal_dir: absolute(config.wal_dir()),
        }
    }

    /// Returns the flags that must be the same on all members. `backup_key` is the fingerprint of
    /// the keys that the backup uses now, or 0 if there are none. `token` describes the key of
    /// `--auth-token`.
    pub fn shared_settings(&self, backup_key: u64, token: &str) -> Vec<SharedSetting> {
        let setting = |(flag, value): &(&str, String)| {
            let value = match *flag {
                "backup-encryption-key" if backup_key != 0 => {
                    format!("keys with the fingerprint {backup_key:016x}")
                }
                "auth-token" => token.to_owned(),
                _ => value.clone(),
            };
            SharedSetting { flag: (*flag).to_owned(), value }
        };
        self.shared.iter().map(setting).collect()
    }

    /// Returns the flags that do not have their defaults, without secrets.
    pub fn given_settings(&self) -> Vec<SharedSetting> {
        let setting = |(flag, value): &(&str, String)| SharedSetting {
            flag: (*flag).to_owned(),
            value: value.clone(),
        };
        self.given.iter().map(setting).collect()
    }

    /// Returns the advertised and the stored peer URLs of member `own`, if they differ.
    pub fn peer_url_conflict(&self, members: &Membership, own: MemberId) -> Option<[String; 2]> {
        let stored = &members.member(own)?.peer_urls;
        let differ = BTreeSet::from_iter(stored) != BTreeSet::from_iter(&self.peer_urls);
        (differ && !self.peer_urls.is_empty()).then(|| [self.peer_urls.join(","), stored.join(",")])
    }

    /// Returns the members in `--initial-cluster` that have never belonged to the cluster. The
    /// names of removed members are not stored, so this finds nothing once any member has been
    /// removed.
    pub fn absent(&self, members: &Membership) -> Vec<Member> {
        // The default value lists one member, whatever the cluster looks like.
        if self.listed.len() < 2 || members.removed().next().is_some() {
            return Vec::new();
        }
        let is_absent = |listed: &&Member| {
            !members.members().any(|member| {
                member.name == listed.name
                    || member.peer_urls.iter().any(|url| listed.peer_urls.contains(url))
            })
        };
        // A member that was renamed and moved is not absent.
        let is_short = members.members().count() < self.listed.len();
        self.listed.iter().filter(|_| is_short).filter(is_absent).cloned().collect()
    }

    /// Describes the setup for `Inspect`. `members` is `None` while the member may still be
    /// catching up.
    pub fn to_proto(&self, members: Option<&Membership>, is_admin: bool) -> MemberSetup {
        let secret = |dir: &String| if is_admin { dir.clone() } else { String::new() };
        MemberSetup {
            instance: self.instance,
            peer_urls: self.peer_urls.clone(),
            absent: members.map(|members| self.absent(members)).unwrap_or_default(),
            data_dir: secret(&self.data_dir),
            wal_dir: secret(&self.wal_dir),
        }
    }
}
