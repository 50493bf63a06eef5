//! A member serves gRPC whatever the `:authority` is, and `--host-whitelist` still guards its HTTP
//! paths.

use anyhow::{Result, bail};
use conformance::member::Member;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    let length = u8::try_from(payload.len()).expect("the test's frames are short");
    [&[0, 0, length, kind, flags, 0, 0, 0, stream], payload].concat()
}

/// Sends one request in raw frames, since HTTP libraries refuse to send these values. Returns the
/// first piece of the response's body.
async fn request(member: &Member, fields: &[(&str, &[u8])], body: &[u8]) -> Result<Vec<u8>> {
    let mut block = Vec::new();
    for (name, value) in fields {
        block.extend([0x40, u8::try_from(name.len())?]);
        block.extend(name.as_bytes());
        block.push(u8::try_from(value.len())?);
        block.extend(*value);
    }
    let mut socket = TcpStream::connect(&member.address).await?;
    let frames = [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        frame(SETTINGS, 0, 0, &[]),
        frame(HEADERS, END_HEADERS, 1, &block),
        frame(DATA, END_STREAM, 1, body),
    ];
    socket.write_all(&frames.concat()).await?;
    loop {
        let mut head = [0; 9];
        socket.read_exact(&mut head).await?;
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        socket.read_exact(&mut payload).await?;
        match head[3] {
            DATA => return Ok(payload),
            RST_STREAM => bail!("the stream was reset: {payload:?}"),
            HEADERS if head[4] & END_STREAM != 0 => bail!("the response has no body"),
            _ => {}
        }
    }
}

#[tokio::test]
async fn an_invalid_authority_is_served_over_grpc_but_passes_no_whitelist() -> Result<()> {
    let member = Member::under_test(&["--host-whitelist=localhost,invalid"]).await;
    let cases: [(&[u8], bool); 7] = [
        (b"localhost:2379", true),
        (b"localhost:2379/", false),
        (b"localhost:1,localhost:2", false),
        (b"#initially=[http://localhost:2379]", false),
        (b"run%2Fetcd.sock", false),
        (b"\xff", false),
        (b"", false),
    ];
    for (authority, is_listed) in cases {
        let common = [(":scheme", &b"http"[..]), (":authority", authority)];
        let put: [(&str, &[u8]); 3] = [
            (":method", b"POST"),
            (":path", b"/etcdserverpb.KV/Put"),
            ("content-type", b"application/grpc"),
        ];
        let put = [&common[..], &put].concat();
        let response = request(&member, &put, b"\0\0\0\0\x03\n\x01k").await?;
        assert!(response.len() > 5, "{authority:?}");

        let get: [(&str, &[u8]); 3] =
            [(":method", b"GET"), (":path", b"/version"), ("host", b"localhost")];
        let page = request(&member, &[&common[..], &get].concat(), b"").await?;
        let expected = if is_listed { "etcdserver" } else { "Host header was unrecognized" };
        assert!(String::from_utf8(page)?.contains(expected), "{authority:?}");
    }
    Ok(())
}
