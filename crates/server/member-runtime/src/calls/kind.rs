//! The kinds of calls that clients make.

use api::method::Method;

/// A gRPC method, or an HTTP method of the v2 API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CallKind {
    Grpc(Method),
    /// `GET` or `HEAD`.
    V2Get,
    V2Put,
    V2Post,
    V2Delete,
    /// A method that does not exist.
    Unknown,
}

impl CallKind {
    /// Returns the path that names the call in logs and reports.
    pub const fn path(self) -> &'static str {
        match self {
            CallKind::Grpc(method) => method.path(),
            CallKind::V2Get => "/v2/GET",
            CallKind::V2Put => "/v2/PUT",
            CallKind::V2Post => "/v2/POST",
            CallKind::V2Delete => "/v2/DELETE",
            CallKind::Unknown => "unknown",
        }
    }

    pub(crate) fn is_v2(self) -> bool {
        match self {
            CallKind::V2Get | CallKind::V2Put | CallKind::V2Post | CallKind::V2Delete => true,
            CallKind::Grpc(_) | CallKind::Unknown => false,
        }
    }
}
