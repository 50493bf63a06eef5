//! Three members that make only the system calls which replication needs.
//!
//! They are threads that talk over loopback TCP. They have no TLS, checksums, backend, heartbeats
//! or commit messages, and they do not batch, so they are a floor only while requests rarely
//! overlap.

use std::{
    fs::File,
    io::{self, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    os::unix::fs::FileExt as _,
    path::Path,
};

use rustix::event::{PollFd, PollFlags, poll};

const BLOCK_BYTES: usize = 4096;
const WAL_BLOCKS: usize = 1024;

/// A ring of blocks that were written before, so that the file system has no allocation to record.
/// Each entry starts a new block, so that its sync writes only one.
struct Wal {
    file: File,
    entries: usize,
}

impl Wal {
    fn create(dir: &Path, member: usize) -> io::Result<Wal> {
        // The load generator finds the device by this extension.
        let mut file = File::create(dir.join(format!("{member}.wal")))?;
        // Larger writes would create large folios in the page cache, which cost more to sync.
        (0..WAL_BLOCKS).try_for_each(|_| file.write_all(&[0; BLOCK_BYTES]))?;
        file.sync_all()?;
        Ok(Wal { file, entries: 0 })
    }

    fn append(&mut self, entry: &[u8]) -> io::Result<()> {
        self.file.write_all_at(entry, (self.entries % WAL_BLOCKS * BLOCK_BYTES) as u64)?;
        self.entries += 1;
        self.file.sync_data()
    }
}

/// The leader's connection to a follower. A message is a length and an entry, which is empty for a
/// read. The follower acknowledges each message with one byte.
struct Peer {
    stream: TcpStream,
    unacknowledged: usize,
}

impl Peer {
    fn start(wal: Wal) -> io::Result<Peer> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let stream = TcpStream::connect(listener.local_addr()?)?;
        stream.set_nodelay(true)?;
        let (accepted, _) = listener.accept()?;
        std::thread::spawn(move || follow(&accepted, wal));
        Ok(Peer { stream, unacknowledged: 0 })
    }

    fn send(&mut self, entry: &[u8]) -> io::Result<()> {
        self.unacknowledged += 1;
        self.stream.write_all(&[&entry.len().to_ne_bytes(), entry].concat())
    }

    fn receive(&mut self) -> io::Result<()> {
        self.stream.read_exact(&mut [0])?;
        self.unacknowledged -= 1;
        Ok(())
    }
}

/// Runs a follower. An error closes its connection, which fails the leader's requests.
fn follow(mut stream: &TcpStream, mut wal: Wal) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    let mut length = [0; size_of::<usize>()];
    let mut buffer = [0; BLOCK_BYTES];
    loop {
        reader.read_exact(&mut length)?;
        let entry = &mut buffer[..usize::from_ne_bytes(length)];
        if !entry.is_empty() {
            reader.read_exact(entry)?;
            wal.append(entry)?;
        }
        stream.write_all(&[0])?;
    }
}

/// The leader, which runs on the thread that calls it.
pub(crate) struct Leader {
    wal: Wal,
    peers: [Peer; 2],
}

impl Leader {
    /// Creates three WALs in `dir`, and starts the followers.
    pub(crate) fn start(dir: &Path) -> io::Result<Leader> {
        let peer = |member| Peer::start(Wal::create(dir, member)?);
        Ok(Leader { wal: Wal::create(dir, 0)?, peers: [peer(1)?, peer(2)?] })
    }

    /// Sends an entry of at most one block to both followers, and returns when the leader and the
    /// faster follower have synced it.
    pub(crate) fn write(&mut self, entry: &[u8]) -> io::Result<()> {
        self.peers.iter_mut().try_for_each(|peer| peer.send(entry))?;
        self.wal.append(entry)?;
        while self.peers.iter().all(|peer| peer.unacknowledged > 0) {
            let mut polled =
                self.peers.each_ref().map(|peer| PollFd::new(&peer.stream, PollFlags::IN));
            poll(&mut polled, None)?;
            let ready = polled.map(|polled| !polled.revents().is_empty());
            for (peer, is_ready) in self.peers.iter_mut().zip(ready) {
                if is_ready {
                    peer.receive()?;
                }
            }
        }
        Ok(())
    }

    /// Confirms the leadership for a linearizable read. One follower is enough for a quorum.
    pub(crate) fn confirm(&mut self) -> io::Result<()> {
        let peer = &mut self.peers[0];
        peer.send(&[])?;
        while peer.unacknowledged > 0 {
            peer.receive()?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_returns_after_a_quorum_has_it() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let mut leader = Leader::start(dir.path())?;
        for number in 0..20 {
            let entry = [number + 1; 100];
            leader.write(&entry)?;
            let mut copies = 0;
            for member in 0..3 {
                let mut found = [0; 100];
                File::open(dir.path().join(format!("{member}.wal")))?
                    .read_exact_at(&mut found, u64::from(number) * BLOCK_BYTES as u64)?;
                copies += usize::from(found == entry);
            }
            assert!(copies >= 2, "entry {number} has {copies} copies");
            assert!(leader.peers.iter().any(|peer| peer.unacknowledged == 0));
            leader.confirm()?;
        }
        Ok(())
    }
}
