//! Streaming calls, such as watches and lease keep-alives.

use crate::grpc::{
    Channel, Failure, Method,
    channel::body_of,
    status::{self},
};
use bytes::Bytes;
use h2::{RecvStream, SendStream, client::ResponseFuture};
use http_stack::framing::Decoder;

/// The sending side. Dropping it before [`Sender::close`] resets the stream.
#[derive(Debug)]
pub(crate) struct Sender(SendStream<Bytes>);

impl Sender {
    /// Sends one framed message.
    pub(crate) fn send(&mut self, framed: Bytes) -> Result<(), Failure> {
        Ok(self.0.send_data(framed, false)?)
    }

    /// Closes the sending side of the stream.
    pub(crate) fn close(&mut self) -> Result<(), Failure> {
        Ok(self.0.send_data(Bytes::new(), true)?)
    }
}

#[derive(Debug)]
pub(crate) struct Receiver {
    state: State,
    decoder: Decoder,
}

#[derive(Debug)]
enum State {
    /// etcd sends its headers with its first message, which may wait for a request.
    Head(ResponseFuture),
    Body(RecvStream),
    Ended,
}

pub(crate) async fn open(
    channel: &mut Channel,
    method: Method,
) -> Result<(Sender, Receiver), Failure> {
    let (sender, response) = channel.open(method).await?;
    let receiver = Receiver { state: State::Head(response), decoder: Decoder::default() };
    Ok((Sender(sender), receiver))
}

impl Receiver {
    /// Returns the next message, or `None` if the server closed the stream with status OK.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        loop {
            if let Some(message) = self.decoder.next_message()? {
                return Ok(Some(message));
            }
            match &mut self.state {
                State::Head(response) => {
                    let response = response.await?;
                    self.state = State::Body(body_of(response)?);
                }
                State::Body(body) => match body.data().await {
                    Some(chunk) => {
                        let chunk = chunk?;
                        body.flow_control().release_capacity(chunk.len())?;
                        self.decoder.push(chunk);
                    }
                    None => {
                        let trailers = body.trailers().await?;
                        self.state = State::Ended;
                        self.decoder.finish()?;
                        trailers.as_ref().and_then(status::of_headers).unwrap_or(Ok(()))?;
                    }
                },
                State::Ended => return Ok(None),
            }
        }
    }
}
