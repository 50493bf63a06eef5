//! Parses `--auth-token`, and signs and verifies JSON Web Tokens.
//!
//! Simple tokens are replicated state, which the `auth` and `apply` crates manage.
//!
//! The crate `jsonwebtoken` (12.0) can run on aws-lc-rs, but rejects settings that work in etcd: it
//! has no ES512, and it reads no EC key in SEC 1 form, which is what `openssl ecparam` writes.

mod keys;
mod provider;
mod token;

pub(crate) use provider::Provider;
pub(crate) use token::Claims;
pub use token::OptionsError;
