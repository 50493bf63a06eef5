//! The threads that serve connections, and those that do slow work beside them.
//!
//! Each thread of [`Cores`] has a runtime of its own and keeps its connections. A connection with a large
//! response moves to a background thread until that is sent ([`LongAnswer`]). Other threads hand over
//! results by the batch ([`JobBatch`]). Work that blocks or takes long goes to [`blocking`] or to
//! [`Workers`]. The threads of an embedded member belong to a [`FaultDomain`].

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
pub use migration::LongAnswer;
pub use queue::{JobBatch, ThreadQueue};
pub use shortcuts::Shortcut;
pub use tasks::{blocking, spawn};
pub use threads::Cores;
pub use ticks::next_tick;
pub use workers::Workers;
