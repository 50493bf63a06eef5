//! The status of a member's backup, and requests to it.

use std::{
    sync::{Arc, mpsc},
    thread::JoinHandle,
};

use ::backup::{
    names::Timeline,
    shipper::{Event, Status},
};
use parking_lot::Mutex;

pub struct Backup {
    messages: mpsc::Sender<Message>,
    status: Arc<Mutex<Status>>,
    /// The backup URL without its parameters and credentials.
    pub place: String,
    thread: Mutex<Option<JoinHandle<()>>>,
}

/// A message to the backup thread.
pub(crate) enum Message {
    Event(Event),
    /// An operator's request to the leader.
    Command(Event),
    Stop,
}

impl Backup {
    pub(crate) fn new(
        messages: mpsc::Sender<Message>,
        status: Arc<Mutex<Status>>,
        place: String,
        thread: JoinHandle<()>,
    ) -> Backup {
        Backup { messages, status, place, thread: Mutex::new(Some(thread)) }
    }

    pub fn status(&self) -> Status {
        self.status.lock().clone()
    }

    /// Returns the timeline that this member names when it sends a snapshot.
    pub(crate) fn vouched(&self) -> Option<Timeline> {
        self.status.lock().vouched
    }

    /// Passes an event to the shipper, unless it has stopped.
    pub(crate) fn notify(&self, event: Event) {
        let _stopping = self.messages.send(Message::Event(event));
    }

    /// Requests a full backup from the leader; with `accept`, in a timeline that supersedes all
    /// others.
    pub fn take_full_backup(&self, accept: bool) {
        // The request is dropped if the member is stopping.
        let _stopping = self.messages.send(Message::Command(Event::TakeFullBackup { accept }));
    }

    /// Allows the leader to continue an encrypted backup without encryption.
    pub fn allow_unencrypted(&self) {
        let _stopping = self.messages.send(Message::Command(Event::AllowUnencrypted));
    }

    /// Uploads the remaining entries, for a limited time, and joins the thread. Raft must have
    /// stopped, because an entry that it committed later would be left out.
    pub fn stop(&self) {
        let _ended = self.messages.send(Message::Stop);
        if let Some(thread) = self.thread.lock().take() {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        }
    }
}
