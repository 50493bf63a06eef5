//! Decides which clients and connections may take more of the shared memory budget.
//!
//! A consumer may hold a multiple of the memory that is still free (the dynamic thresholds of
//! Choudhury and Hahne). As the budget fills, the largest consumer therefore stops first and some
//! memory always remains for smaller ones. Consumers never have to be compared with each other.

/// The memory that any connection may hold, even if the budget is exhausted.
const GUARANTEED_BYTES: usize = 64 << 10;
/// Requests up to this size are still granted when larger ones of the same connection are not.
pub const SMALL_BYTES: usize = 32 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// A lease renewal or a health check. These may exceed the budget by a sixteenth.
    Urgent,
    /// A request, a response, or the next events of a watch stream.
    Ordinary,
    /// A watcher or an open stream, which may last forever without stalling.
    Lasting,
    /// More events for a watch stream that has not sent the previous ones. They can be read from
    /// history later, so they get only the first half of what watchers and streams leave.
    Backlog,
}

/// The memory in use, including the bytes that are being requested.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    pub limit: usize,
    /// The memory of all clients.
    pub total: usize,
    /// The memory of the requesting client.
    pub client: usize,
    /// The memory of the requesting connection.
    pub connection: usize,
}

/// The parts of the corresponding fields of [`Usage`] that were taken as [`Need::Lasting`].
#[derive(Clone, Copy, Debug)]
pub struct Lasting {
    pub total: usize,
    pub client: usize,
    pub connection: usize,
}

impl Usage {
    /// Like [`Usage::allows`], where some of the memory is `lasting`. That may take seven eighths of the
    /// budget. All other needs share the rest as if it were the whole budget, so that a connection's
    /// watchers do not count against their own events.
    pub fn allows_alongside(&self, lasting: Lasting, bytes: usize, need: Need) -> bool {
        if need == Need::Lasting {
            let fits = lasting.total + bytes <= self.limit / 8 * 7;
            return (fits || self.connection <= GUARANTEED_BYTES) && self.allows(bytes, need);
        }
        let rest = Usage {
            limit: self.limit.saturating_sub(lasting.total).max(self.limit / 8),
            total: self.total.saturating_sub(lasting.total),
            client: self.client.saturating_sub(lasting.client),
            connection: self.connection.saturating_sub(lasting.connection),
        };
        rest.allows(bytes, need)
    }

    pub fn allows(&self, bytes: usize, need: Need) -> bool {
        if self.connection <= GUARANTEED_BYTES {
            return true;
        }
        let free = self.limit.saturating_sub(self.total);
        if need == Need::Backlog && free < self.limit / 2 {
            return false;
        }
        if need == Need::Urgent {
            return self.total <= self.limit.saturating_add(self.limit / 16);
        }
        if need == Need::Lasting {
            return self.connection / 2 < free && self.client / 3 < free;
        }
        if bytes <= SMALL_BYTES {
            return self.connection / 64 < free;
        }
        self.connection / 4 < free && self.client / 7 < free
    }
}

/// Returns the most memory that one response may need. [`Usage::allows`] grants that once the budget is
/// nearly unused.
pub fn response_max(limit: usize) -> usize {
    limit / 4 * 3
}

/// Chooses the connections to close when others lack memory. `stalled` has the memory that each connection
/// holds because it has stopped reading or sending. The largest are closed until an eighth of the budget is freed.
pub fn to_close<T>(limit: usize, mut stalled: Vec<(usize, T)>) -> Vec<T> {
    stalled.sort_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
    let mut freed = 0;
    let needed = stalled.into_iter().take_while(|(bytes, _)| {
        let is_needed = freed < limit / 8 && *bytes > GUARANTEED_BYTES;
        freed += bytes;
        is_needed
    });
    needed.map(|(_, connection)| connection).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn usage(total: usize, client: usize, connection: usize) -> Usage {
        Usage { limit: 100 * MIB, total, client, connection }
    }

    #[test]
    fn the_largest_consumer_stops_first() {
        let allows =
            |client, connection| usage(90 * MIB, client, connection).allows(MIB, Need::Ordinary);
        assert!(!allows(50 * MIB, 50 * MIB));
        assert!(!allows(80 * MIB, MIB));
        assert!(allows(10 * MIB, 10 * MIB));
        assert!(usage(90 * MIB, 90 * MIB, 90 * MIB).allows(4096, Need::Ordinary));
        assert!(!usage(51 * MIB, MIB, MIB).allows(4096, Need::Backlog));
    }

    #[test]
    fn an_exhausted_budget_still_serves_small_connections_and_renewals() {
        assert!(usage(200 * MIB, 200 * MIB, 8192).allows(8192, Need::Ordinary));
        assert!(!usage(101 * MIB, 101 * MIB, 90 * MIB).allows(8192, Need::Ordinary));
        assert!(usage(101 * MIB, 101 * MIB, 90 * MIB).allows(8192, Need::Urgent));
        assert!(!usage(70 * MIB, 70 * MIB, 70 * MIB).allows(512, Need::Lasting));
    }

    #[test]
    fn watchers_leave_capacity_for_their_events() {
        let allows = |mebibytes: usize, connection: usize, bytes, need| {
            let total = mebibytes * MIB;
            let lasting = Lasting { total, client: connection, connection };
            let usage = usage(total + bytes, connection + bytes, connection + bytes);
            usage.allows_alongside(lasting, bytes, need)
        };
        assert!(allows(66, 66 * MIB, 4 * MIB, Need::Backlog));
        assert!(allows(87, 66 * MIB, 7 * MIB, Need::Ordinary));
        assert!(allows(87, MIB, 512, Need::Lasting));
        assert!(!allows(88, MIB, 512, Need::Lasting));
    }

    #[test]
    fn the_largest_response_fits_into_an_unused_budget() {
        let bytes = response_max(100 * MIB);
        assert!(usage(bytes + MIB, bytes + MIB, bytes + MIB).allows(bytes, Need::Ordinary));
    }

    #[test]
    fn only_as_many_stalled_connections_are_closed_as_needed() {
        let stalled = vec![(MIB, 'a'), (6 * MIB, 'b'), (5 * MIB, 'c'), (100, 'd')];
        assert_eq!(to_close(80 * MIB, stalled.clone()), ['b', 'c']);
        assert_eq!(to_close(800 * MIB, stalled), ['b', 'c', 'a']);
    }
}
