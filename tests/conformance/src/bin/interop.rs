//! Runs the parts of `cargo xtask interop` that the arguments name. That task first fetches the
//! programs that they need.

#![forbid(unsafe_code)]

fn main() -> anyhow::Result<()> {
    conformance::interop::run(&Vec::from_iter(std::env::args().skip(1)))
}
