//! Exposes a [`Tree`] as a FUSE file system.
//!
//! The kernel caches pages, so that files can be mapped, but not names or attributes. Writes are
//! passed through immediately. All timestamps of a file are its creation time, because a change
//! would make the kernel drop its cached pages.

use std::{
    ffi::OsStr,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use fuser::{
    Errno, FallocateFlags, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation,
    INodeNo, LockOwner, Mode, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate, ReplyData,
    ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite, Request,
    SecurityContext, SetAttr, WriteFlags,
};

use super::{
    Shared,
    content::PAGE,
    tree::{Errno as Number, Kind, ROOT, Tree, strike},
};
use crate::injection::Injection;

/// The kernel must not cache names or attributes.
const TTL: Duration = Duration::ZERO;
const NO_HANDLE: FileHandle = FileHandle(0);

pub(super) struct Mounted(pub(super) Arc<Shared>);

/// The delay of each sync.
#[derive(Default)]
pub(super) struct Slowness(Mutex<Option<(Duration, Injection)>>);

impl Slowness {
    pub(super) fn set(&self, fault: Option<(Duration, Injection)>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = fault;
    }

    fn wait(&self) {
        let fault = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some((each, injection)) = fault {
            injection.strike();
            std::thread::sleep(each);
        }
    }
}

fn error(number: Number) -> Errno {
    Errno::from_i32(number)
}

impl Mounted {
    fn with<T>(&self, work: impl FnOnce(&mut Tree) -> T) -> T {
        work(&mut self.0.tree())
    }

    fn attr(tree: &Tree, ino: u64) -> Result<FileAttr, Number> {
        let node = tree.node(ino)?;
        let is_dir = matches!(node.kind, Kind::Dir(_));
        let size = node.size();
        let time = node.created;
        Ok(FileAttr {
            ino: INodeNo(ino),
            size,
            blocks: size.div_ceil(512),
            atime: time,
            mtime: time,
            ctime: time,
            crtime: time,
            kind: if is_dir { FileType::Directory } else { FileType::RegularFile },
            perm: (node.mode & 0o7777) as u16,
            nlink: if is_dir { 2 } else { 1 },
            uid: 0,
            gid: 0,
            rdev: 0,
            blksize: PAGE as u32,
            flags: 0,
        })
    }

    /// Replies with the node that `work` returns, and counts the kernel's reference to it.
    fn entry(&self, reply: ReplyEntry, work: impl FnOnce(&mut Tree) -> Result<u64, Number>) {
        let found = self.with(|tree| {
            let ino = work(tree)?;
            tree.add_reference(ino);
            Mounted::attr(tree, ino)
        });
        match found {
            Ok(attr) => reply.entry(&TTL, &attr, Generation(0)),
            Err(number) => reply.error(error(number)),
        }
    }

    fn empty(&self, reply: ReplyEmpty, work: impl FnOnce(&mut Tree) -> Result<(), Number>) {
        match self.with(work) {
            Ok(()) => reply.ok(),
            Err(number) => reply.error(error(number)),
        }
    }
}

impl Filesystem for Mounted {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        self.entry(reply, |tree| tree.lookup(parent.0, name));
    }

    fn forget(&self, _: &Request, ino: INodeNo, count: u64) {
        self.with(|tree| tree.forget(ino.0, count));
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        match self.with(|tree| Mounted::attr(tree, ino.0)) {
            Ok(attr) => reply.attr(&TTL, &attr),
            Err(number) => reply.error(error(number)),
        }
    }

    fn setattr(
        &self,
        _: &Request,
        ino: INodeNo,
        changes: SetAttr,
        _: Option<FileHandle>,
        _kill_suid_gid: bool,
        reply: ReplyAttr,
    ) {
        let changed = self.with(|tree| {
            if let Some(mode) = changes.mode {
                tree.node_mut(ino.0)?.mode = mode.bits().into();
            }
            if let Some(size) = changes.size {
                tree.resize(ino.0, size)?;
            }
            Mounted::attr(tree, ino.0)
        });
        match changed {
            Ok(attr) => reply.attr(&TTL, &attr),
            Err(number) => reply.error(error(number)),
        }
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _umask: Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        self.entry(reply, |tree| tree.create(parent.0, name, true, mode.bits().into()));
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.empty(reply, |tree| tree.remove(parent.0, name, false));
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.empty(reply, |tree| tree.remove(parent.0, name, true));
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        if flags.contains(RenameFlags::RENAME_EXCHANGE) {
            return reply.error(Errno::EINVAL);
        }
        let replace = !flags.contains(RenameFlags::RENAME_NOREPLACE);
        let from = (parent.0, name);
        let to = (new_parent.0, new_name);
        // The kernel reports a closed file asynchronously.
        for _ in (0..200).take_while(|_| self.with(|tree| tree.is_busy(from) || tree.is_busy(to))) {
            std::thread::sleep(Duration::from_millis(1));
        }
        self.empty(reply, |tree| tree.rename(from, to, replace));
    }

    fn open(
        &self,
        _: &Request,
        ino: INodeNo,
        _: OpenFlags,
        _kill_suid_gid: bool,
        reply: ReplyOpen,
    ) {
        let _gone = self.with(|tree| tree.node_mut(ino.0).map(|node| node.handles += 1));
        reply.opened(NO_HANDLE, FopenFlags::FOPEN_KEEP_CACHE);
    }

    fn release(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        self.empty(reply, |tree| tree.node_mut(ino.0).map(|node| node.handles -= 1));
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _umask: Mode,
        _: OpenFlags,
        _kill_suid_gid: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let made = self.with(|tree| {
            let ino = tree.create(parent.0, name, false, mode.bits().into())?;
            tree.node_mut(ino)?.handles += 1;
            tree.add_reference(ino);
            Mounted::attr(tree, ino)
        });
        match made {
            Ok(attr) => {
                let flags = FopenFlags::FOPEN_KEEP_CACHE;
                reply.created(&TTL, &attr, Generation(0), NO_HANDLE, flags);
            }
            Err(number) => reply.error(error(number)),
        }
    }

    fn read(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let read = |tree: &mut Tree| Ok(tree.file(ino.0)?.now.read(offset, size as usize));
        match self.with(read) {
            Ok(data) => reply.data(&data),
            Err(number) => reply.error(error(number)),
        }
    }

    fn write(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        flags: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let sync = flags.0 & libc::O_DSYNC != 0;
        if sync {
            self.0.slowness.wait();
        }
        match self.with(|tree| tree.write(ino.0, offset, data, sync)) {
            Ok(()) => reply.written(data.len() as u32),
            Err(number) => reply.error(error(number)),
        }
    }

    fn fsync(&self, _: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.0.slowness.wait();
        self.empty(reply, |tree| tree.sync(ino.0));
    }

    fn fsyncdir(&self, _: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.0.slowness.wait();
        self.empty(reply, |tree| tree.sync_dir(ino.0));
    }

    fn readdir(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        let listed = self.with(|tree| {
            let mut all = vec![(ino.0, true, ".".into()), (ROOT, true, "..".into())];
            for (name, child) in &tree.dir(ino.0)?.now {
                let is_dir = matches!(tree.node(*child)?.kind, Kind::Dir(_));
                all.push((*child, is_dir, name.clone()));
            }
            Ok(all)
        });
        let all = match listed {
            Ok(all) => all,
            Err(number) => return reply.error(error(number)),
        };
        for (place, (child, is_dir, name)) in all.into_iter().enumerate().skip(offset as usize) {
            let kind = if is_dir { FileType::Directory } else { FileType::RegularFile };
            if reply.add(INodeNo(child), place as u64 + 1, kind, name) {
                break;
            }
        }
        reply.ok();
    }

    fn fallocate(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        self.empty(reply, |tree| {
            if !FallocateFlags::FALLOC_FL_KEEP_SIZE.contains(mode) {
                return Err(libc::EOPNOTSUPP);
            }
            let wanted = offset.saturating_add(length);
            let now = tree.node(ino.0)?.size();
            if mode.contains(FallocateFlags::FALLOC_FL_KEEP_SIZE) || wanted <= now {
                return Ok(());
            }
            tree.resize(ino.0, wanted)
        });
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        let free = if self.with(|tree| strike(&tree.full)) { 0 } else { 1 << 20 };
        reply.statfs(1 << 21, free, free, 1 << 20, 1 << 19, PAGE as u32, 255, PAGE as u32);
    }
}
