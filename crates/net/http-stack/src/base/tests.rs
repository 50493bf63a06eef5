//! Tests the HTTP/1.1 client against in-memory servers with fixed responses.

use http::Request;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::*;

const ONE: &str = "HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\none";
const LAST: &str = "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 4\r\n\r\nlast";

/// Connects to a server that sends these responses and then closes the connection.
async fn server(responses: &'static [&str]) -> Connection {
    let (near, far) = tokio::io::duplex(1024);
    tokio::spawn(async move {
        let mut lines = BufReader::new(far).lines();
        for response in responses {
            while !lines.next_line().await.ok()??.is_empty() {}
            lines.get_mut().write_all(response.as_bytes()).await.ok()?;
        }
        Some(())
    });
    Connection::over(Box::new(near)).await.unwrap()
}

async fn read(response: &'static [&str], bytes_max: usize) -> Result<bytes::Bytes, BodyError> {
    let mut connection = server(response).await;
    let body = connection.send(Request::new(empty())).await?.into_body();
    connection.collect(body, bytes_max).await
}

#[tokio::test]
async fn responses_that_are_too_long_or_truncated_are_errors() {
    assert_eq!(read(&[LAST], 4).await.unwrap(), "last");
    assert!(matches!(read(&[LAST], 3).await, Err(BodyError::TooLong(3))));
    let cut_off = read(&["HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nhalf"], 9).await;
    assert!(matches!(cut_off, Err(BodyError::Http(_))));
}

#[tokio::test]
async fn a_pool_reuses_a_connection_to_the_same_server_until_it_closes() {
    let pool = Pool::default();
    for (name, wanted) in [("a", "one"), ("b", "one"), ("a", "last"), ("a", "one")] {
        let open = async { hyper::Result::Ok(server(&[ONE, LAST]).await.spawn()) };
        let (response, busy) = pool.send(&name, Request::new(empty()), open).await.unwrap();
        assert_eq!(collect(response.into_body(), 9).await.unwrap(), wanted);
        busy.release();
    }
}

#[tokio::test]
async fn a_request_is_reported_unsent_only_if_it_was_not_written() {
    let (near, far) = tokio::io::duplex(1024);
    let mut closed = Connection::over(Box::new(near)).await.unwrap();
    drop(far);
    assert!(closed.try_send(Request::new(empty())).await.unwrap().is_none());

    // This server reads the request and closes the connection without a response.
    assert!(server(&[""]).await.try_send(Request::new(empty())).await.is_err());
}
