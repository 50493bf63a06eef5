//! A simulated socket that splits reads and writes anywhere, and is cut or stalls at a drawn byte.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use rand::RngExt;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};
use turmoil::net::TcpStream;

use super::world::{Link, Shared, World, any_magnitude, pick};

#[derive(Clone, Copy, PartialEq)]
enum Direction {
    Read,
    Write,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Effect {
    /// The connection is closed, and reads fail.
    Reset,
    /// The connection is closed, and reads return the end of the stream.
    Close,
    Stall,
}

/// A fault that takes effect once `bytes` more bytes have passed in its direction.
#[derive(Clone, Copy)]
struct Fault {
    direction: Direction,
    bytes: usize,
    effect: Effect,
}

pub(crate) struct Socket {
    world: Shared,
    number: u64,
    /// The link that this socket reads from.
    link: Link,
    /// The connection, or how it was cut.
    stream: Result<TcpStream, Effect>,
    fault: Option<Fault>,
    /// The end of the current stall, for each direction.
    stalls: [Option<Pin<Box<Sleep>>>; 2],
}

impl Socket {
    pub(crate) fn new(shared: &Shared, link: Link, stream: TcpStream) -> Socket {
        let world = &mut *shared.lock();
        world.sockets_opened += 1;
        let fault = world.fault(world.profile.socket_fault_rate).then(|| {
            let rng = &mut world.rng;
            Fault {
                direction: pick(rng, &[Direction::Read, Direction::Write]),
                // Half of the faults hit the first few requests and responses.
                bytes: if rng.random() {
                    rng.random_range(0..1000)
                } else {
                    any_magnitude(rng, 22)
                },
                effect: pick(rng, &[Effect::Reset, Effect::Close, Effect::Stall]),
            }
        });
        let number = world.sockets_opened;
        let world = shared.clone();
        Socket { world, number, link, stream: Ok(stream), fault, stalls: [None, None] }
    }

    /// Applies the faults that are due, and returns how many bytes may pass now.
    fn poll_allowance(&mut self, cx: &mut Context<'_>, direction: Direction) -> Poll<usize> {
        let shared = self.world.clone();
        let world = &mut *shared.lock();
        if !world.has_faults() {
            self.fault = None;
        }
        let mut stall_end = self.apply_due_fault(world, direction);
        if direction == Direction::Read {
            stall_end = stall_end.max(world.stalls.get(&self.link).copied());
        }
        let stall = &mut self.stalls[direction as usize];
        if let Some(end) = stall_end.filter(|end| *end > world.now) {
            stall.get_or_insert_with(|| Box::pin(sleep(end - world.now)));
        }
        if let Some(timer) = stall {
            ready!(timer.as_mut().poll(cx));
            *stall = None;
        }
        let mut bytes = world.profile.segment_bytes;
        if world.fault(0.25) {
            bytes = bytes.min(1 + any_magnitude(&mut world.rng, 14));
        }
        let fault = self.fault.filter(|fault| fault.direction == direction);
        Poll::Ready(fault.map_or(bytes, |fault| fault.bytes.min(bytes)))
    }

    /// Cuts the connection, or returns the end of a stall, if the fault's byte has been reached.
    fn apply_due_fault(&mut self, world: &mut World, direction: Direction) -> Option<Duration> {
        let fault = self.fault.take_if(|fault| fault.direction == direction && fault.bytes == 0)?;
        let kind = match (fault.effect, direction) {
            (Effect::Stall, _) => "socket stalled",
            (_, Direction::Read) => "cut while reading",
            (_, Direction::Write) => "cut while writing",
        };
        world.note(kind, (self.link, self.number, fault.effect));
        if fault.effect == Effect::Stall {
            return Some(world.fault_end());
        }
        self.stream = Err(fault.effect);
        None
    }

    fn count(&mut self, direction: Direction, bytes: usize) {
        if let Some(fault) = self.fault.as_mut().filter(|fault| fault.direction == direction) {
            fault.bytes -= bytes;
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let allowed = ready!(self.poll_allowance(cx, Direction::Read)).min(buf.remaining());
        let stream = match &mut self.stream {
            Ok(stream) => stream,
            Err(Effect::Close) => return Poll::Ready(Ok(())),
            Err(_) => return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
        };
        let mut part = ReadBuf::new(buf.initialize_unfilled_to(allowed));
        ready!(Pin::new(stream).poll_read(cx, &mut part))?;
        let bytes = part.filled().len();
        buf.advance(bytes);
        self.count(Direction::Read, bytes);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let allowed = ready!(self.poll_allowance(cx, Direction::Write));
        let stream =
            self.stream.as_mut().map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))?;
        let mut segment = Vec::new();
        for buf in bufs {
            segment.extend_from_slice(&buf[..buf.len().min(allowed - segment.len())]);
        }
        let bytes = ready!(Pin::new(stream).poll_write(cx, &segment))?;
        self.count(Direction::Write, bytes);
        Poll::Ready(Ok(bytes))
    }

    fn is_write_vectored(&self) -> bool {
        self.world.lock().profile.vectored
    }

    fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.stream {
            Ok(stream) => Pin::new(stream).poll_shutdown(cx),
            Err(_) => Poll::Ready(Ok(())),
        }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let mut world = self.world.lock();
        world.sockets_closed += 1;
        if world.down.contains(&self.link.1)
            && let Ok(stream) = std::mem::replace(&mut self.stream, Err(Effect::Close))
        {
            world.orphans.insert(self.number, stream);
        }
    }
}
