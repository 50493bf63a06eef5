//! `lease-grant` and `lease-keepalive`.

use crate::{
    args::load::LeaseArgs,
    grpc::{CallError, Channel, Keep, Method, frame_into, framed},
    load::{Call, Fleet, Load, Requests, Run},
};
use anyhow::{Context as _, Result};
use api::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
};
use bytes::BytesMut;
use prost::Message as _;
use std::{rc::Rc, time::Duration};
use tokio::{task::JoinSet, time::timeout};

#[derive(Debug)]
pub(crate) struct Grants {
    pub(crate) ttl: i64,
    /// The last lease ID, from which the next ones count up, or `None` if the server chooses the
    /// IDs.
    pub(crate) last_id: Option<i64>,
}

impl Requests for Grants {
    fn next(&mut self, message: &mut BytesMut) -> Call {
        self.last_id = self.last_id.map(|id| id + 1);
        frame_into(&LeaseGrantRequest { ttl: self.ttl, id: self.last_id.unwrap_or(0) }, message);
        Call { method: Method::LeaseGrant, ticket: 0 }
    }
}

/// Clients that each renew one lease repeatedly.
#[derive(Debug)]
pub(crate) struct KeepAliveLoad {
    clients: usize,
    ttl: i64,
    leases: Vec<i64>,
}

impl KeepAliveLoad {
    pub(crate) fn new(args: &LeaseArgs) -> Self {
        Self { clients: args.load.clients, ttl: args.ttl, leases: Vec::new() }
    }
}

impl Load for KeepAliveLoad {
    async fn prepare(&mut self, fleet: &Fleet, stall: Duration) -> Result<()> {
        for index in 0..self.clients {
            let request = framed(&LeaseGrantRequest { ttl: self.ttl, id: 0 });
            let mut channel = fleet.channel(index);
            let grant = channel.unary(Method::LeaseGrant, request, Keep::Message);
            let response = timeout(stall, grant).await.context("timed out granting a lease")?;
            let response = response.context("failed to grant a lease")?;
            self.leases.push(LeaseGrantResponse::decode(response.message)?.id);
        }
        Ok(())
    }

    fn spawn(&mut self, fleet: &Fleet, run: &Rc<Run>, clients: &mut JoinSet<()>) {
        for (index, &lease) in self.leases.iter().enumerate() {
            let channel = fleet.channel(index);
            let run = Rc::clone(run);
            clients.spawn_local(async move {
                if let Err(failure) = keep_alive(channel, lease, &run).await {
                    run.failed(failure);
                }
            });
        }
    }
}

/// Renews `lease` until the load is over.
async fn keep_alive(mut channel: Channel, lease: i64, run: &Run) -> Result<(), CallError> {
    let framed = framed(&LeaseKeepAliveRequest { id: lease });
    let (mut sender, mut receiver) = channel.open(Method::LeaseKeepAlive).await?;
    while let Some(start) = run.pacer.next_start().await {
        sender.send(framed.clone())?;
        let message = receiver.require("the keep-alive stream was closed").await?;
        let bytes = message.len() + http_stack::grpc::PREFIX_BYTES;
        let response = LeaseKeepAliveResponse::decode(message).map_err(|error| {
            CallError::Transport(format!("invalid keep-alive response: {error}"))
        })?;
        if response.id != lease || response.ttl <= 0 {
            return Err(CallError::Transport("the lease expired".into()));
        }
        run.done(start, bytes);
    }
    sender.close()
}
