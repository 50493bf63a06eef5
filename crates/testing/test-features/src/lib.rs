//! Enables the features that tests add to the product's dependencies. It has no code.
//!
//! Cargo compiles a crate again, with all that depend on it, for each set of features. The feature
//! `dev` of `oxetcd` depends on this crate, so that `cargo run --features dev` and
//! `cargo test --workspace` share one build. It is not a default, because Cargo cannot select
//! features by profile, and a release must not have them. `cargo xtask tidy` checks both.
