//! Lets root work on a data dir as the user that owns it.
//!
//! Linux gives each thread a file system identity, which decides who owns a new file and which
//! files the thread may open. Threads inherit it from the thread that starts them. Changing that
//! identity, instead of calling `chown` afterwards, leaves no moment at which a crash could lock
//! the member out of its files.
//!
//! The owner is always taken from the file system, never from the contents of a file.

use std::{
    fs, io,
    marker::PhantomData,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use rustix::{
    fs::Access,
    process::{self, Gid},
    thread::{self, CapabilitySet, CapabilitySets},
};
use vfs::os::OptionalCall;

use crate::place::{DataDir, files_below, is_accessible, quoted, staged};

/// The capabilities that bypass file permissions.
const FILE_CAPABILITIES: CapabilitySet = CapabilitySet::CHOWN
    .union(CapabilitySet::DAC_OVERRIDE)
    .union(CapabilitySet::DAC_READ_SEARCH)
    .union(CapabilitySet::FOWNER)
    .union(CapabilitySet::FSETID);
const GROUPS_MAX: usize = 65_536;
/// An invalid ID, with which [`set_fs_ids`] only reads the current one.
const NO_ID: u32 = u32::MAX;

#[derive(Clone)]
struct Identity {
    uid: u32,
    gid: u32,
    groups: Vec<Gid>,
    capabilities: CapabilitySets,
}

/// Sets this thread's file system user and group, and returns the previous ones. Linux reports no
/// errors.
fn set_fs_ids(uid: u32, gid: u32) -> (u32, u32) {
    // SAFETY: both calls take an integer and access no memory.
    let (gid, uid) = unsafe { (libc::setfsgid(gid), libc::setfsuid(uid)) };
    (uid as u32, gid as u32)
}

impl Identity {
    fn current() -> io::Result<Identity> {
        if !OptionalCall::FileIdentity.is_safe() {
            return Err(io::ErrorKind::Unsupported.into());
        }

        let (uid, gid) = set_fs_ids(NO_ID, NO_ID);
        let capabilities = thread::capabilities(None)?;
        Ok(Identity { uid, gid, groups: process::getgroups()?, capabilities })
    }

    fn assume(&self) -> io::Result<()> {
        let dumpable = process::dumpable_behavior();
        thread::set_thread_groups(&self.groups)?;
        set_fs_ids(self.uid, self.gid);
        thread::set_capabilities(None, self.capabilities)?;
        // Changing the IDs has disabled core dumps.
        let _ = dumpable.and_then(process::set_dumpable_behavior);
        if set_fs_ids(NO_ID, NO_ID).0 != self.uid {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        Ok(())
    }

    fn has(&self, capabilities: CapabilitySet) -> bool {
        self.capabilities.permitted.contains(capabilities)
    }
}

/// A changed file system identity of this thread. Dropping it restores the previous one.
#[must_use = "the identity is restored when this is dropped"]
pub struct Acting {
    before: Option<Identity>,
    _same_thread: PhantomData<*const ()>,
}

impl Acting {
    const UNCHANGED: Acting = Acting { before: None, _same_thread: PhantomData };

    fn switch(change: impl FnOnce(&mut Identity)) -> io::Result<Acting> {
        let mut identity = Identity::current()?;
        let acting = Acting { before: Some(identity.clone()), _same_thread: PhantomData };
        change(&mut identity);
        identity.assume().map(|()| acting)
    }
}

impl Drop for Acting {
    fn drop(&mut self) {
        if let Some(before) = &self.before {
            // This fails only if the switch failed in the same way, and that has been reported.
            let _ = before.assume();
        }
    }
}

/// The user and group that own a member's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    pub(crate) uid: u32,
    pub(crate) gid: u32,
}

/// Returns the user and group that this process runs as.
pub(crate) fn caller() -> Owner {
    Owner { uid: process::geteuid().as_raw(), gid: process::getegid().as_raw() }
}

fn can_switch() -> bool {
    let needed = CapabilitySet::SETGID | CapabilitySet::SETUID;
    caller().uid == 0 && Identity::current().is_ok_and(|own| own.has(needed))
}

impl Owner {
    /// Returns the owner of a path. Only root's links are followed, so that a user cannot
    /// impersonate another with a link.
    pub(crate) fn of(path: &Path) -> Option<Owner> {
        let own = fs::symlink_metadata(path).ok()?;
        let file = if own.uid() == 0 { fs::metadata(path).ok()? } else { own };
        Some(Owner { uid: file.uid(), gid: file.gid() })
    }

    /// Switches to this owner, and keeps only `kept` of root's file capabilities.
    fn act(self, kept: CapabilitySet) -> io::Result<Acting> {
        let groups = (!kept.contains(CapabilitySet::DAC_OVERRIDE)).then(|| self.groups());
        Acting::switch(|identity| {
            identity.uid = self.uid;
            identity.gid = self.gid;
            if let Some(groups) = groups {
                identity.groups = groups;
            }
            let own = &mut identity.capabilities;
            own.effective = (own.effective - FILE_CAPABILITIES) | (own.permitted & kept);
        })
    }

    /// Returns the groups of the user's account, if this machine has one.
    fn groups(self) -> Vec<Gid> {
        let mut text = vec![0; 16 << 10];
        let mut groups = vec![0; GROUPS_MAX];
        let mut found = std::ptr::null_mut();
        let mut count = GROUPS_MAX as i32;
        // SAFETY: a `passwd` may be all zeros, each buffer is passed with its size, and the name
        // points into `text`, which outlives its use.
        let is_listed = unsafe {
            let mut user: libc::passwd = std::mem::zeroed();
            libc::getpwuid_r(self.uid, &mut user, text.as_mut_ptr(), text.len(), &mut found);
            !found.is_null()
                && libc::getgrouplist(user.pw_name, user.pw_gid, groups.as_mut_ptr(), &mut count)
                    >= 0
        };
        groups.truncate(if is_listed { count as usize } else { 0 });
        groups.into_iter().map(Gid::from_raw_unchecked).collect()
    }
}

/// Makes root create files as the owner of `path`, while it keeps its own permissions. Does nothing
/// for other users, or if `path` does not exist.
pub fn create_files_like(path: &Path) -> Acting {
    let can_bypass = || Identity::current().is_ok_and(|own| own.has(CapabilitySet::DAC_OVERRIDE));
    let owner = Owner::of(path).filter(|owner| owner.uid != 0 && can_switch() && can_bypass());
    owner.and_then(|owner| owner.act(FILE_CAPABILITIES).ok()).unwrap_or(Acting::UNCHANGED)
}

/// Like [`create_files_like`] for the member in a data dir, and permanently. A server calls it
/// before it starts its threads, so that a start as root does not lock out the user that normally
/// runs the member.
pub fn create_files_as_owner(data_dir: &Path) {
    if let Some(member) = DataDir::new(data_dir, None).owned_directory() {
        create_files_like(&member).before = None;
    }
}

impl DataDir {
    /// Returns `member`, or its replacement while an interrupted swap has left none.
    fn owned_directory(&self) -> Option<PathBuf> {
        [self.member(), staged(&self.member())]
            .into_iter()
            .find(|dir| dir.is_symlink() || dir.exists())
    }

    pub(crate) fn owner(&self) -> Option<Owner> {
        Owner::of(&self.owned_directory().unwrap_or_else(|| self.root().to_path_buf()))
    }

    /// Makes root work as the member's user, so that files get their final owner and nothing in the
    /// data dir can lead root to a file that this user could not change. Refuses any other user
    /// whose files the member could not open.
    pub fn act_as_owner(&self) -> Result<Acting> {
        let Some(owner) = self.owner().filter(|owner| owner.uid != caller().uid) else {
            return Ok(Acting::UNCHANGED);
        };
        let root = self.root().display();
        if !can_switch() {
            // A member may reach its files through their group, as on OpenShift.
            let runs_as = self.record().map_or(caller().uid, |record| record.uid);
            ensure!(
                runs_as == caller().uid,
                "the member in {root} runs as user {runs_as}: run this command as that user or as root"
            );
            return Ok(Acting::UNCHANGED);
        }
        let failed = || format!("failed to act as user {}, who owns {root}", owner.uid);
        let kept = self.capabilities_needed(owner).with_context(failed)?;
        let acting = owner.act(kept).with_context(failed)?;
        self.check_files(owner, kept)?;
        Ok(acting)
    }

    /// Returns the privileges without which the owner could not reach the paths that root has
    /// specified.
    fn capabilities_needed(&self, owner: Owner) -> io::Result<CapabilitySet> {
        let is_foreign = |dir: &&Path| Owner::of(dir).is_some_and(|other| other.uid != owner.uid);
        let above_wal = self.named_wal().into_iter().flat_map(|wal| wal.ancestors().skip(1));
        let ancestors: Vec<&Path> =
            self.root().ancestors().chain(above_wal).filter(is_foreign).collect();
        let can_search = Identity::current()?.has(CapabilitySet::DAC_READ_SEARCH);
        let _owner = owner.act(CapabilitySet::empty())?;
        // A container's volume, seen from its host, is in a directory that only root can enter.
        let is_hidden = !ancestors.iter().all(|dir| is_accessible(dir, Access::EXEC_OK));
        Ok(match (is_hidden, can_search) {
            (false, _) => CapabilitySet::empty(),
            (true, true) => CapabilitySet::DAC_READ_SEARCH,
            (true, false) => CapabilitySet::DAC_OVERRIDE,
        })
    }

    /// Refuses files that the owner cannot change, and links that root would follow with its own
    /// permissions.
    fn check_files(&self, owner: Owner, kept: CapabilitySet) -> Result<()> {
        let named = self.named_wal().map(Path::to_path_buf);
        for top in [self.member(), staged(&self.member())].into_iter().chain(named) {
            for (path, file) in files_below(top.clone()) {
                let is_link = match file.is_symlink() {
                    true => file.uid() != 0,
                    false => file.is_file() && file.nlink() > 1 && file.uid() != owner.uid,
                };
                ensure!(
                    !is_link || !kept.contains(CapabilitySet::DAC_OVERRIDE),
                    "{} is a link, which root does not follow here: replace it with its target",
                    path.display()
                );

                // Such a file is left by a member or a tool that ran as root.
                let is_roots = file.uid() == 0
                    && !file.is_symlink()
                    && !path.iter().any(|name| name == "lost+found");
                ensure!(
                    !is_roots || is_accessible(&path, Access::WRITE_OK),
                    "{} belongs to root, so the member's user cannot change it: run `chown -R {}:{} {}`",
                    path.display(),
                    owner.uid,
                    owner.gid,
                    quoted(&top)
                );
            }
        }
        Ok(())
    }

    /// Lets root, while it acts as the owner, create, rename and remove `entry` in a directory that
    /// the owner cannot write to. That must be the data dir, or the parent of a WAL directory that
    /// root has specified. Keep the result only for that step, and open none of the member's files
    /// in the meantime.
    pub(crate) fn act_in_parent_of(&self, entry: &Path) -> Result<Acting> {
        let wal_parent = self.named_wal().and_then(Path::parent);
        let is_foreign =
            |dir: &Path| Owner::of(dir).map(|its| its.uid) != self.owner().map(|own| own.uid);
        let is_needed = entry.parent().is_some_and(|dir| {
            (dir == self.root() || Some(dir) == wal_parent)
                && !is_accessible(dir, Access::READ_OK | Access::WRITE_OK)
                && is_foreign(dir)
        });
        if !is_needed || !can_switch() {
            return Ok(Acting::UNCHANGED);
        }
        Ok(Acting::switch(|identity| {
            let own = &mut identity.capabilities;
            own.effective |= own.permitted & CapabilitySet::DAC_OVERRIDE;
        })?)
    }

    /// Makes root use exactly the permissions of the member's user, to open files that the member
    /// has named.
    pub fn act_strictly_as_owner(&self) -> Result<Acting> {
        match self.owner().filter(|owner| owner.uid != 0 && can_switch()) {
            Some(owner) => Ok(owner.act(CapabilitySet::empty())?),
            None => Ok(Acting::UNCHANGED),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, lchown, symlink};

    use super::*;
    use crate::Repair;

    #[test]
    #[ignore = "needs root"]
    fn root_swaps_directories_in_its_own_parent_but_follows_no_link_with_its_permissions() {
        let top = tempfile::tempdir_in("/tmp").unwrap();
        fs::set_permissions(top.path(), fs::Permissions::from_mode(0o755)).unwrap();
        let wal = top.path().join("wal");
        let secret = top.path().join("secret");
        let dir = DataDir::new(&top.path().join("data"), Some(&wal));
        fs::create_dir_all(dir.snap()).unwrap();
        fs::create_dir(&wal).unwrap();
        fs::write(&secret, "kept").unwrap();
        let link = dir.snap().join("link");
        symlink(&secret, &link).unwrap();
        for path in [dir.member(), wal, link.clone()] {
            lchown(path, Some(65534), Some(65534)).unwrap();
        }
        assert!(dir.act_as_owner().err().unwrap().to_string().contains("chown -R 65534:65534"));
        lchown(dir.snap(), Some(65534), Some(65534)).unwrap();

        let refusal = dir.preflight_as_member(Repair::Recover).unwrap_err().to_string();
        assert!(refusal.contains("stop the member") && refusal.contains(&dir.command("recover")));

        let _owner = dir.act_as_owner().unwrap();
        let held = dir.hold().unwrap();
        let new = held.prepare(Repair::Heal).unwrap();
        assert!(fs::write(&link, "overwritten").is_err());
        new.swap("old").unwrap();
        assert!(top.path().join("wal.old").exists() && !dir.is_in_repair());
    }
}
