//! One connection, driven by the task that uses it, so that arriving bytes wake their reader
//! directly.

use std::pin::{Pin, pin};

use bytes::Bytes;
use http::{Request, Response};
use hyper::{body::Incoming, client::conn::http1};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::base::body::{self, Body, BodyError};

pub trait Io: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Io for T {}

/// The half of a connection that sends requests.
pub type Sender = http1::SendRequest<Body>;

/// The half that reads and writes the socket, or `None` once the connection has closed. The request
/// in flight reports the cause.
type Driver = Option<Pin<Box<dyn Future<Output = hyper::Result<()>> + Send>>>;

/// An open connection. It is not polled between requests.
pub struct Connection {
    sender: Sender,
    driver: Driver,
}

impl Connection {
    /// Starts an HTTP/1.1 connection over `io`.
    pub fn over(io: Box<dyn Io>) -> Pin<Box<dyn Future<Output = hyper::Result<Self>> + Send>> {
        // Boxed, so that hyper's connection is compiled here and not again in each caller.
        Box::pin(async {
            let (sender, driver) = http1::handshake(TokioIo::new(io)).await?;
            Ok(Connection { sender, driver: Some(Box::pin(driver)) })
        })
    }

    /// Sends `request` and waits for the response headers.
    pub async fn send(&mut self, request: Request<Body>) -> hyper::Result<Response<Incoming>> {
        drive(&mut self.driver, self.sender.send_request(request)).await
    }

    /// Like [`Connection::send`], but returns `None` if the connection was already closed, so that
    /// none of the request was written. Only such a request is safe to send again.
    pub async fn try_send(
        &mut self,
        request: Request<Body>,
    ) -> hyper::Result<Option<Response<Incoming>>> {
        match drive(&mut self.driver, self.sender.try_send_request(request)).await {
            Ok(response) => Ok(Some(response)),
            Err(mut error) => error.take_message().map(|_unsent| None).ok_or(error.into_error()),
        }
    }

    /// Returns the next bytes of a response, or `None` at its end.
    pub async fn chunk(&mut self, body: &mut Incoming) -> Option<hyper::Result<Bytes>> {
        drive(&mut self.driver, body::chunk(body)).await
    }

    /// Reads a whole response. Fails if it is longer than `bytes_max`.
    pub async fn collect(&mut self, body: Incoming, bytes_max: usize) -> Result<Bytes, BodyError> {
        drive(&mut self.driver, body::collect(body, bytes_max)).await
    }

    /// Returns whether the connection can take another request, as far as is known without polling
    /// it.
    pub fn is_reusable(&self) -> bool {
        self.driver.is_some() && !self.sender.is_closed()
    }

    /// Moves reading and writing to a new task on the current runtime.
    pub fn spawn(self) -> Sender {
        if let Some(driver) = self.driver {
            tokio::spawn(driver);
        }
        self.sender
    }
}

/// Reads and writes until `work` is done.
async fn drive<T>(driver: &mut Driver, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    if let Some(open) = driver {
        tokio::select! {
            biased;
            _ = open => *driver = None,
            done = &mut work => return done,
        }
    }
    work.await
}
