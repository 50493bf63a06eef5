//! The connections of a load, which its clients share.

use crate::grpc::{Channel, Target};
use anyhow::{Result, ensure};

#[derive(Clone, Debug)]
pub(crate) struct Fleet {
    channels: Vec<Channel>,
}

impl Fleet {
    /// Opens `connections` connections, distributed round-robin over `targets`.
    pub(crate) async fn connect(targets: &[Target], connections: usize) -> Result<Self> {
        ensure!(connections > 0, "at least one connection is required");
        ensure!(!targets.is_empty(), "at least one endpoint is required");
        let mut channels = Vec::with_capacity(connections);
        for target in targets.iter().cycle().take(connections) {
            channels.push(Channel::connect(target).await?);
        }
        Ok(Self { channels })
    }

    /// Returns the connection of client `index`. Clients are assigned round-robin.
    pub(crate) fn channel(&self, index: usize) -> Channel {
        self.channels[index % self.channels.len()].clone()
    }

    pub(crate) fn len(&self) -> usize {
        self.channels.len()
    }
}
