//! Sends, receives and installs snapshots with `member_core::transfer`, at the same points as the
//! server.

use std::{io, sync::Arc};

use api::{
    ids::{MemberId, RaftIndex},
    raftpb::Message,
};
use backend::{Op, snapshot};
use bytes::Bytes;
use member_core::{
    apply::At,
    transfer::{
        self, Outgoing,
        received::{self, Receiver, received_path},
    },
};
use raft_node::Input;
use vfs::Fs;

use super::{
    member::{Output, Packet, snap_dir},
    workers::{Environment, Feedback, Workers},
};
use crate::{
    tally::ran,
    verdict::{Check, RunError, fail},
};

impl Environment {
    /// Prepares a message for the network. A `MsgSnap` carries a snapshot of the backend. If the
    /// backend cannot be read, the transfer fails and this returns `None`.
    pub(super) fn packet(&mut self, mut message: Message) -> Result<Option<Packet>, RunError> {
        if received::announced(&message).is_none() {
            return Ok(Some(Packet { message, database: None, timeline: None }));
        }

        let backend = self.backend.clone();
        let mut flushed = Ok(());
        let outgoing = Outgoing::open(&*backend, self.identity.cluster, || flushed = self.flush());
        flushed?;

        let chunks = outgoing.and_then(|outgoing| {
            message.snapshot = Some(outgoing.snapshot.clone());
            let mut chunks = Vec::new();
            let mut add = |chunk| {
                chunks.push(chunk);
                Ok(())
            };
            outgoing.database(&mut |_| {})?.write(&mut add).map_err(io::Error::other)?;
            Ok(chunks)
        });

        match chunks {
            Ok(chunks) => {
                return Ok(Some(Packet { message, database: Some(chunks), timeline: None }));
            }
            Err(error) => {
                self.report(RunError::new(Check::Storage, error).at("reading a snapshot"))
            }
        }
        let to = MemberId(message.to);
        self.feedback.push(Feedback::Input(Input::SnapshotStatus { to, delivered: false }));
        Ok(None)
    }

    /// Stores the database that a message carries, and returns whether Raft may see the message. An
    /// injected disk failure only aborts the transfer.
    pub(super) fn admit(&mut self, packet: &Packet) -> Result<bool, RunError> {
        if let (Some(index), Some(chunks)) =
            (received::announced(&packet.message), &packet.database)
        {
            match self.store_database(index, chunks) {
                Ok(()) => {}
                Err(error) if self.excuse_injected(&RunError::new(Check::Storage, &error)) => {
                    self.outputs.push(Output::Counted("snapshots that the disk did not take"));
                    return Ok(false);
                }
                Err(error) => {
                    return fail(Check::Snapshots, format!("a snapshot is rejected: {error}"));
                }
            }
        }
        Ok(received::missing(&self.disk.fs, &snap_dir(), &packet.message).is_none())
    }

    fn store_database(&self, index: RaftIndex, chunks: &[Bytes]) -> io::Result<()> {
        let fs: Arc<dyn Fs> = Arc::new(self.faults.clone());
        let mut receiver = Receiver::create(&fs, &snap_dir(), index)?;
        chunks.iter().try_for_each(|chunk| receiver.write(chunk))?;
        receiver.finish()
    }
}

impl Workers {
    /// Replaces the backend with a received database. `data` is that of the snapshot's message.
    pub(super) fn install(&mut self, at: At, data: &[u8]) -> Result<(), RunError> {
        let failed = |error: &dyn std::fmt::Display| {
            RunError::new(Check::Snapshots, format!("a snapshot is not installed: {error}"))
        };

        ran(Check::Snapshots);
        let env = &mut self.env;
        let db = received::open(&env.disk.fs, &received_path(&snap_dir(), at.0));
        let db = db.map_err(|error| failed(&error))?;
        let v2: Vec<Op> = transfer::v2_rows(data).map_err(|error| failed(&error))?;
        let replaced = env.parts().install(at, snapshot::import(&db), v2)?;
        drop(db);

        env.waiters.opened(&env.shared.store);
        if !env.is_holding {
            env.disk.remove_covered(at.0);
        }
        env.disk.replaced = at.0.0;
        env.measure()?;
        env.feedback.push(Feedback::Flushed(at));

        let backend = env.backend.clone();
        let restored = self.apply.restore(at, &*backend, env, || replaced.attachments);
        restored.map_err(|error| failed(&error))
    }
}
