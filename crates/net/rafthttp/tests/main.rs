//! Tests of the peer transport, on real sockets and on a simulated network.

mod faults;
mod harness;
mod interop;
mod pair;
mod responses;
mod simulation;
