//! TLS for listeners and connections, by etcd's rules (`client/pkg/transport`), on rustls and AWS-LC.
//!
//! [`Acceptor`] turns accepted sockets into [`Stream`]s and says who is at the other end
//! ([`PeerIdentity`]); [`Connector`] opens connections. Both read certificates, keys, authorities
//! and lists of revoked certificates again when their files change. [`self_signed`] makes the
//! certificates of `--auto-tls`.
//!
//! Invariants: a certificate that is reported as verified was verified on that very connection
//! (sessions are never resumed where certificates matter); a handshake has a deadline and one of a
//! bounded number of places; nothing that a stranger sends can panic.

#![deny(unsafe_code)]

mod accept;
mod chain;
mod connect;
mod crl;
pub mod der;
mod error;
pub mod expiry;
mod handshakes;
mod host_name;
mod identity;
mod key_limits;
mod key_pair;
mod listen;
mod lookup;
mod notes;
mod parts;
mod policy;
mod proxy;
mod read_ahead;
mod reload;
#[allow(unsafe_code, reason = "no library wraps gethostbyaddr_r")]
mod remote;
pub mod self_signed;
mod shared_lookup;
mod stream;
#[cfg(test)]
mod tests;
mod verifier;
mod writes;
mod x509;

pub use accept::{Acceptor, ServerOptions};
pub use connect::{ClientOptions, Connector, Scheme};
pub use error::{Error, Rejected};
pub use identity::{PeerIdentity, VerifiedCertificate};
pub use key_limits::unsupported_key;
pub use listen::{ListenOptions, listen};
pub use lookup::{connect_tcp, look_up};
pub use notes::CertificateNames;
pub use parts::{check_key_pair, common_name, own_certificate};
pub use policy::Policy;
pub use proxy::Proxy;
pub use read_ahead::ReadAhead;
pub use stream::{Socket, Stream};
pub use verifier::Allowed;

/// HTTP/2 as a protocol of ALPN.
pub const HTTP2: &str = "h2";
/// HTTP/1.1 as a protocol of ALPN.
pub const HTTP1: &str = "http/1.1";
