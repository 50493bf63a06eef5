//! Small building blocks that the other folders share.

pub mod clock;
mod failure;
mod fatal;
mod inbox;
mod limit;
pub(crate) mod mounts;
pub(crate) mod node_event;
mod pacer;
mod proposal;
mod request_id;
pub(crate) mod resources;
pub(crate) mod series;

pub use self::{
    failure::{BadInput, RpcError},
    fatal::{fatal, restart_if_embedded},
    inbox::Inbox,
    limit::Limit,
    proposal::Proposal,
};
pub(crate) use self::{
    inbox::{Gather, StandIn},
    limit::Refusal,
    node_event::NodeEvent,
    pacer::Pacer,
    request_id::RequestIds,
};
