//! Sends notifications to a service manager over `$NOTIFY_SOCKET`, and reads its watchdog settings
//! (sd_notify(3), sd_watchdog_enabled(3)).

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

const SEND_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends a message such as `READY=1`. Does nothing if `$NOTIFY_SOCKET` is not set.
pub fn notify_supervisor(message: &str) -> io::Result<()> {
    match std::env::var_os("NOTIFY_SOCKET") {
        Some(name) => send(&name, message),
        None => Ok(()),
    }
}

/// Returns the watchdog timeout, if the service manager has set one for this process.
pub fn watchdog_limit() -> Option<Duration> {
    let number = |name: &str| std::env::var(name).ok()?.parse::<u64>().ok();
    let is_own = number("WATCHDOG_PID").is_none_or(|id| id == u64::from(std::process::id()));
    number("WATCHDOG_USEC").filter(|micros| is_own && *micros > 0).map(Duration::from_micros)
}

fn send(name: &OsStr, message: &str) -> io::Result<()> {
    let address = match name.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(name)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(SEND_TIMEOUT))?;
    socket.send_to_addr(message.as_bytes(), &address).map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_and_abstract_sockets_are_notified() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("notify").into_os_string();
        // Abstract names are shared by the whole machine, so the path is used to make it unique.
        let without_path = format!("@{}", path.display());
        let bound = [
            (path.clone(), SocketAddr::from_pathname(&path)),
            (without_path.into(), SocketAddr::from_abstract_name(path.as_bytes())),
        ];
        for (name, address) in bound {
            let address = address.expect("a short name");
            let supervisor = UnixDatagram::bind_addr(&address).expect("a free name");
            send(&name, "READY=1").expect("the socket is bound");
            let mut buffer = [0; 16];
            let length = supervisor.recv(&mut buffer).expect("a message");
            assert_eq!(&buffer[..length], b"READY=1");
        }
    }
}
