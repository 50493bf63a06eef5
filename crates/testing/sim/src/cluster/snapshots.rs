//! Snapshots of a member: the store as it is sent to another member, and one that has arrived.

use api::raftpb::{ConfState, Message, MessageType, Snapshot, SnapshotMetadata};
use backend::{ReadTx, schema};
use bytes::Bytes;
use member_core::apply::At;
use mutants::{Mutant, is_on};

use super::{
    disk::{image_of, with_import},
    member::{Died, Letter, view},
    workers::{Environment, News, Workers},
};

impl Environment {
    /// A `MsgSnap` leaves with the store as it is now. When that cannot be committed the member stops,
    /// as the server does: nobody would ever tell raft what became of the message.
    pub(super) fn letter(&mut self, mut message: Message) -> Result<Letter, Died> {
        if message.r#type != MessageType::MsgSnap as i32 {
            return Ok(Letter { message, database: None });
        }
        let backend = self.backend.clone();
        let early = is_on(Mutant::SnapshotOfTwoViews).then(|| self.metadata_of(&*view(&*backend)));
        self.flush()?;
        let view = view(&*backend);
        let metadata = early.unwrap_or_else(|| self.metadata_of(&*view));
        let database = Some(image_of(&*view));
        message.snapshot = Some(Snapshot { data: Bytes::new(), metadata });
        Ok(Letter { message, database })
    }

    /// Index, term and members as a view has them.
    fn metadata_of(&self, view: &dyn ReadTx) -> Option<SnapshotMetadata> {
        let (index, term) = schema::read_consistent(view).expect("written by this member")?;
        let members = membership::Membership::load(view, self.identity.cluster, 1)
            .expect("written by this member");
        let conf_state = Some(ConfState {
            voters: members.voters().map(|member| member.id.0).collect(),
            learners: members.learners().map(|member| member.id.0).collect(),
            ..ConfState::default()
        });
        Some(SnapshotMetadata { conf_state, index: index.0, term: term.0 })
    }
}

impl Workers {
    /// Replaces the store, in place, by a received one.
    pub(super) fn install(&mut self, at: At) {
        let index = at.0.0;
        let env = &mut self.env;
        let received = env.disk.received.get(&index);
        let received =
            received.expect("a database is kept before its message is acted upon").clone();
        match is_on(Mutant::SecondSnapshotLost) {
            true => env.disk.received.clear(),
            false => env.disk.received.retain(|kept, _| *kept > index),
        }
        let replaced = with_import(&received, |rows| env.parts().install(at, rows, Vec::new()));
        let replaced = replaced.expect("a database of another member is sound");
        env.disk.replaced = index;
        env.news.push(News::Flushed(at));
        let backend = env.backend.clone();
        let restored = self.apply.restore(at, &*backend, env, || replaced.attachments);
        restored.expect("a database of another member is sound");
    }
}
