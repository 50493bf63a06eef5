//! Profiles of this process in pprof's format, for `/debug/pprof/` (`--enable-pprof`). Go's tools
//! can read them as they would those of etcd.

mod cpu;
mod format;
mod heap;
mod memory;
mod page;
mod symbol;
mod threads;

pub use cpu::stop_before_exec;
pub use heap::HeapPart;
pub use memory::Memory;
pub use page::{Page, page};
