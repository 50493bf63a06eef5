//! A load of unary calls by many clients.

use crate::{
    grpc::{CallError, Channel, Keep, Method, Target},
    load::{Fleet, Limit, Load, Recorder, Run, drive},
};
use anyhow::{Result, bail, ensure};
use bytes::{Bytes, BytesMut};
use std::{cell::RefCell, rc::Rc, time::Duration};
use tokio::task::JoinSet;

/// A client pauses this long after an error response, so that errors do not dominate the load.
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_millis(1);
/// The increment by which the buffer of outgoing messages grows. The allocator is slow for larger
/// blocks.
const MESSAGE_BUFFER_BYTES: usize = 32 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    pub(crate) method: Method,
    /// A number that is passed to [`Requests::responded`] with the response.
    pub(crate) ticket: u64,
}

/// Generates the requests of a load. All clients share one generator.
pub(crate) trait Requests {
    /// Appends the next request's framed message to `message`.
    fn next(&mut self, message: &mut BytesMut) -> Call;

    /// Returns whether [`Requests::responded`] needs the responses.
    fn keep(&self) -> Keep {
        Keep::Nothing
    }

    /// Handles the response to the request with `ticket`.
    fn responded(
        &mut self,
        ticket: u64,
        reply: Bytes,
        recorder: &mut Recorder,
    ) -> Result<(), CallError> {
        let _ = (ticket, reply, recorder);
        Ok(())
    }
}

/// A load of `clients` clients, each with one request in flight.
pub(crate) struct UnaryLoad {
    requests: Rc<RefCell<dyn Requests>>,
    message: Rc<RefCell<BytesMut>>,
    clients: usize,
}

impl UnaryLoad {
    pub(crate) fn new(requests: impl Requests + 'static, clients: usize) -> Self {
        let requests = Rc::new(RefCell::new(requests));
        Self { requests, message: Rc::default(), clients }
    }
}

impl Load for UnaryLoad {
    fn spawn(&mut self, fleet: &Fleet, run: &Rc<Run>, clients: &mut JoinSet<()>) {
        for index in 0..self.clients {
            let channel = fleet.channel(index);
            let requests = Rc::clone(&self.requests);
            let message = Rc::clone(&self.message);
            let run = Rc::clone(run);
            clients.spawn_local(async move { client(channel, &requests, &message, &run).await });
        }
    }
}

/// Sends one request after another until the load is over or the connection fails.
async fn client(
    mut channel: Channel,
    requests: &RefCell<dyn Requests>,
    message: &RefCell<BytesMut>,
    run: &Run,
) {
    let keep = requests.borrow().keep();
    while let Some(start) = run.pacer.next_start().await {
        let (call, framed) = {
            let mut message = message.borrow_mut();
            if message.capacity() == 0 {
                message.reserve(MESSAGE_BUFFER_BYTES);
            }
            let call = requests.borrow_mut().next(&mut message);
            (call, message.split().freeze())
        };
        let outcome = channel.unary(call.method, framed, keep).await;
        let outcome = outcome.and_then(|reply| {
            if keep == Keep::Message {
                let mut recorder = run.recorder.borrow_mut();
                requests.borrow_mut().responded(call.ticket, reply.message, &mut recorder)?;
            }
            Ok(reply.bytes)
        });
        match outcome {
            Ok(bytes) => run.done(start, bytes),
            Err(failure @ CallError::Transport(_)) => return run.failed(failure),
            Err(failure) => {
                run.failed(failure);
                tokio::time::sleep(PAUSE_AFTER_REFUSAL).await;
            }
        }
    }
}

/// Writes the keys or leases that a measurement needs.
#[derive(Clone, Copy)]
pub(crate) struct Filling<'a> {
    pub(crate) targets: &'a [Target],
    pub(crate) connections: usize,
    /// The fill fails if no request completes for this long.
    pub(crate) stall: Duration,
}

impl Filling<'_> {
    /// Sends `total` requests from `clients` concurrent clients. Fails if any request fails.
    pub(crate) async fn run(
        self,
        requests: impl Requests + 'static,
        clients: usize,
        total: u64,
    ) -> Result<()> {
        ensure!(total > 0, "there are no keys to write");
        let fleet = Fleet::connect(self.targets, self.connections).await?;
        let run = Run::begin(Limit::of_total(total), None)?;
        drive(&mut UnaryLoad::new(requests, clients), &fleet, &run, self.stall, "fill").await;
        if let Some(error) = run.outcome().errors.first() {
            bail!("failed to write the initial keys: {error}");
        }
        Ok(())
    }
}
