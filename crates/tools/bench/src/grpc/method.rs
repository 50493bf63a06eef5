//! The gRPC methods that the generator calls, their request headers, and the framing of
//! their messages.

use api::etcdserverpb::{WatchCreateRequest, WatchRequest, watch_request::RequestUnion};
use bytes::{Bytes, BytesMut};
use http::{HeaderValue, Request, Version, header};
use prost::Message;

/// Appends `message` with its prefix to `out`.
pub(crate) fn frame_into(message: &impl Message, out: &mut BytesMut) {
    http_stack::framing::begin(message.encoded_len(), out);
    message.encode(out).expect("capacity was reserved");
}

/// Returns `message` with its prefix.
pub(crate) fn framed(message: &impl Message) -> Bytes {
    let mut out = BytesMut::new();
    frame_into(message, &mut out);
    out.freeze()
}

/// Returns the framed request that creates a watcher.
pub(crate) fn watch_request(create: WatchCreateRequest) -> Bytes {
    framed(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Method {
    Put,
    Range,
    RangeStream,
    Compact,
    Authenticate,
    Snapshot,
    Defragment,
    Txn,
    Watch,
    LeaseGrant,
    LeaseKeepAlive,
    LeaseTimeToLive,
    Status,
}

impl Method {
    /// All methods with their paths, in the order of their discriminants.
    const ALL: [(Self, &str); 13] = [
        (Self::Put, "/etcdserverpb.KV/Put"),
        (Self::Range, "/etcdserverpb.KV/Range"),
        (Self::RangeStream, "/etcdserverpb.KV/RangeStream"),
        (Self::Compact, "/etcdserverpb.KV/Compact"),
        (Self::Authenticate, "/etcdserverpb.Auth/Authenticate"),
        (Self::Snapshot, "/etcdserverpb.Maintenance/Snapshot"),
        (Self::Defragment, "/etcdserverpb.Maintenance/Defragment"),
        (Self::Txn, "/etcdserverpb.KV/Txn"),
        (Self::Watch, "/etcdserverpb.Watch/Watch"),
        (Self::LeaseGrant, "/etcdserverpb.Lease/LeaseGrant"),
        (Self::LeaseKeepAlive, "/etcdserverpb.Lease/LeaseKeepAlive"),
        (Self::LeaseTimeToLive, "/etcdserverpb.Lease/LeaseTimeToLive"),
        (Self::Status, "/etcdserverpb.Maintenance/Status"),
    ];

    pub(crate) fn path(self) -> &'static str {
        Self::ALL[self as usize].1
    }
}

/// The request headers of every method for one server. They are built once, and cloned for each
/// call.
#[derive(Debug)]
pub(crate) struct Heads([Request<()>; Method::ALL.len()]);

impl Heads {
    /// Builds the headers for `authority` (`host:port`), with an optional auth token.
    pub(crate) fn new(
        scheme: &str,
        authority: &str,
        token: Option<&HeaderValue>,
    ) -> Result<Self, http::Error> {
        // After this check, building the URIs cannot fail.
        http::uri::Authority::try_from(authority).map_err(http::Error::from)?;
        Ok(Self(Method::ALL.map(|(_, path)| {
            let mut head = Request::post(format!("{scheme}://{authority}{path}"))
                .version(Version::HTTP_2)
                .header(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"))
                .header(header::TE, HeaderValue::from_static("trailers"));
            if let Some(token) = token {
                head = head.header("token", token);
            }
            head.body(()).expect("the authority parsed and the path is a constant")
        })))
    }

    pub(crate) fn of(&self, method: Method) -> Request<()> {
        self.0[method as usize].clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heads_match_their_methods() {
        let token = HeaderValue::from_static("t.1");
        let heads = Heads::new("http", "127.0.0.1:2379", Some(&token)).expect("an authority");
        for (method, path) in Method::ALL {
            let head = heads.of(method);
            assert_eq!(head.uri().path(), path);
            assert_eq!(head.headers()["token"], "t.1");
            assert_eq!(head.uri().authority().expect("set").as_str(), "127.0.0.1:2379");
        }
        assert!(Heads::new("http", "not a host", None).is_err());
    }
}
