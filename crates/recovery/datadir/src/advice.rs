//! The remedies for a member whose backend or WAL is corrupt or lost.
//!
//! Messages take their remedies from here, so that all of them consider every copy of the data: the
//! peers, the member's own files, and the backup. Remedies that lose nothing come first, and the
//! others say what they lose.

use std::{fmt, path::Path};

use api::ids::MemberId;
use backend::engine::{DB_NAME, LostMeta, can_salvage};
use go_text::quote::shell_word;
use object_storage::envelope::Keys;
use repair::reports::Peer;
use vfs::os::OsFs;
use wal::Wal;

use crate::place::{DEFAULT_WAL, DataDir, quoted, with_suffix};

impl DataDir {
    /// Returns the first step for a corrupt backend. It reads no file, so it stays true while the
    /// member runs.
    pub fn rebuild_advice(&self) -> String {
        format!(
            "to repair the backend, run `{}` while the member is stopped, which uses a peer or the \
             member's own files, or else changes nothing and prints the other remedies",
            self.command("rebuild")
        )
    }

    /// Adds all remedies to a refusal that a corrupt backend has caused. `salvage` is the command
    /// that drops the corrupt rows, if that is possible.
    pub fn without_backend(&self, refusal: impl fmt::Display, salvage: Option<&str>) -> String {
        let refusal = match LostMeta::exists(&self.store()) {
            true => format!(
                "{refusal}. Start the member, which repairs a corrupt meta page if that loses \
                 nothing. The following applies if it refuses"
            ),
            false => refusal.to_string(),
        };
        match self.lossless_advice() {
            Some(rebuild) => {
                format!("{refusal}. {rebuild}. Only if that fails: {}", self.last_resorts(salvage))
            }
            None => format!(
                "{refusal}. This member has no peer, and its own files have no second copy of its \
                 data, so {}",
                self.last_resorts(salvage)
            ),
        }
    }

    /// Returns a sentence with the repair that loses nothing, if there may be a copy for it.
    pub fn lossless_advice(&self) -> Option<String> {
        // Without a roster, the member may have peers.
        let peer = (self.roster().len() != 1).then(|| "a running peer".to_owned());
        let own = self.own_copy().map(|copy| copy.to_string());
        let sources = Vec::from_iter(peer.into_iter().chain(own)).join(" or from ");
        (!sources.is_empty()).then(|| {
            format!(
                "To rebuild the backend without loss from {sources}, run `{}` while the member is \
                 stopped",
                self.command("rebuild")
            )
        })
    }

    /// Returns the remedies for a corrupt backend that may lose data.
    pub fn last_resorts(&self, salvage: Option<&str>) -> String {
        let restore = match self.backup_advice(None, "") {
            Some(restore) => format!(
                "stop all members and restore the backup, which loses any writes that it had not \
                 received, with {restore}"
            ),
            None => "restore a snapshot if you have one, which loses all later writes".to_owned(),
        };
        let is_salvageable = can_salvage(&self.backend_file());
        let restore = match self.restore_advice().filter(|_| is_salvageable) {
            Some(from_backend) => format!(
                "restore from the backend, which can do without its corrupt meta page or list of \
                 free pages, with {from_backend}. If that fails too, {restore}"
            ),
            None => restore,
        };
        match salvage {
            Some(salvage) => format!(
                "{restore}; or give up the corrupt rows, which deletes each key whose current \
                 value is corrupt, with `{salvage}`"
            ),
            None => restore,
        }
    }

    /// Adds the remedies to a refusal that a missing or corrupt WAL has caused.
    pub fn without_wal(&self, refusal: impl fmt::Display) -> String {
        let mut refusal = refusal.to_string();
        let default = self.root().join(DEFAULT_WAL);
        let has_wal = |dir: &Path| Wal::exists(&OsFs, dir).ok();
        if has_wal(self.wal()) == Some(false) && has_wal(&default) == Some(true) {
            refusal += &format!(
                ". If the data was restored without --wal-dir, move the files of {} to {}",
                default.display(),
                self.wal().display()
            );
        }
        let Some(sources) = self.sources_without_wal() else { return refusal };

        // Among several members, only a readable WAL header identifies this one.
        let replace = match self.roster().len() > 1 && self.own_peer().is_some() {
            true => format!("replace this member with `{}`", self.command("rebuild --replace")),
            false => {
                "remove this member with `etcdctl member remove`, and add it again with empty \
                      directories"
                    .to_owned()
            }
        };
        format!(
            "{refusal}. If the WAL is lost or corrupt and the other members have a quorum, \
             {replace}. Only if no other member has the data, create a new cluster {sources}"
        )
    }

    /// Returns the restores that need no WAL, and how to choose between them.
    fn sources_without_wal(&self) -> Option<String> {
        let backend = self.lossy_restore_advice().map(|it| format!("from the backend with {it}"));
        let backup = self.backup_advice(None, "").map(|it| format!("from the backup with {it}"));
        let (Some(backend), Some(backup)) = (&backend, &backup) else {
            return Some(format!("{}, which may lack the latest writes", backend.or(backup)?));
        };

        let url = shell_word(&self.record()?.backup?.url);
        // A restore also prints the start revision, which says nothing about the data.
        let label = if self.has_current_backend() {
            "all writes up to revision"
        } else {
            "latest-revision"
        };
        Some(format!(
            "{backend}, or {backup}. Either may lack the latest writes, so compare them before \
             you start the member. If the last range in `etcdctl backup ls --from {url}` ends at \
             a later revision than the first restore reports after \"{label}\", delete the \
             directories that this restore has created, and restore the backup"
        ))
    }

    /// Returns the restore from this member's backend, or `None` if there is no backend.
    pub fn restore_advice(&self) -> Option<String> {
        self.restore_from_backend("")
    }

    /// Like [`Self::restore_advice`], if the backend may lack revisions that clients have seen.
    pub fn lossy_restore_advice(&self) -> Option<String> {
        self.restore_from_backend(" --start-revision now")
    }

    fn restore_from_backend(&self, flags: &str) -> Option<String> {
        let backend = self.has_current_backend().then(|| self.backend_file());
        let database = self.has_database().then(|| self.snap().join(DB_NAME));
        let file = quoted(&backend.into_iter().chain(database).find(|file| file.is_file())?);
        let words = format!("snapshot restore {file} --skip-hash-check{flags}");
        Some(self.restore_alone(&words, None, ""))
    }

    /// Returns the restore from the backup, or `None` if the member has recorded none. `own` is
    /// this member, if the caller knows it, and `flags` are added to the command.
    pub fn backup_advice(&self, own: Option<&Peer>, flags: &str) -> Option<String> {
        let backup = self.record()?.backup?;
        let decrypts = |file: &Path| {
            self.act_strictly_as_owner()
                .is_ok_and(|_owner| Keys::read(file).is_ok_and(|it| it.decrypt()))
        };
        let (key, missing) = match backup.key_file.as_deref() {
            Some(file) if decrypts(file) => (format!(" --encryption-key {}", quoted(file)), ""),
            Some(_) => {
                (String::new(), "add --encryption-key with the file of the secret key, and ")
            }
            None => (String::new(), ""),
        };
        let words = format!("restore --from {}{flags}{key}", shell_word(&backup.url));
        Some(self.restore_alone(&words, own, missing))
    }

    /// Returns the command that restores this member alongside its data dir, in backticks and
    /// followed by what remains to be done. It creates a cluster of one, which needs no other
    /// machine for a quorum.
    fn restore_alone(&self, words: &str, own: Option<&Peer>, missing: &str) -> String {
        let root = with_suffix(self.root(), "restored");
        let mut dirs = format!("--data-dir {}", quoted(&root));
        let recorded = self.record().map(|record| self.root().join(record.wal_dir));
        let mut wals = std::iter::once(self.wal().to_owned()).chain(recorded);
        if let Some(wal) = wals.find(|wal| *wal != self.root().join(DEFAULT_WAL)) {
            let inside = wal.strip_prefix(self.root()).ok().map(|inside| root.join(inside));
            let new = inside.unwrap_or_else(|| with_suffix(&wal, "restored"));
            dirs += &format!(" --wal-dir {}", quoted(&new));
        }

        let own = own.cloned().or_else(|| self.own_peer()).filter(|own| !own.name.is_empty());
        let (flags, unknown) = match own {
            Some(own) => (member_flags(&own), ""),
            None => (
                String::new(),
                "add the member's --name and --initial-advertise-peer-urls, and an \
                 --initial-cluster with only this member, and ",
            ),
        };
        let others =
            if self.roster().len() > 1 { ", and add the others as new members" } else { "" };

        format!(
            "`etcdutl {words} {dirs}{flags}` ({missing}{unknown}then start the member with \
             {dirs}{others})"
        )
    }

    /// Returns this member, if the roster shows which it is.
    fn own_peer(&self) -> Option<Peer> {
        let roster = self.roster();
        let owner = wal::Wal::owner(&vfs::os::OsFs, self.wal()).ok();
        let is_own =
            |id| roster.len() == 1 || owner.is_some_and(|owner| MemberId(owner.node_id) == id);
        roster.iter().find(|peer| is_own(peer.id)).cloned()
    }
}

fn member_flags(own: &Peer) -> String {
    let cluster: Vec<_> = own.urls.iter().map(|url| format!("{}={url}", own.name)).collect();
    let [name, cluster, urls] =
        [own.name.clone(), cluster.join(","), own.urls.join(",")].map(|it| shell_word(&it));
    format!(" --name {name} --initial-cluster {cluster} --initial-advertise-peer-urls {urls}")
}
