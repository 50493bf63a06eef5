//! Sizes the clients' memory budget, and decides which of them may take more of it.
//!
//! A consumer may hold a multiple of the memory that is still free (the dynamic thresholds of
//! Choudhury and Hahne). As the budget fills, the largest consumer therefore stops first and some
//! memory always remains for smaller ones. Consumers never have to be compared with each other.

/// The memory that any connection may hold, even if the budget is exhausted.
const GUARANTEED_BYTES: usize = 64 << 10;
/// Requests up to this size are still granted when larger ones of the same connection are not.
pub const SMALL_BYTES: usize = 32 << 10;

/// Returns the budget of a member that may use `limit`, and needs `own` for itself. A quarter
/// remains for the page cache and for growth between two measurements. Clients always get enough to
/// delete keys.
pub fn budget(limit: usize, own: usize) -> usize {
    (limit / 4 * 3).saturating_sub(own).max(limit / 16)
}

/// Updates the estimate of the member's `own` memory when the process has `used`, and clients have
/// `reserved`. It falls slowly, because reserved memory may not have been allocated yet.
pub fn own_memory(own: usize, used: usize, reserved: usize) -> usize {
    (own - own / 32).clamp(used.saturating_sub(reserved), used)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// A lease renewal, a health check, or data that has arrived anyway. It may exceed the budget a
    /// little.
    Urgent,
    /// A call, the next page of a response, or the next events of a watch stream.
    Ordinary,
    /// A watcher or an open stream. Waiting never frees these, so they must leave memory for their
    /// events.
    Lasting,
    /// Reading ahead of the consumer: more events, pages or requests. This gets the first half of
    /// the budget.
    Ahead,
}

/// The memory in use.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    pub limit: usize,
    /// The memory of all clients that was taken as [`Need::Lasting`], and all other memory.
    pub lasting: usize,
    pub total: usize,
    /// The requesting client's part of `total`.
    pub client: usize,
    /// The requesting connection's part of `lasting` or of `total`, whichever it requests.
    pub connection: usize,
}

impl Usage {
    /// Returns whether the connection may take `bytes` more.
    pub fn allows(&self, bytes: usize, need: Need) -> bool {
        let least = self.limit / 8;
        let limit = self.limit.saturating_sub(self.lasting).max(least);
        // Whatever its size, a request is granted once nothing else is in use.
        let bytes = bytes.min(response_max(limit));
        let connection = self.connection + bytes;
        let free = limit.saturating_sub(self.total + bytes);
        match need {
            // There can be any number of connections, so their guarantees must not add up for good.
            Need::Lasting if self.lasting > self.limit + least => false,
            _ if connection <= GUARANTEED_BYTES => true,
            Need::Urgent => self.total + bytes <= limit + least,
            Need::Ordinary if bytes <= SMALL_BYTES => connection / 64 < free,
            Need::Ordinary => connection / 4 < free && (self.client + bytes) / 7 < free,
            Need::Lasting => connection / 16 < free.min(limit - least),
            Need::Ahead => free >= limit / 2,
        }
    }
}

/// Returns the most memory that one response may need. [`Usage::allows`] grants that once the
/// budget is nearly unused.
pub fn response_max(limit: usize) -> usize {
    limit / 4 * 3
}

/// Chooses the connections to close when others lack memory. `stalled` has the memory that each
/// connection holds because it has stopped reading or sending. The largest are closed until an
/// eighth of the budget is freed.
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
        Usage { limit: 100 * MIB, lasting: 0, total, client, connection }
    }

    #[test]
    fn the_largest_consumer_stops_first() {
        let allows =
            |client, connection| usage(90 * MIB, client, connection).allows(MIB, Need::Ordinary);
        assert!(!allows(50 * MIB, 50 * MIB));
        assert!(!allows(80 * MIB, MIB));
        assert!(allows(10 * MIB, 10 * MIB));
        assert!(usage(90 * MIB, 90 * MIB, 90 * MIB).allows(4096, Need::Ordinary));
        assert!(!usage(51 * MIB, MIB, MIB).allows(4096, Need::Ahead));
    }

    #[test]
    fn an_exhausted_budget_still_serves_small_connections_and_renewals() {
        assert!(usage(200 * MIB, 200 * MIB, 8192).allows(8192, Need::Ordinary));
        assert!(!usage(101 * MIB, 101 * MIB, 90 * MIB).allows(8192, Need::Ordinary));
        assert!(usage(101 * MIB, 101 * MIB, 90 * MIB).allows(8192, Need::Urgent));
        assert!(!usage(100 * MIB, MIB, MIB).allows(512, Need::Lasting));
    }

    #[test]
    fn watchers_leave_capacity_for_their_events() {
        let with = |lasting: usize, connection: usize| Usage {
            lasting: lasting * MIB,
            ..usage(0, 0, connection * MIB)
        };
        assert!(
            with(80, 80).allows(512, Need::Lasting) && !with(83, 83).allows(512, Need::Lasting)
        );
        assert!(with(87, 1).allows(512, Need::Lasting) && !with(88, 1).allows(512, Need::Lasting));
        assert!(
            with(112, 0).allows(512, Need::Lasting) && !with(113, 0).allows(512, Need::Lasting)
        );
        assert!(with(66, 0).allows(4 * MIB, Need::Ahead));
        assert!(with(200, 0).allows(20 * MIB, Need::Ordinary), "the budget has shrunk");
    }

    #[test]
    fn the_largest_response_fits_into_an_unused_budget() {
        assert!(usage(MIB, MIB, MIB).allows(response_max(100 * MIB), Need::Ordinary));
    }

    #[test]
    fn the_budget_is_what_the_member_itself_leaves() {
        assert_eq!([32, 160, 250].map(|own| budget(256, own)), [160, 32, 16]);
        assert_eq!(own_memory(32, 150, 50), 100, "it rises at once");
        assert_eq!(own_memory(100, 40, 0), 40, "and falls with the process");
        assert_eq!(own_memory(96, 96, 80), 93, "but not because of a reservation");
    }

    #[test]
    fn only_as_many_stalled_connections_are_closed_as_needed() {
        let stalled = vec![(MIB, 'a'), (6 * MIB, 'b'), (5 * MIB, 'c'), (100, 'd')];
        assert_eq!(to_close(80 * MIB, stalled.clone()), ['b', 'c']);
        assert_eq!(to_close(800 * MIB, stalled), ['b', 'c', 'a']);
    }
}
