//! A simulated host: a transport, its listener, and a member that only reports to the ledger.

use std::{
    cell::{Cell, RefCell},
    future::poll_fn,
    io,
    net::{IpAddr, Ipv4Addr},
    rc::Rc,
    sync::Arc,
    task::Poll,
    time::Duration,
};

use api::{
    ids::{ClusterId, MemberId, RaftIndex},
    raftpb::Message,
};
use bytes::Bytes;
use rafthttp::{
    Body, Config, Dial, Served, Sink, SnapshotReceiver, SnapshotWriter, Timing, Transport,
    Versions,
    dial::{BoxIo, Dialing},
    serve_connection,
    url::PeerUrl,
};
use rand::RngExt;
use tokio::{
    runtime::Handle,
    task::JoinHandle,
    time::{sleep, timeout},
};
use turmoil::net::{TcpListener, TcpStream};

use super::{
    socket::Socket,
    world::{Link, MEMBERS, Shared},
};

pub(crate) const PORT: u16 = 2380;
/// etcd's limit with the default election timeout.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Replaces the response to a probe, whose length depends on the wall clock.
const PROBE_RESPONSE: &str = "{\"OK\":true,\"Now\":\"2020-01-01T00:00:00Z\"}\n";

/// The address of a member on the simulated network.
pub(crate) fn address(member: u64) -> IpAddr {
    Ipv4Addr::new(192, 0, 2, member as u8).into()
}

pub(crate) fn url(member: u64, port: u16) -> String {
    format!("http://{}:{port}", address(member))
}

fn member_at(ip: IpAddr) -> u64 {
    MEMBERS.into_iter().find(|member| address(*member) == ip).expect("every host is a member")
}

/// What the scenario keeps of a host across its restarts.
#[derive(Default)]
pub(crate) struct Host {
    /// The transport, while the host runs.
    pub(crate) transport: RefCell<Option<Transport>>,
    /// Whether a crash leaves the host's connections open at their other ends.
    pub(crate) loses_power: Cell<bool>,
}

/// Closes the sockets of a process that was killed. turmoil drops this after all other tasks.
struct Kernel(Shared, Rc<Host>);

impl Drop for Kernel {
    fn drop(&mut self) {
        if !self.1.loses_power.get() {
            self.0.lock().orphans.clear();
        }
    }
}

/// Runs a member until its host crashes.
pub(crate) async fn run(id: u64, world: Shared, host: Rc<Host>) -> turmoil::Result {
    let _kernel = Kernel(world.clone(), host.clone());
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).await?;
    let member = Arc::new(Member { id, world: world.clone() });
    let config = Config {
        member: MemberId(id),
        cluster: ClusterId(0xc1),
        versions: Versions::default(),
        peer_urls: vec![url(id, PORT)],
        dial: member.clone(),
        runtime: Handle::current(),
        stream_bytes_max: rafthttp::config::STREAM_BYTES_MAX,
        timing: Timing::default(),
    };
    let transport = Transport::new(config, member);
    for peer in MEMBERS.into_iter().filter(|peer| *peer != id) {
        transport.add_peer(MemberId(peer), &[url(peer, PORT)])?;
    }
    host.transport.replace(Some(transport.clone()));
    loop {
        let (stream, remote) = listener.accept().await?;
        let link = (member_at(remote.ip()), id);
        let socket = Socket::new(&world, link, stream);
        tokio::spawn(serve(world.clone(), transport.clone(), link, socket));
    }
}

async fn serve(world: Shared, transport: Transport, link: Link, socket: Socket) {
    let respond = |request: http::Request<_>| {
        let world = world.clone();
        let transport = transport.clone();
        async move {
            let path = request.uri().path().to_owned();
            let Served::Response(mut response) = transport.serve(request).await else {
                panic!("the transport does not serve its own request for {path}");
            };
            let mut world = world.lock();
            let kind = match path.as_str() {
                "/raft" => "post served",
                "/raft/snapshot" => "snapshot served",
                "/raft/probing" => {
                    *response.body_mut() = Body::full(PROBE_RESPONSE);
                    "probe served"
                }
                _ => {
                    world.streams_requested += 1;
                    "stream requested"
                }
            };
            world.note(kind, (link, path, response.status()));
            response
        }
    };
    let stalled = Timing::default().stalled;
    let _broken = serve_connection(socket, stalled, respond, std::future::pending()).await;
}

struct Member {
    id: u64,
    world: Shared,
}

impl Dial for Member {
    fn dial<'a>(&'a self, url: &'a PeerUrl) -> Dialing<'a> {
        Box::pin(async move {
            let ip: IpAddr = url.host().parse().map_err(io::Error::other)?;
            let stream = timeout(DIAL_TIMEOUT, TcpStream::connect((ip, url.port()?))).await??;
            Ok(Box::new(Socket::new(&self.world, (member_at(ip), self.id), stream)) as BoxIo)
        })
    }
}

impl Sink for Member {
    fn message(&self, message: Message) -> bool {
        let mut world = self.world.lock();
        let is_full = world.fault(0.01);
        let kind = if is_full { "inbox full" } else { "delivered" };
        world.note(kind, ((message.from, self.id), message.r#type(), message.commit));
        let checked = world.ledger.deliver(self.id, &message);
        world.check(checked);
        !is_full
    }

    fn unreachable(&self, peer: MemberId) {
        let mut world = self.world.lock();
        let link = (self.id, peer.0);
        if !world.down.contains(&self.id) {
            *world.unreachable.entry(link).or_default() += 1;
            world.note("unreachable", link);
        }
    }

    fn snapshot_status(&self, peer: MemberId, ok: bool) {
        let mut world = self.world.lock();
        let link = (self.id, peer.0);
        if !world.down.contains(&self.id) {
            let checked = world.ledger.status(link, ok).map(|kind| world.note(kind, link));
            world.check(checked);
        }
    }

    fn removed(&self, _peer: MemberId) {
        self.world.lock().check(Err(format!("member {} was wrongly reported as removed", self.id)));
    }

    fn is_removed(&self, _peer: MemberId) -> bool {
        false
    }

    fn receive_snapshot(
        &self,
        from: MemberId,
        index: RaftIndex,
    ) -> io::Result<Box<dyn SnapshotReceiver>> {
        self.world.lock().open_files += 1;
        let world = self.world.clone();
        let link = (from.0, self.id);
        let file = File { world, link, index: index.0, bytes: Vec::new(), saved: false };
        file.access_disk(0.05)?;
        Ok(Box::new(file))
    }

    /// Runs the writer as a task. On a slow disk, it only makes progress from time to time.
    fn spawn_snapshot_writer(&self, mut writer: SnapshotWriter) -> JoinHandle<io::Result<u64>> {
        let world = self.world.clone();
        let is_slow = world.lock().fault(0.3);
        let delay = Duration::from_millis(world.lock().rng.random_range(10..2000));
        tokio::spawn(async move {
            while is_slow && world.lock().has_faults() {
                sleep(delay).await;
                if let Poll::Ready(size) = poll_fn(|cx| Poll::Ready(writer.as_mut().poll(cx))).await
                {
                    return size;
                }
            }
            writer.await
        })
    }
}

/// The temporary file of an incoming snapshot.
struct File {
    world: Shared,
    link: Link,
    index: u64,
    bytes: Vec<u8>,
    saved: bool,
}

impl File {
    fn access_disk(&self, failure_rate: f64) -> io::Result<()> {
        let mut world = self.world.lock();
        if world.fault(failure_rate) {
            world.note("disk error", (self.link, self.index));
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }
}

impl SnapshotReceiver for File {
    fn write(&mut self, chunk: Bytes) -> io::Result<()> {
        self.access_disk(0.005)?;
        self.bytes.extend_from_slice(&chunk);
        Ok(())
    }

    fn finish(mut self: Box<Self>) -> io::Result<()> {
        self.access_disk(0.05)?;
        self.saved = true;
        let mut world = self.world.lock();
        let checked = world.ledger.save(self.link, self.index, &self.bytes);
        world.check(checked);
        Ok(())
    }
}

impl Drop for File {
    fn drop(&mut self) {
        let mut world = self.world.lock();
        world.open_files -= 1;
        if !world.down.contains(&self.link.1) {
            let kind = if self.saved { "snapshot saved" } else { "snapshot discarded" };
            world.note(kind, (self.link, self.index, self.bytes.len()));
        }
    }
}
