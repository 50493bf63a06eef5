//! Tests that compressed calls, and requests that are almost gRPC calls, are handled as by etcd's
//! gRPC library.

use anyhow::Result;
use api::etcdserverpb::{self as pb, kv_client::KvClient, watch_client::WatchClient};
use bytes::Bytes;
use conformance::{
    member::Member,
    plain,
    requests::{assert_error, watch_request},
    watching::watch_key,
};
use tokio_stream::StreamExt as _;
use tonic::{Code, codec::CompressionEncoding::Gzip};

#[tokio::test]
async fn gzip_requests_get_gzip_responses() -> Result<()> {
    let member = Member::under_test(&[]).await;
    let channel = member.client().await.channel;
    let mut kv = KvClient::new(channel.clone()).send_compressed(Gzip).accept_compressed(Gzip);
    let value = Bytes::from(vec![b'a'; 100_000]);
    let put = pb::PutRequest { key: "k".into(), value: value.clone(), ..Default::default() };
    kv.put(put.clone()).await?;
    let range = pb::RangeRequest { key: "k".into(), ..Default::default() };
    let got = kv.range(range.clone()).await?;
    assert_eq!(got.metadata().get("grpc-encoding").map(|kind| kind.as_bytes()), Some(&b"gzip"[..]));
    assert_eq!(got.into_inner().kvs[0].decode()?.value, value);
    // Accepting gzip is not enough to get a compressed response.
    let mut plain = KvClient::new(channel.clone()).accept_compressed(Gzip);
    let got = plain.range(range).await?;
    assert_eq!(got.metadata().get("grpc-encoding"), None);
    assert_eq!(got.into_inner().kvs[0].decode()?.value, value);
    // The size limit applies after decompression.
    let refused = kv.put(pb::PutRequest { value: vec![0; 3_000_000].into(), ..put }).await;
    let message = "grpc: received message after decompression larger than max 2097152";
    assert_error(refused, Code::ResourceExhausted, message);
    let create = watch_request(pb::WatchCreateRequest { start_revision: 1, ..watch_key("k") });
    let mut watch = WatchClient::new(channel).send_compressed(Gzip).accept_compressed(Gzip);
    let requests = tokio_stream::once(create).chain(tokio_stream::pending());
    let mut responses = watch.watch(requests).await?.into_inner();
    assert!(responses.message().await?.expect("a response").created);
    let events = responses.message().await?.expect("an event").events;
    assert_eq!(events[0].kv.as_ref().expect("a key").decode()?.value, value);
    Ok(())
}

/// Sends one request over HTTP/2, and returns the status and the headers of the response.
async fn ask(
    member: &Member,
    (method, rpc): (&str, &str),
    headers: &[(&str, &str)],
    body: &'static [u8],
) -> Result<(u16, http::HeaderMap)> {
    let url = member.client_url();
    let socket = tokio::net::TcpStream::connect(&member.address).await?;
    let (client, connection) = h2::client::handshake(socket).await?;
    let driving = tokio::spawn(connection);
    let mut request =
        http::Request::builder().method(method).uri(format!("{url}/etcdserverpb.KV/{rpc}"));
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let (response, mut stream) = client.ready().await?.send_request(request.body(())?, false)?;
    stream.send_data(Bytes::from_static(body), true)?;
    let response = response.await?;
    driving.abort();
    Ok((response.status().as_u16(), response.headers().clone()))
}

fn text<'a>(headers: &'a http::HeaderMap, name: &str) -> &'a str {
    headers.get(name).map_or("", |value| value.to_str().expect("the header is text"))
}

#[tokio::test]
async fn malformed_grpc_requests_write_nothing() -> Result<()> {
    const PUT: &[u8] = b"\0\0\0\0\x06\x0a\x01k\x12\x01v";
    const GRPC: (&str, &str) = ("content-type", "application/grpc");
    let member = Member::under_test(&[]).await;
    let (status, headers) = ask(&member, ("GET", "Put"), &[GRPC], PUT).await?;
    assert_eq!((status, text(&headers, "grpc-status")), (405, "13"), "{headers:?}");
    let web = ("content-type", "application/grpc-web+proto");
    let (status, headers) = ask(&member, ("POST", "Put"), &[web], PUT).await?;
    assert_eq!((status, text(&headers, "grpc-status")), (404, ""), "{headers:?}");
    let unknown = ("grpc-encoding", "snappy");
    let (status, headers) =
        ask(&member, ("POST", "Put"), &[GRPC, unknown], b"\x01\0\0\0\x01x").await?;
    assert_eq!((status, text(&headers, "grpc-status")), (200, "12"), "{headers:?}");
    let message = text(&headers, "grpc-message");
    assert_eq!(message, "grpc: Decompressor is not installed for grpc-encoding \"snappy\"");
    let (_, headers) = ask(&member, ("POST", "Set"), &[GRPC], PUT).await?;
    assert_eq!(text(&headers, "grpc-message"), "unknown method Set for service etcdserverpb.KV");
    // gRPC is not served over HTTP/1.
    let body = std::str::from_utf8(PUT)?;
    let response = plain::ask(&member, "POST /etcdserverpb.KV/Put", &[GRPC], body).await?;
    assert_eq!((response.status, response.body.as_str()), (404, "404 page not found\n"));
    let range = pb::RangeRequest { key: "k".into(), ..Default::default() };
    assert_eq!(member.client().await.kv.range(range).await?.into_inner().count, 0);
    Ok(())
}

#[tokio::test]
async fn every_member_of_a_gzip_message_is_read() -> Result<()> {
    // After the prefix, the first member holds the key of a put, and the second its value.
    const PUT: &[u8] = b"\x01\0\0\0\x2e\
        \x1f\x8b\x08\x00\x00\x00\x00\x00\x02\x03\xe3\x62\xcc\x06\x00\x55\xd5\xad\x31\x03\x00\x00\x00\
        \x1f\x8b\x08\x00\x00\x00\x00\x00\x02\x03\x13\x62\x2c\x03\x00\x44\x4b\x9e\x40\x03\x00\x00\x00";
    let member = Member::under_test(&[]).await;
    let headers = [("content-type", "application/grpc"), ("grpc-encoding", "gzip")];
    let (_, headers) = ask(&member, ("POST", "Put"), &headers, PUT).await?;
    assert_eq!(text(&headers, "grpc-status"), "", "{headers:?}");
    assert_eq!(member.client().await.get("k").await?.expect("the key was written").value, "v");
    Ok(())
}
