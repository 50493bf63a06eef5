//! The two kinds of streams between members.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StreamKind {
    /// Only MsgApp, in the msgappv2 encoding.
    MsgAppV2,
    /// Any message except MsgSnap.
    Message,
}

impl StreamKind {
    /// Returns the name that etcd uses in its log.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            StreamKind::MsgAppV2 => "stream MsgApp v2",
            StreamKind::Message => "stream Message",
        }
    }

    /// Returns the request path, to which the requesting member appends its ID.
    pub(crate) fn path(self) -> &'static str {
        match self {
            StreamKind::MsgAppV2 => "/raft/stream/msgapp",
            StreamKind::Message => "/raft/stream/message",
        }
    }
}
