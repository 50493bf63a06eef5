//! An in-memory file system that models the effects of a power loss.
//!
//! Every file and directory has a current state, a durable state, and the list of unsynced changes
//! between them. As in POSIX, `fsync` of a file makes only its contents durable, and `fsync` of a
//! directory only its entries.
//!
//! A power loss keeps all, none or some of each file's unsynced changes, and can tear a write at
//! sector boundaries. Of each directory's changes, it keeps a prefix. A rename within one directory
//! is atomic.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::{OsStr, OsString},
    time::SystemTime,
};

use rand::{RngExt, rngs::SmallRng};

use super::content::{Content, PAGE};
use crate::injection::Injection;

/// The unit of atomic writes.
const SECTOR: usize = 512;
/// The inode number of the root directory.
pub(super) const ROOT: u64 = 1;

pub(super) type Errno = i32;

/// An unsynced change of a file.
enum Change {
    Write { offset: u64, data: Data },
    Size(u64),
}

/// The data of a write. Zeros are stored only as a length.
enum Data {
    Bytes(Vec<u8>),
    Zeros(usize),
}

impl Data {
    fn of(data: &[u8]) -> Data {
        match super::content::is_zero(data) {
            true => Data::Zeros(data.len()),
            false => Data::Bytes(data.to_vec()),
        }
    }

    fn bytes(&self) -> std::borrow::Cow<'_, [u8]> {
        match self {
            Data::Bytes(bytes) => bytes.into(),
            Data::Zeros(len) => vec![0; *len].into(),
        }
    }
}

#[derive(Default)]
pub(super) struct File {
    pub(super) now: Content,
    durable: Content,
    pending: Vec<Change>,
}

type Names = BTreeMap<OsString, u64>;

#[derive(Default)]
pub(super) struct Dir {
    pub(super) now: Names,
    durable: Names,
    /// Each change atomically sets or removes some names.
    pending: Vec<Vec<(OsString, Option<u64>)>>,
}

pub(super) enum Kind {
    File(File),
    Dir(Dir),
}

pub(super) struct Node {
    pub(super) kind: Kind,
    pub(super) mode: u32,
    pub(super) created: SystemTime,
    /// The number of references that the kernel holds.
    lookups: u64,
    /// The number of times that the file is open.
    pub(super) handles: u64,
}

impl Node {
    fn new(kind: Kind, mode: u32) -> Node {
        Node { kind, mode, created: SystemTime::now(), lookups: 0, handles: 0 }
    }

    pub(super) fn size(&self) -> u64 {
        match &self.kind {
            Kind::File(file) => file.now.size,
            Kind::Dir(_) => PAGE as u64,
        }
    }
}

/// The effect of a power loss.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lost {
    /// The number of unsynced changes of files and directories.
    pub unsynced: usize,
    /// How many of them were lost, entirely or in part.
    pub lost: usize,
}

pub(super) struct Tree {
    nodes: BTreeMap<u64, Node>,
    next: u64,
    pub(super) full: Option<Injection>,
    pub(super) failing: Option<Injection>,
    pub(super) strict: bool,
}

impl Tree {
    pub(super) fn new() -> Tree {
        let root = Node::new(Kind::Dir(Dir::default()), 0o755);
        let nodes = BTreeMap::from([(ROOT, root)]);
        Tree { nodes, next: ROOT + 1, full: None, failing: None, strict: false }
    }

    pub(super) fn node(&self, ino: u64) -> Result<&Node, Errno> {
        self.nodes.get(&ino).ok_or(libc::ENOENT)
    }

    pub(super) fn node_mut(&mut self, ino: u64) -> Result<&mut Node, Errno> {
        self.nodes.get_mut(&ino).ok_or(libc::ENOENT)
    }

    pub(super) fn file(&self, ino: u64) -> Result<&File, Errno> {
        match &self.node(ino)?.kind {
            Kind::File(file) => Ok(file),
            Kind::Dir(_) => Err(libc::EISDIR),
        }
    }

    fn file_mut(&mut self, ino: u64) -> Result<&mut File, Errno> {
        match &mut self.node_mut(ino)?.kind {
            Kind::File(file) => Ok(file),
            Kind::Dir(_) => Err(libc::EISDIR),
        }
    }

    pub(super) fn dir(&self, ino: u64) -> Result<&Dir, Errno> {
        match &self.node(ino)?.kind {
            Kind::Dir(dir) => Ok(dir),
            Kind::File(_) => Err(libc::ENOTDIR),
        }
    }

    fn dir_mut(&mut self, ino: u64) -> Result<&mut Dir, Errno> {
        match &mut self.node_mut(ino)?.kind {
            Kind::Dir(dir) => Ok(dir),
            Kind::File(_) => Err(libc::ENOTDIR),
        }
    }

    pub(super) fn lookup(&self, parent: u64, name: &OsStr) -> Result<u64, Errno> {
        self.dir(parent)?.now.get(name).copied().ok_or(libc::ENOENT)
    }

    /// Counts a reference that was given to the kernel.
    pub(super) fn add_reference(&mut self, ino: u64) {
        if let Some(node) = self.nodes.get_mut(&ino) {
            node.lookups += 1;
        }
    }

    /// Releases `count` of the kernel's references.
    pub(super) fn forget(&mut self, ino: u64, count: u64) {
        if let Some(node) = self.nodes.get_mut(&ino) {
            node.lookups = node.lookups.saturating_sub(count);
        }
    }

    fn change(&mut self, parent: u64, names: Vec<(OsString, Option<u64>)>) -> Result<(), Errno> {
        let dir = self.dir_mut(parent)?;
        set(&mut dir.now, &names);
        dir.pending.push(names);
        Ok(())
    }

    pub(super) fn create(
        &mut self,
        parent: u64,
        name: &OsStr,
        is_dir: bool,
        mode: u32,
    ) -> Result<u64, Errno> {
        if self.dir(parent)?.now.contains_key(name) {
            return Err(libc::EEXIST);
        }
        if strike(&self.full) {
            return Err(libc::ENOSPC);
        }
        let kind = match is_dir {
            true => Kind::Dir(Dir::default()),
            false => Kind::File(File::default()),
        };
        let ino = self.next;
        self.next += 1;
        self.nodes.insert(ino, Node::new(kind, mode));
        self.change(parent, vec![(name.to_owned(), Some(ino))])?;
        Ok(ino)
    }

    pub(super) fn remove(&mut self, parent: u64, name: &OsStr, dir: bool) -> Result<(), Errno> {
        let ino = self.lookup(parent, name)?;
        match (&self.node(ino)?.kind, dir) {
            (Kind::Dir(_), false) => return Err(libc::EISDIR),
            (Kind::File(_), true) => return Err(libc::ENOTDIR),
            (Kind::Dir(dir), true) if !dir.now.is_empty() => return Err(libc::ENOTEMPTY),
            _ => {}
        }
        self.change(parent, vec![(name.to_owned(), None)])
    }

    fn is_open(&self, ino: u64) -> bool {
        self.node(ino).is_ok_and(|node| match &node.kind {
            Kind::File(_) => node.handles > 0,
            Kind::Dir(dir) => dir.now.values().any(|child| self.is_open(*child)),
        })
    }

    /// Whether an open file at or below this name prevents a rename.
    pub(super) fn is_busy(&self, (parent, name): (u64, &OsStr)) -> bool {
        self.strict && self.lookup(parent, name).is_ok_and(|ino| self.is_open(ino))
    }

    pub(super) fn rename(
        &mut self,
        from: (u64, &OsStr),
        to: (u64, &OsStr),
        replace: bool,
    ) -> Result<(), Errno> {
        let ino = self.lookup(from.0, from.1)?;
        match self.lookup(to.0, to.1) {
            Ok(_) if !replace => return Err(libc::EEXIST),
            Ok(old) if old == ino => return Ok(()),
            // Linux's SMB client deletes the file that it has failed to replace.
            Ok(_) if self.is_busy(to) => {
                return self.remove(to.0, to.1, false).and(Err(libc::EACCES));
            }
            _ if self.is_busy(from) => return Err(libc::EACCES),
            Ok(old) => match &self.node(old)?.kind {
                Kind::Dir(dir) if !dir.now.is_empty() => return Err(libc::ENOTEMPTY),
                _ => {}
            },
            Err(_) => {}
        }
        let gone = (from.1.to_owned(), None);
        let come = (to.1.to_owned(), Some(ino));
        if from.0 == to.0 {
            return self.change(from.0, vec![gone, come]);
        }
        self.change(to.0, vec![come])?;
        self.change(from.0, vec![gone])
    }

    /// Writes to a file. With `sync`, the data is durable immediately.
    pub(super) fn write(
        &mut self,
        ino: u64,
        offset: u64,
        data: &[u8],
        sync: bool,
    ) -> Result<(), Errno> {
        let full = self.full.clone();
        let failing = self.failing.clone();
        let strict = self.strict;
        let file = self.file_mut(ino)?;
        let end = offset + data.len() as u64;
        if (strict || end > file.now.size) && strike(&full) {
            return Err(libc::ENOSPC);
        }
        if sync && strike(&failing) {
            return Err(libc::EIO);
        }
        file.now.write(offset, data);
        if sync {
            file.durable.write(offset, data);
        } else {
            file.pending.push(Change::Write { offset, data: Data::of(data) });
        }
        Ok(())
    }

    pub(super) fn resize(&mut self, ino: u64, size: u64) -> Result<(), Errno> {
        let full = self.full.clone();
        let file = self.file_mut(ino)?;
        if size > file.now.size && strike(&full) {
            return Err(libc::ENOSPC);
        }
        file.now.resize(size);
        file.pending.push(Change::Size(size));
        Ok(())
    }

    /// Makes a file's contents durable. A failed sync drops the unsynced changes, so that the next
    /// one has nothing to write and succeeds, as on Linux.
    pub(super) fn sync(&mut self, ino: u64) -> Result<(), Errno> {
        let failing = self.failing.clone();
        let file = self.file_mut(ino)?;
        if strike(&failing) {
            file.pending.clear();
            return Err(libc::EIO);
        }
        for change in file.pending.drain(..) {
            match change {
                Change::Size(size) => file.durable.resize(size),
                Change::Write { offset, data } => file.durable.write(offset, &data.bytes()),
            }
        }
        Ok(())
    }

    /// Makes the names in a directory durable.
    pub(super) fn sync_dir(&mut self, ino: u64) -> Result<(), Errno> {
        if strike(&self.failing) {
            return Err(libc::EIO);
        }
        let dir = self.dir_mut(ino)?;
        dir.pending.clear();
        dir.durable = dir.now.clone();
        self.collect();
        Ok(())
    }

    /// Removes the nodes that are unreachable, and would remain so after a power loss.
    fn collect(&mut self) {
        let mut reached = BTreeSet::from([ROOT]);
        for node in self.nodes.values() {
            let Kind::Dir(dir) = &node.kind else { continue };
            reached.extend(dir.now.values().chain(dir.durable.values()));
            reached.extend(dir.pending.iter().flatten().filter_map(|(_, ino)| *ino));
        }
        self.nodes.retain(|ino, node| node.lookups > 0 || reached.contains(ino));
    }

    /// Simulates a power loss. No file may be open. All inodes get new numbers, which invalidates
    /// the kernel's cached pages.
    pub(super) fn lose_power(&mut self, rng: &mut SmallRng) -> Lost {
        let mut lost = Lost::default();
        for node in self.nodes.values_mut() {
            node.lookups = 0;
            node.handles = 0;
            match &mut node.kind {
                Kind::File(file) => lose_writes(file, rng, &mut lost),
                Kind::Dir(dir) => lose_names(dir, rng, &mut lost),
            }
        }
        self.collect();
        self.renumber();
        lost
    }

    fn renumber(&mut self) {
        let old: Vec<u64> = self.nodes.keys().copied().filter(|ino| *ino != ROOT).collect();
        let new: BTreeMap<u64, u64> = old.into_iter().zip(self.next..).collect();
        self.next += new.len() as u64;
        let number = |ino: u64| new.get(&ino).copied().unwrap_or(ino);
        let nodes = std::mem::take(&mut self.nodes);
        for (ino, mut node) in nodes {
            if let Kind::Dir(dir) = &mut node.kind {
                let names = dir.now.values_mut().chain(dir.durable.values_mut());
                names.for_each(|ino| *ino = number(*ino));
            }
            self.nodes.insert(number(ino), node);
        }
    }
}

/// Lets a fault strike if it is active, and returns whether it is.
pub(super) fn strike(fault: &Option<Injection>) -> bool {
    fault.as_ref().inspect(|it| it.strike()).is_some()
}

fn set(names: &mut Names, change: &[(OsString, Option<u64>)]) {
    for (name, ino) in change {
        match ino {
            Some(ino) => names.insert(name.clone(), *ino),
            None => names.remove(name),
        };
    }
}

/// Applies the sectors of a change for which `keep` returns true. Returns whether all were applied.
fn apply(content: &mut Content, change: &Change, keep: &mut dyn FnMut(u64) -> bool) -> bool {
    let mut all = true;
    match change {
        Change::Size(size) => {
            all = keep(0);
            if all {
                content.resize(*size);
            }
        }
        Change::Write { offset, data } => {
            let bytes = data.bytes();
            let mut done = 0;
            while done < bytes.len() {
                let at = offset + done as u64;
                let piece = (SECTOR - (at % SECTOR as u64) as usize).min(bytes.len() - done);
                if keep(at / SECTOR as u64) {
                    content.write(at, &bytes[done..done + piece]);
                } else {
                    all = false;
                }
                done += piece;
            }
        }
    }
    all
}

fn lose_writes(file: &mut File, rng: &mut SmallRng, lost: &mut Lost) {
    let changes = std::mem::take(&mut file.pending);
    lost.unsynced += changes.len();
    let fate = rng.random_range(0..4);
    for change in &changes {
        let kept = match fate {
            0 => false,
            1 => apply(&mut file.durable, change, &mut |_| true),
            // Keep a random subset of whole changes, or else of individual sectors.
            2 => {
                let keep = rng.random();
                apply(&mut file.durable, change, &mut |_| keep)
            }
            _ => apply(&mut file.durable, change, &mut |_| rng.random()),
        };
        lost.lost += usize::from(!kept);
    }
    file.now = file.durable.clone();
}

fn lose_names(dir: &mut Dir, rng: &mut SmallRng, lost: &mut Lost) {
    let changes = std::mem::take(&mut dir.pending);
    let kept = match rng.random_range(0..3) {
        0 => 0,
        1 => changes.len(),
        _ => rng.random_range(0..=changes.len()),
    };
    changes[..kept].iter().for_each(|change| set(&mut dir.durable, change));
    lost.unsynced += changes.len();
    lost.lost += changes.len() - kept;
    dir.now = dir.durable.clone();
}

#[cfg(test)]
mod tests;
