//! `--auth-token`: which kind of tokens users get, with which options; making and checking signed ones.
//!
//! Simple tokens are remembered by all members, which is the work of `auth` and `apply`.

mod jwt;
mod keys;
mod provider;

pub use jwt::{Jwt, OptionsError};
pub use provider::Provider;
