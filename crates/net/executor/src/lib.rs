//! The threads that serve connections, and the pools for slow work.
//!
//! Each thread of [`Cores`] has its own runtime and owns its connections. A connection with a large
//! response moves to a background thread until the response is sent ([`LargeResponse`]). Other
//! threads deliver results in batches ([`JobBatch`]). Blocking or long-running work goes to
//! [`blocking`] or [`Workers`]. The threads of an embedded member belong to a [`FaultDomain`].

#![deny(unsafe_code)]

mod fault_domain;
mod isolated;
mod migration;
pub mod priority;
mod queue;
mod shortcuts;
mod tasks;
mod threads;
mod ticks;
mod workers;

pub use fault_domain::{
    Cause, FaultDomain, guard, guard_task, halt, inherit, is_embedded, must_halt, next_halt_check,
    spawn_thread,
};
pub use isolated::spawn_isolated;
pub use migration::LargeResponse;
pub use queue::{JobBatch, ThreadQueue};
pub use shortcuts::Shortcut;
pub use tasks::{blocking, spawn};
pub use threads::Cores;
pub use ticks::next_tick;
pub use workers::Workers;
