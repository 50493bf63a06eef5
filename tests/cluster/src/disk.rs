//! A private disk for a member, which a test can stall.
//!
//! It is an ext4 image on a loop device. Freezing the file system blocks every write and sync, as a
//! failing disk does. A process that is blocked in this way cannot even be killed, so a helper
//! process thaws and unmounts the disk when the test process exits for any reason.

use std::{
    fs::File,
    io,
    os::fd::AsRawFd,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use anyhow::{Context, Result};

use crate::process::stdout_of;

/// The size of the image in bytes. It is sparse, and little of it is written.
const SIZE: u64 = 2 << 30;

const FIFREEZE: libc::Ioctl = 0xc004_5877_u32 as libc::Ioctl;
const FITHAW: libc::Ioctl = 0xc004_5878_u32 as libc::Ioctl;

pub struct Disk {
    mount: PathBuf,
    _unmounter: Unmounter,
    root: File,
}

impl Disk {
    /// Creates and mounts a disk, with its image in `directory`. As on a stock Debian, it has a
    /// journal and does not discard freed blocks.
    pub fn make(directory: &Path, name: &str) -> Result<Disk> {
        let mkfs = ["mkfs.ext4", "-q", "-F", "-O", "has_journal", "-E", "lazy_itable_init=1"];
        Disk::make_with(directory, name, &mkfs)
    }

    /// Creates a disk whose file system is made by the command `mkfs`.
    pub fn make_with(directory: &Path, name: &str, mkfs: &[&str]) -> Result<Disk> {
        let image = directory.join(format!("{name}.img"));
        File::create(&image)?.set_len(SIZE)?;
        stdout_of(Command::new(mkfs[0]).args(&mkfs[1..]).arg(&image))?;
        let mount = directory.join(format!("{name}.mount"));
        std::fs::create_dir_all(&mount)?;
        stdout_of(Command::new("mount").args(["-o", "loop,nodiscard"]).args([&image, &mount]))?;
        // The loop device keeps the image for as long as it needs it.
        std::fs::remove_file(&image)?;
        let _unmounter = Unmounter::start(&mount)?;
        let root = File::open(&mount).context("open the mounted disk")?;
        Ok(Disk { mount, _unmounter, root })
    }

    pub fn path(&self) -> PathBuf {
        self.mount.clone()
    }

    /// Blocks every write and sync until [`Disk::thaw`].
    pub(crate) fn freeze(&self) -> Result<()> {
        self.control(FIFREEZE).context("freeze a disk")
    }

    pub(crate) fn thaw(&self) -> Result<()> {
        self.control(FITHAW).context("thaw a disk")
    }

    fn control(&self, what: libc::Ioctl) -> io::Result<()> {
        // SAFETY: neither request takes a pointer, and `self.root` keeps the descriptor open.
        let result = unsafe { libc::ioctl(self.root.as_raw_fd(), what, 0) };
        if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // It fails when the disk is not frozen, which is the usual case.
        let _ = self.thaw();
    }
}

/// A helper process that thaws and unmounts a disk when its input is closed. That happens when this
/// value is dropped, or when the test process dies. A frozen disk cannot be unmounted.
pub(crate) struct Unmounter(Child);

impl Unmounter {
    pub(crate) fn start(mount: &Path) -> Result<Unmounter> {
        let mut command = Command::new("sh");
        let script =
            "cat >/dev/null; fsfreeze -u \"$0\" 2>/dev/null; umount -l \"$0\"; rmdir \"$0\"";
        command.args(["-c", script]).arg(mount);
        command.stdin(Stdio::piped()).stdout(Stdio::null());
        command.spawn().map(Unmounter).context("start the process that unmounts a disk")
    }
}

impl Drop for Unmounter {
    fn drop(&mut self) {
        // Waiting closes the input first.
        let _status = self.0.wait();
    }
}

/// Returns the bytes that an unprivileged user can still write to the file system of `path`.
pub fn free_bytes(path: &Path) -> Result<u64> {
    let usage = rustix::fs::statvfs(path)?;
    Ok(usage.f_bavail * usage.f_frsize)
}
