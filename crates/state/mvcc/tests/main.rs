//! Tests of the store through its public interface.

mod common;
mod hash;
mod model;
mod replace;
