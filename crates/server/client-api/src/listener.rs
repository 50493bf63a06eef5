//! The sockets on which a member accepts connections.

use std::{
    io,
    os::unix::fs::FileTypeExt as _,
    path::{Path, PathBuf},
};

use tls::Acceptor;
use tokio::net::{TcpListener, UnixListener};

/// The role of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Surface {
    /// gRPC and every HTTP path.
    Client,
    /// Only gRPC, because HTTP has its own listeners (`--listen-client-http-urls`).
    Grpc,
    /// Every HTTP path, without gRPC.
    Http,
    /// Metrics and health only (`--listen-metrics-urls`).
    Metrics,
}

/// A listener, and what is served on it.
pub struct Bound {
    pub listener: Listener,
    pub acceptor: Acceptor,
    pub surface: Surface,
    /// The address as it was given.
    pub address: String,
    /// How many connections may be open.
    pub connections_max: usize,
}

/// A socket that accepts connections.
pub enum Listener {
    Tcp(TcpListener),
    Unix(UnixSocket),
}

/// A Unix socket whose file is removed when it is dropped.
pub struct UnixSocket {
    listener: UnixListener,
    path: PathBuf,
}

impl Drop for UnixSocket {
    fn drop(&mut self) {
        let _already_gone = std::fs::remove_file(&self.path);
    }
}

impl Listener {
    pub async fn accept(&self) -> io::Result<tls::Socket> {
        match self {
            Listener::Tcp(listener) => {
                let (stream, _) = listener.accept().await?;
                let _best_effort = stream.set_nodelay(true);
                Ok(stream.into())
            }
            Listener::Unix(socket) => Ok(socket.listener.accept().await?.0.into()),
        }
    }
}

/// Binds a Unix socket, replacing a stale socket or a placeholder that holds no data.
pub fn bind_unix(path: &str) -> io::Result<UnixSocket> {
    let path = Path::new(path);
    match std::fs::symlink_metadata(path).map(|file| (file.file_type(), file.len())) {
        Ok((kind, _)) if kind.is_dir() => std::fs::remove_dir(path)?,
        Ok((kind, size))
            if kind.is_socket() || kind.is_symlink() || kind.is_file() && size == 0 =>
        {
            std::fs::remove_file(path)?
        }
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    // The path is absolute because the working directory may change before the file is removed.
    Ok(UnixSocket { listener, path: std::path::absolute(path)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stale_unix_socket_is_replaced() {
        let dir = tempfile::TempDir::new().unwrap();
        let path = dir.path().join("a:1");
        let text = path.to_str().unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
        let _inside = runtime.enter();
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        assert!(path.exists());
        drop(bind_unix(text).unwrap());
        assert!(!path.exists());
        std::fs::write(&path, "").unwrap();
        drop(bind_unix(text).unwrap());
        std::fs::create_dir(&path).unwrap();
        drop(bind_unix(text).unwrap());
        // A file with data is never removed.
        std::fs::write(&path, "data").unwrap();
        assert!(bind_unix(text).is_err());
        assert!(path.exists());
    }
}
