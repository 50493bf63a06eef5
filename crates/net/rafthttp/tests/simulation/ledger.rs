//! Records what was sent, and checks everything that arrives against it.
//!
//! A message's ID is its `commit` field, which every codec carries. The ID of a snapshot's message
//! is also the snapshot's index.

use std::collections::BTreeMap;

use api::raftpb::{Message, MessageType};
use bytes::Bytes;

use super::world::Link;

struct Sent {
    message: Message,
    /// Whether both streams were up, so that the message was not posted.
    streamed: bool,
    /// The database of a snapshot, until the recipient has saved it.
    unsaved: Option<Bytes>,
    delivered: bool,
}

/// Overlapping snapshot transfers on one link. A status does not name its transfer.
#[derive(Default)]
struct Transfers {
    awaited_statuses: usize,
    /// The snapshots that no successful status has been attributed to.
    unconfirmed: Vec<u64>,
}

#[derive(Default)]
pub(crate) struct Ledger {
    sent: BTreeMap<u64, Sent>,
    /// The last ID delivered on each link, for the stream of appends (`true`) and the other stream.
    last_streamed: BTreeMap<(Link, bool), u64>,
    transfers: BTreeMap<Link, Transfers>,
}

/// Fails with the formatted text unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($text:tt)+) => {
        let holds: bool = $condition;
        if !holds {
            return Err(format!($($text)+));
        }
    };
}
pub(crate) use ensure;

impl Ledger {
    pub(crate) fn next_id(&self) -> u64 {
        self.sent.len() as u64 + 1
    }

    pub(crate) fn send(&mut self, message: Message, streamed: bool) {
        let sent = Sent { message, streamed, unsaved: None, delivered: false };
        self.sent.insert(sent.message.commit, sent);
    }

    pub(crate) fn send_snapshot(&mut self, message: Message, database: Bytes) {
        let transfers = self.transfers.entry((message.from, message.to)).or_default();
        transfers.awaited_statuses += 1;
        transfers.unconfirmed.push(message.commit);
        let sent = Sent { message, streamed: false, unsaved: Some(database), delivered: false };
        self.sent.insert(sent.message.commit, sent);
    }

    /// Checks a message that has arrived at `member`.
    pub(crate) fn deliver(&mut self, member: u64, message: &Message) -> Result<(), String> {
        let id = message.commit;
        let kind = message.r#type();
        let sent = self.sent.get_mut(&id).ok_or_else(|| format!("{kind:?} {id} was never sent"))?;
        ensure!(sent.message == *message, "{kind:?} {id} differs from what was sent");
        ensure!(message.to == member, "{kind:?} {id} was delivered to the wrong member");
        ensure!(!sent.delivered, "{kind:?} {id} was delivered twice");
        ensure!(sent.unsaved.is_none(), "{kind:?} {id} was delivered without its database");
        sent.delivered = true;
        if sent.streamed {
            let stream = ((message.from, member), kind == MessageType::MsgApp);
            let last = self.last_streamed.insert(stream, id).unwrap_or(0);
            ensure!(last < id, "{kind:?} {id} was delivered after {last} of the same stream");
        }
        Ok(())
    }

    /// Checks a file that was saved as snapshot `id` of `link`.
    pub(crate) fn save(&mut self, link: Link, id: u64, file: &[u8]) -> Result<(), String> {
        let sent =
            self.sent.get_mut(&id).filter(|sent| (sent.message.from, sent.message.to) == link);
        let database = sent.and_then(|sent| sent.unsaved.take());
        let database =
            database.ok_or_else(|| format!("snapshot {id} is unknown or was saved twice"))?;
        let saved = file.len();
        let size = database.len();
        ensure!(database == file, "snapshot {id} was saved corrupt, with {saved} of {size} bytes");
        Ok(())
    }

    /// Checks the status that a sender was given, and returns the kind of event that it is.
    pub(crate) fn status(&mut self, link: Link, ok: bool) -> Result<&'static str, String> {
        let transfers = self.transfers.entry(link).or_default();
        ensure!(transfers.awaited_statuses > 0, "{link:?} has more statuses than snapshots");
        transfers.awaited_statuses -= 1;
        let arrived = transfers.unconfirmed.iter().position(|id| self.sent[id].delivered);
        let kind = match (ok, arrived) {
            (true, None) => {
                return Err(format!("a snapshot of {link:?} succeeded without arriving"));
            }
            (true, Some(at)) => {
                transfers.unconfirmed.remove(at);
                "snapshot succeeded"
            }
            (false, Some(_)) => "snapshot arrived but failed",
            (false, None) => "snapshot failed",
        };
        if transfers.awaited_statuses == 0 {
            transfers.unconfirmed.clear();
        }
        Ok(kind)
    }

    pub(crate) fn awaited_statuses(&self, link: Link) -> usize {
        self.transfers.get(&link).map_or(0, |transfers| transfers.awaited_statuses)
    }

    /// A member that has crashed no longer waits for the status of its snapshots.
    pub(crate) fn crash(&mut self, member: u64) {
        self.transfers.retain(|(from, _), _| *from != member);
    }

    /// Checks that all messages from ID `first` on have arrived.
    pub(crate) fn all_delivered(&self, first: u64) -> Result<(), String> {
        match self.sent.range(first..).find(|(_, sent)| !sent.delivered) {
            Some((id, sent)) => Err(format!("{:?} {id} was not delivered", sent.message.r#type())),
            None => Ok(()),
        }
    }
}
