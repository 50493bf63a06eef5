//! Relays a client's stream of renewals to a member. If that member becomes unavailable, the
//! unanswered renewals are repeated on a new stream, because some clients never reopen theirs.
//!
//! The proxy renews nothing of its own accord, and any other error ends the client's stream. In
//! particular, only the client can replace an expired token.

use std::{collections::VecDeque, ops::Range, pin::pin, time::Duration};

use api::{
    error::Error as Etcd,
    etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse},
};
use client::{client::Client, error::Error};
use tokio::sync::mpsc;
use tokio_stream::wrappers::{ReceiverStream, UnboundedReceiverStream};
use tonic::{Code, Status, Streaming};

use super::{caller::Caller, upstream::status};

/// The most renewals of a stream that await a response. Beyond that, flow control makes the client
/// wait.
const UNANSWERED_MAX: usize = 16_384;
/// The most responses that wait for the client to read them.
const RESPONSES_MAX: usize = 128;
/// The pause before a stream is reopened. It varies, because a member ends all its streams at once.
const PAUSE_MS: Range<u64> = 50..200;

type Renewed = Result<LeaseKeepAliveResponse, Status>;

/// Returns the responses to a client's renewals. Dropping them stops the relay.
pub(crate) fn relay(
    client: &Client,
    caller: &Caller,
    requests: Streaming<LeaseKeepAliveRequest>,
) -> ReceiverStream<Renewed> {
    let (responses, receiver) = mpsc::channel(RESPONSES_MAX);
    let relay = Relay {
        client: caller.client(client),
        requires_leader: caller.requires_leader,
        requests,
        end: None,
        unanswered: VecDeque::new(),
        to_member: None,
        responses: responses.clone(),
    };

    tokio::spawn(async move {
        let end = tokio::select! {
            end = relay.run() => end,
            () = responses.closed() => return,
        };
        if let Err(status) = end {
            let _gone = responses.send(Err(status)).await;
        }
    });
    ReceiverStream::new(receiver)
}

struct Relay {
    client: Client,
    requires_leader: bool,
    requests: Streaming<LeaseKeepAliveRequest>,
    /// Set once the requests have ended or failed. Earlier ones still get their responses.
    end: Option<Result<(), Status>>,
    unanswered: VecDeque<LeaseKeepAliveRequest>,
    /// The current upstream stream, until the requests end. It holds only unanswered renewals.
    to_member: Option<mpsc::UnboundedSender<LeaseKeepAliveRequest>>,
    responses: mpsc::Sender<Renewed>,
}

impl Relay {
    async fn run(mut self) -> Result<(), Status> {
        loop {
            // A member that stops gracefully may end the stream without an error.
            match self.use_one_stream().await {
                Ok(()) => {}
                Err(error) if self.is_transient(&error) => {
                    tracing::debug!(%error, "lost an upstream stream of renewals");
                }
                Err(error) => return Err(status(error)),
            }

            if let Some(end) = self.end.take_if(|_| self.unanswered.is_empty()) {
                return end;
            }
            tokio::time::sleep(Duration::from_millis(rand::random_range(PAUSE_MS))).await;
        }
    }

    /// Opens an upstream stream, and relays in both directions until it ends.
    async fn use_one_stream(&mut self) -> Result<(), Error> {
        let (to_member, queue) = mpsc::unbounded_channel();
        for request in &self.unanswered {
            to_member.send(*request).expect("a new queue is open");
        }
        self.to_member = self.end.is_none().then_some(to_member);

        let client = self.client.clone();
        let opening = client.lease_keep_alive(UnboundedReceiverStream::new(queue));
        let mut from_member = self.forward_during(opening).await?;

        while let Some(response) = self.forward_during(from_member.message()).await? {
            // A lease with a pending revocation gets its response out of order.
            if let Some(at) = self.unanswered.iter().position(|it| it.id == response.id) {
                self.unanswered.remove(at);
            }
            let _gone = self.responses.send(Ok(response)).await;
        }
        Ok(())
    }

    /// Forwards the client's renewals while it waits for `work`.
    async fn forward_during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            let may_read = self.end.is_none() && self.unanswered.len() < UNANSWERED_MAX;
            let request = tokio::select! {
                done = &mut work => return done,
                request = self.requests.message(), if may_read => request,
            };

            if let (Ok(Some(request)), Some(to_member)) = (&request, &self.to_member) {
                self.unanswered.push_back(*request);
                // If this stream has just ended, the next one repeats the renewal.
                let _ended = to_member.send(*request);
            } else {
                self.end = Some(request.map(drop));
                self.to_member = None;
            }
        }
    }

    /// Returns whether an error is hidden from the client, because another attempt may succeed.
    fn is_transient(&self, error: &Error) -> bool {
        match error.etcd() {
            Some(Etcd::NoLeader) => !self.requires_leader,
            Some(Etcd::NotSupportedForLearner) => self.client.endpoints().len() > 1,
            Some(Etcd::TooManyRequests) => true,
            _ => matches!(
                error.code(),
                Code::Unavailable | Code::Internal | Code::Cancelled | Code::DeadlineExceeded
            ),
        }
    }
}
