//! Makes a long response wait for the memory of its sort and of its pages.
//!
//! Such a response holds its request, its sorted keys or a part of a page while it waits, and its
//! client may read nothing else until it has arrived. Waiting alone may therefore never free any
//! memory. There are two ways out:
//!
//! - On each connection, the oldest response of each method takes its memory from a lane outside
//!   the budget. That serves a client that reads its responses all at once, or in the order of its
//!   calls.
//! - The waiting responses of a connection fail once none of its responses has moved for
//!   [`STUCK`].

use std::{
    borrow::Cow,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use member_core::fair::memory::Need;
use tokio::{
    sync::OwnedSemaphorePermit,
    time::{Instant, sleep},
};

use super::{
    budget::{Key, LANE_PARTS, RETRY, lane_bytes},
    reservation::Reservation,
};
use crate::{
    calls::{Client, Clients, Connection, Record},
    common::RpcError,
};

/// How long the responses of a connection wait while none of them gets memory. It is long, because
/// the client may only be busy with what it has received.
pub(super) const STUCK: Duration = Duration::from_secs(60);

/// The call that a response belongs to.
#[derive(Clone)]
pub(crate) struct Origin {
    pub(crate) client: Arc<Client>,
    method: Cow<'static, str>,
    began: std::time::Instant,
}

impl Origin {
    pub(crate) fn of(call: &Record) -> Origin {
        Origin { client: call.client().clone(), method: call.method.clone(), began: call.began }
    }
}

/// A response that is read while it is sent. It is known to its connection until this is dropped.
pub(crate) struct LongResponse {
    connection: Arc<Connection>,
    key: Key,
    /// Its place in the lane. It lasts until the budget has room again, because the memory that was
    /// taken may too.
    lane: Option<OwnedSemaphorePermit>,
}

impl LongResponse {
    /// Begins a response that reads at `revision`.
    pub(crate) fn new(connection: &Arc<Connection>, call: &Origin, revision: i64) -> LongResponse {
        let mut open = connection.account.responses.lock();
        let key = (call.method.clone(), call.began, open.next_number);
        open.next_number += 1;
        open.all.insert(key.clone(), (call.client.clone(), revision));
        LongResponse { connection: connection.clone(), key, lane: None }
    }

    /// Reserves memory that the client does not wait for yet, if there is plenty.
    pub(crate) fn try_reserve_ahead(&mut self, bytes: usize) -> Option<Reservation> {
        self.reserve_in_budget(bytes, Need::Ahead).inspect(|_| self.note_move())
    }

    /// Gives up its place in the lane, which two responses could otherwise keep from each other.
    /// The response must have freed the memory that it took there.
    pub(crate) fn leave_lane(&mut self) {
        self.lane = None;
    }

    fn reserve_in_budget(&mut self, bytes: usize, need: Need) -> Option<Reservation> {
        self.connection.try_reserve(bytes, need).inspect(|_| self.leave_lane())
    }

    /// Waits for memory without which the response cannot continue.
    pub(crate) async fn reserve(&mut self, bytes: usize) -> Result<Reservation, RpcError> {
        let mut last_move = (self.moves(), Instant::now());
        loop {
            let memory = self.reserve_in_budget(bytes, Need::Ordinary);
            if let Some(memory) = memory.or_else(|| self.reserve_in_lane(bytes)) {
                self.note_move();
                return Ok(memory);
            }
            let moves = self.moves();
            if moves != last_move.0 {
                last_move = (moves, Instant::now());
            } else if last_move.1.elapsed() >= STUCK {
                return Err(self.connection.refuse_memory(
                    "the member is short of memory, and no large response on this connection has \
                     advanced for a minute; read the open ones before the later ones, or request \
                     fewer at a time",
                ));
            }
            sleep(RETRY).await;
        }
    }

    fn moves(&self) -> usize {
        self.connection.account.response_moves.load(Relaxed)
    }

    fn note_move(&self) {
        self.connection.account.response_moves.fetch_add(1, Relaxed);
    }

    fn reserve_in_lane(&mut self, bytes: usize) -> Option<Reservation> {
        let budget = &self.connection.clients.budget;
        let width = lane_bytes(&budget.limits);
        // Something that is wider than the lane must at least fit into the whole budget.
        if !self.is_oldest() || bytes > width && !self.connection.could_take(bytes, 0, Need::Urgent)
        {
            return None;
        }
        // The last page may be unsent while the next one is read.
        let parts = ((2 * bytes).min(width) as u64 * LANE_PARTS as u64 / width as u64) as usize;
        let held = self.lane.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let lacking = parts.saturating_sub(held) as u32;
        let mut lane = budget.response_lane.clone().try_acquire_many_owned(lacking).ok()?;
        if let Some(held) = self.lane.take() {
            lane.merge(held);
        }
        self.lane = Some(lane);
        Some(self.connection.hold(bytes))
    }

    fn is_oldest(&self) -> bool {
        let open = self.connection.account.responses.lock();
        let before = open.all.range(..&self.key).next_back();
        before.is_none_or(|((method, ..), _)| *method != self.key.0)
    }
}

impl Drop for LongResponse {
    fn drop(&mut self) {
        self.connection.account.responses.lock().all.remove(&self.key);
    }
}

impl Clients {
    /// Returns the client and the method of the response that reads the oldest of these revisions.
    pub(crate) fn oldest_reader(
        &self,
        revisions: std::ops::Range<i64>,
    ) -> Option<(Arc<Client>, Cow<'static, str>)> {
        let oldest_of = |connection: Arc<Connection>| {
            let open = connection.account.responses.lock();
            let readers = open.all.iter().filter(|(_, (_, at))| revisions.contains(at));
            let ((method, ..), (client, at)) = readers.min_by_key(|(_, (_, at))| *at)?;
            Some((*at, client.clone(), method.clone()))
        };
        let all = self.connections().into_iter().filter_map(oldest_of);
        all.min_by_key(|(at, ..)| *at).map(|(_, client, method)| (client, method))
    }
}
