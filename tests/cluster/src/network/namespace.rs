//! An anonymous network namespace, whose only address is on a TUN device.

use std::{
    fs::{File, OpenOptions},
    io,
    net::Ipv4Addr,
    os::{
        fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd},
        unix::fs::OpenOptionsExt,
    },
    process::Command,
};

use anyhow::{Context, Result};
use rustix::{
    net::{AddressFamily, SocketFlags, SocketType, socket_with},
    thread::{LinkNameSpaceType, UnshareFlags, move_into_link_name_space, unshare_unsafe},
};

use crate::process::stdout_of;

/// A large MTU means fewer packets to forward.
const MTU: i32 = 32_768;

/// The namespace exists as long as this value or a process in it does.
pub(crate) struct Namespace(OwnedFd);

impl Namespace {
    /// Creates a namespace with this address in a /24. Also returns the descriptor of its TUN
    /// device.
    pub(super) fn create(address: [u8; 4]) -> Result<(Namespace, OwnedFd)> {
        // `unshare` moves the calling thread, so it runs on a temporary one.
        std::thread::spawn(move || {
            // SAFETY: without `UnshareFlags::FILES`, the thread keeps sharing its descriptors.
            unsafe { unshare_unsafe(UnshareFlags::NEWNET) }.context("make a network namespace")?;
            let namespace = File::open("/proc/thread-self/ns/net").context("open the namespace")?;
            let device = tun(address)?;
            use_cubic(address).context("select CUBIC")?;
            Ok((Namespace(namespace.into()), device))
        })
        .join()
        .expect("making a namespace does not panic")
    }

    /// Moves the calling thread into the namespace. This is a single system call, so it can run
    /// between fork and exec.
    pub(crate) fn enter(&self) -> io::Result<()> {
        Ok(move_into_link_name_space(self.0.as_fd(), Some(LinkNameSpaceType::Network))?)
    }
}

/// Creates a TUN device with the address, and brings it and the loopback interface up.
fn tun(address: [u8; 4]) -> Result<OwnedFd> {
    let device = OpenOptions::new()
        .read(true)
        .write(true)
        .custom_flags(libc::O_NONBLOCK | libc::O_CLOEXEC)
        .open("/dev/net/tun")
        .context("open /dev/net/tun")?;
    let mut request = named("eth0");
    request.ifr_ifru.ifru_flags = (libc::IFF_TUN | libc::IFF_NO_PI) as i16;
    control(device.as_fd(), libc::TUNSETIFF, &mut request).context("make a TUN device")?;

    let socket = socket_with(AddressFamily::INET, SocketType::DGRAM, SocketFlags::CLOEXEC, None)
        .context("open a socket")?;
    let socket = socket.as_fd();

    request.ifr_ifru.ifru_addr = socket_address(address);
    control(socket, libc::SIOCSIFADDR, &mut request).context("set the address")?;
    request.ifr_ifru.ifru_netmask = socket_address([255, 255, 255, 0]);
    control(socket, libc::SIOCSIFNETMASK, &mut request).context("set the mask")?;
    request.ifr_ifru.ifru_mtu = MTU;
    control(socket, libc::SIOCSIFMTU, &mut request).context("set the packet size")?;
    for name in ["eth0", "lo"] {
        let mut request = named(name);
        request.ifr_ifru.ifru_flags = (libc::IFF_UP | libc::IFF_RUNNING) as i16;
        control(socket, libc::SIOCSIFFLAGS, &mut request).context("bring an interface up")?;
    }
    Ok(device.into())
}

/// Gives all IPv4 connections the default congestion control of Linux, whichever the host has. It
/// is set on the routes, because a child namespace may be refused the sysctl.
fn use_cubic(address: [u8; 4]) -> Result<()> {
    let own = Ipv4Addr::from(address);
    let subnet = own & Ipv4Addr::new(255, 255, 255, 0);
    let routes = [
        format!("{subnet}/24 dev eth0 src {own}"),
        format!("local {own} dev eth0 src {own}"),
        "local 127.0.0.1 dev lo src 127.0.0.1".to_owned(),
    ];
    for route in routes {
        let words = format!("route change {route} congctl cubic");
        stdout_of(Command::new("ip").args(words.split(' ')))?;
    }
    Ok(())
}

fn named(name: &str) -> libc::ifreq {
    // SAFETY: `ifreq` is a plain C structure, for which all zeros is a valid value.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().zip(name.bytes()) {
        *to = from as libc::c_char;
    }
    request
}

fn socket_address(address: [u8; 4]) -> libc::sockaddr {
    let mut data = [0; 14];
    for (to, from) in data[2..6].iter_mut().zip(address) {
        *to = from as libc::c_char;
    }
    libc::sockaddr { sa_family: libc::AF_INET as u16, sa_data: data }
}

fn control(of: BorrowedFd<'_>, what: libc::Ioctl, request: &mut libc::ifreq) -> io::Result<()> {
    // SAFETY: every request that this module uses reads and writes one `ifreq`, which is borrowed
    // exclusively for the call.
    let result = unsafe { libc::ioctl(of.as_raw_fd(), what, request) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
