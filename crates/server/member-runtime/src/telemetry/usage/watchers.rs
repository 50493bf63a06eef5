//! Attributes watchers and their events to clients and prefixes.

use std::sync::Arc;

use api::{error::Error, prefix, range::KeyRange};
use watch::delivery::{Delivery, StreamId};

use super::{sketch::Counts, tally::Usage};
use crate::{
    calls::{self, Connection, Cost},
    telemetry::observers::Observers,
};

/// The accounting of one watch stream. The stream has its client's name while this exists.
pub struct WatchStream {
    observers: Arc<Observers>,
    connection: Option<Arc<Connection>>,
    stream: StreamId,
}

impl WatchStream {
    /// Begins the accounting of the stream that the current call opens.
    pub fn new(observers: Arc<Observers>, stream: StreamId) -> WatchStream {
        WatchStream { observers, connection: calls::note(|call| call.connection.clone()), stream }
    }

    /// Records a watch request by `user`, and the error if it was denied.
    pub fn watches(&self, user: &str, range: &KeyRange, denied: Option<Error>) {
        let Some(connection) = &self.connection else { return };
        let client = connection.client_of(user);
        let usage = &self.observers.usage;
        usage.streams.lock().insert(self.stream, client.name.clone());
        let cost = Cost::default().micros();
        let counts = Counts { requests: 1, bytes: 0, cost, errors: denied.is_some().into() };
        let who = (&client.name, "Watch/Watch");
        let prefix = prefix::group(range.start());
        usage.meter.add(usage.clock.now_ms(), Some(who), Some(prefix), counts);
        self.observers.audit.watcher((connection, &client.name), range, denied);
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.observers.usage.streams.lock().remove(&self.stream);
    }
}

impl Usage {
    /// Counts events for the prefix of their first key. The stream's record counts them for its
    /// client.
    pub fn delivered(&self, delivery: &Delivery) {
        let Delivery::Events { events, .. } = delivery else { return };
        let Some(kv) = events.first().and_then(|event| event.kv.as_ref()) else { return };
        let bytes = delivery.size() as u64;
        let cost = Cost { bytes_out: bytes, ..Cost::default() }.micros();
        let counts = Counts { bytes, cost, ..Counts::default() };
        self.meter.add(self.clock.now_ms(), None, Some(prefix::group(kv.leading_key())), counts);
    }
}
