//! A minimal HTTP/1.1 client with one request per connection, as scripts and probes use.

use std::{str::FromStr, time::Duration};

use anyhow::{Context, Result, bail};
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader},
    net::TcpStream,
    time::timeout,
};

/// The timeout for each read of a response.
const LIMIT: Duration = Duration::from_secs(60);

/// A response. Its body is empty until it has been read.
#[derive(Clone, Debug, PartialEq)]
pub struct Response {
    pub status: u16,
    /// The names are in lower case.
    pub headers: Vec<(String, String)>,
    pub body: String,
}

impl Response {
    /// Returns the first value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(found, _)| found == name).map(|(_, value)| value.as_str())
    }
}

/// A connection with one request on it.
pub struct Exchange<S = TcpStream> {
    stream: BufReader<S>,
}

impl Exchange {
    /// Sends a request to `host:port`. If `body` is `None`, the body is chunked and follows with
    /// [`Exchange::send`].
    pub async fn open(
        host: &str,
        line: &str,
        headers: &[(&str, &str)],
        body: Option<&str>,
    ) -> Result<Exchange> {
        let stream = TcpStream::connect(host).await.context("connect")?;
        Exchange::over(stream, host, line, headers, body).await
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Exchange<S> {
    /// Like [`Exchange::open`], on an existing connection.
    pub async fn over(
        mut stream: S,
        host: &str,
        line: &str,
        headers: &[(&str, &str)],
        body: Option<&str>,
    ) -> Result<Self> {
        let mut head = format!("{line} HTTP/1.1\r\n");
        if !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("host")) {
            head.push_str(&format!("Host: {host}\r\n"));
        }
        for (name, value) in headers {
            head.push_str(&format!("{name}: {value}\r\n"));
        }
        match body {
            Some("") => head.push_str("\r\n"),
            Some(body) => head.push_str(&format!("Content-Length: {}\r\n\r\n{body}", body.len())),
            None => head.push_str("Transfer-Encoding: chunked\r\n\r\n"),
        }
        stream.write_all(head.as_bytes()).await?;
        stream.flush().await?;
        Ok(Exchange { stream: BufReader::new(stream) })
    }

    /// Sends one chunk of a body.
    pub async fn send(&mut self, chunk: &str) -> Result<()> {
        let chunk = format!("{:x}\r\n{chunk}\r\n", chunk.len());
        Ok(self.stream.get_mut().write_all(chunk.as_bytes()).await?)
    }

    async fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        timeout(LIMIT, self.stream.read_line(&mut line)).await.context("no answer in time")??;
        Ok(line.trim_end().to_owned())
    }

    /// Reads status and headers.
    pub async fn head(&mut self) -> Result<Response> {
        let first = self.line().await?;
        let status = first.split(' ').nth(1).with_context(|| format!("status line {first:?}"))?;
        let mut response =
            Response { status: status.parse()?, headers: vec![], body: String::new() };
        loop {
            let line = self.line().await?;
            let Some((name, value)) = line.split_once(':') else { return Ok(response) };
            response.headers.push((name.to_ascii_lowercase(), value.trim().to_owned()));
        }
    }

    /// Reads one chunk of the response. The last chunk is empty.
    pub async fn chunk(&mut self) -> Result<String> {
        let length = usize::from_str_radix(&self.line().await?, 16).context("length of a chunk")?;
        let mut chunk = vec![0; length + 2];
        timeout(LIMIT, self.stream.read_exact(&mut chunk)).await.context("chunk in time")??;
        chunk.truncate(length);
        Ok(String::from_utf8(chunk)?)
    }

    /// Reads the entire response.
    pub async fn whole(mut self) -> Result<Response> {
        let mut response = self.head().await?;
        if response.header("transfer-encoding") == Some("chunked") {
            loop {
                let chunk = self.chunk().await?;
                if chunk.is_empty() {
                    return Ok(response);
                }
                response.body.push_str(&chunk);
            }
        }
        let Some(length) = response.header("content-length") else {
            bail!("an answer without end")
        };
        let mut body = vec![0; length.parse()?];
        timeout(LIMIT, self.stream.read_exact(&mut body)).await.context("body in time")??;
        response.body = String::from_utf8(body)?;
        Ok(response)
    }

    /// Returns the connection, to continue with another protocol after an upgrade.
    pub fn into_stream(self) -> BufReader<S> {
        self.stream
    }
}

/// Sends a request to `host:port` and reads its response.
pub async fn ask(host: &str, line: &str, headers: &[(&str, &str)], body: &str) -> Result<Response> {
    Exchange::open(host, line, headers, Some(body)).await?.whole().await
}

/// Returns the value of a series in the `/metrics` of `host:port`. `name` includes any labels.
pub async fn metric<T: FromStr>(host: &str, name: &str) -> Result<T> {
    let page = ask(host, "GET /metrics", &[], "").await?.body;
    let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.and_then(|value| value.parse().ok()).with_context(|| format!("no valid value of {name}"))
}
