//! The threads of a member: each runs one of the pure machines below and executes what they ask
//! for. Only here are clocks read, disks synced and results handed from thread to thread.
//!
//! ```text
//! services -> [node inbox] -> node thread -> [wal inbox] -> wal thread (write + fdatasync)
//!                  ^------------ persisted -----------------'
//!             node thread -> [apply inbox] -> apply thread -> waiters    (alone: itself)
//!                                               |-> [watch inbox] -> watch thread -> streams
//!                                               '-> window -> storage thread -> LMDB
//! ```

pub mod apply_loop;
pub mod backlog;
pub mod checkpoint_loop;
pub mod compaction;
pub mod events;
pub mod lease_loop;
pub mod loan;
pub mod node_loop;
pub mod outlet;
pub mod snapshots;
pub mod spread;
pub mod storage_loop;
pub mod wal_loop;
pub mod watch_loop;

pub(crate) use events::NodeEvent;
pub use events::WatchCommand;
