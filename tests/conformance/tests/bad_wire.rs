//! Tests malformed calls: unknown methods, garbage, corrupt messages and very deep nesting. The
//! server must return an error and keep serving.
//!
//! The expected texts are those of grpc-go, as etcd 3.5 and 3.7 send them.

use anyhow::Result;
use api::etcdserverpb as pb;
use bytes::Bytes;
use conformance::{
    client::Client,
    member::Member,
    requests::{assert_alive, assert_error, delete, nested, put, range, success},
    wire,
};
use prost::Message;
use rand::{Rng, RngExt, SeedableRng, rngs::StdRng};
use tonic::Code;

#[tokio::test]
async fn unknown_methods_and_services() -> Result<()> {
    let mut member = Member::under_test(&[]).await;
    let channel = member.client().await.channel;
    let code = Code::Unimplemented;
    for (path, message) in [
        ("/etcdserverpb.KV/Nothing", "unknown method Nothing for service etcdserverpb.KV"),
        ("/etcdserverpb.KV/range", "unknown method range for service etcdserverpb.KV"),
        ("/etcdserverpb.Lease/Put", "unknown method Put for service etcdserverpb.Lease"),
        ("/etcdserverpb.Kv/Range", "unknown service etcdserverpb.Kv"),
        ("/Nothing/Range", "unknown service Nothing"),
        ("/a/b/c", "unknown service a/b"),
        ("/x/", "unknown service x"),
    ] {
        assert_error(wire::unary(channel.clone(), path, Bytes::new()).await, code, message);
    }
    let path = "/Range";
    let message = "malformed method name: \"/Range\"";
    assert_error(wire::unary(channel.clone(), path, Bytes::new()).await, code, message);
    assert_alive(&mut member, 2).await
}

/// A call's deadline starts with its headers, so it can expire while the message is incomplete.
#[tokio::test]
async fn a_deadline_passes_while_the_message_comes() -> Result<()> {
    let mut member = Member::under_test(&[]).await;
    let url = member.client_url();
    let socket = tokio::net::TcpStream::connect(&member.address).await?;
    let (client, connection) = h2::client::handshake(socket).await?;
    let driving = tokio::spawn(connection);
    for path in ["/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range", "/etcdserverpb.KV/Compact"] {
        let request = http::Request::post(format!("{url}{path}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .header("grpc-timeout", "200m")
            .body(())?;
        let (response, mut body) = client.clone().ready().await?.send_request(request, false)?;
        body.send_data(Bytes::from_static(b"\0\0\0\0\x09part"), false)?;
        // etcd 3.5 resets the stream instead, which makes no difference to a client that has timed
        // out.
        let passed = match response.await {
            Ok(response) => response.headers().get("grpc-status").is_some_and(|code| code == "4"),
            Err(error) => error.reason() == Some(h2::Reason::CANCEL),
        };
        assert!(passed, "{path}");
    }
    drop(client);
    driving.abort();
    assert_alive(&mut member, 2).await
}

/// Encodes a chain of nested transactions by hand, because the generated encoder would overflow the
/// stack.
fn nested_chain(depth: usize) -> Bytes {
    let mut lengths = vec![0usize];
    for level in 0..depth {
        let op = 1 + prost::length_delimiter_len(lengths[level]) + lengths[level];
        lengths.push(1 + prost::length_delimiter_len(op) + op);
    }
    let mut bytes = Vec::with_capacity(lengths[depth]);
    for level in (0..depth).rev() {
        let op = 1 + prost::length_delimiter_len(lengths[level]) + lengths[level];
        // TxnRequest.success, then RequestOp.request_txn.
        bytes.push(0x12);
        prost::encode_length_delimiter(op, &mut bytes).expect("writing to a vector cannot fail");
        bytes.push(0x22);
        prost::encode_length_delimiter(lengths[level], &mut bytes)
            .expect("writing to a vector cannot fail");
    }
    bytes.into()
}

#[tokio::test]
async fn deeply_nested_messages_do_not_crash_the_server() -> Result<()> {
    let mut member = Member::under_test(&[]).await;
    let channel = member.client().await.channel;
    for depth in [129, 1_000, 10_000, 180_000] {
        let body = nested_chain(depth);
        assert!(body.len() < 2 << 20, "{depth}: {}", body.len());
        let result = wire::unary(channel.clone(), "/etcdserverpb.KV/Txn", body).await;
        let status = result.expect_err("deeper than any budget");
        assert!(matches!(status.code(), Code::InvalidArgument | Code::Internal), "{status}");
    }
    assert_alive(&mut member, 2).await
}

/// The methods to test, each with whether it takes a stream of requests.
const METHODS: &[(&str, bool)] = &[
    ("/etcdserverpb.KV/Range", false),
    ("/etcdserverpb.KV/Put", false),
    ("/etcdserverpb.KV/DeleteRange", false),
    ("/etcdserverpb.KV/Txn", false),
    ("/etcdserverpb.KV/Compact", false),
    ("/etcdserverpb.Watch/Watch", true),
    ("/etcdserverpb.Lease/LeaseGrant", false),
    ("/etcdserverpb.Lease/LeaseRevoke", false),
    ("/etcdserverpb.Lease/LeaseKeepAlive", true),
    ("/etcdserverpb.Lease/LeaseTimeToLive", false),
    ("/etcdserverpb.Cluster/MemberAdd", false),
    ("/etcdserverpb.Cluster/MemberRemove", false),
    ("/etcdserverpb.Cluster/MemberUpdate", false),
    ("/etcdserverpb.Cluster/MemberPromote", false),
    ("/etcdserverpb.Maintenance/HashKV", false),
    ("/etcdserverpb.Maintenance/MoveLeader", false),
    ("/etcdserverpb.Maintenance/Downgrade", false),
    ("/etcdserverpb.Maintenance/Alarm", false),
];

/// Returns random bytes that are never a valid protobuf message.
fn broken(rng: &mut StdRng) -> Bytes {
    let mut bytes = vec![0; rng.random_range(0..40)];
    rng.fill_bytes(&mut bytes);
    match rng.random_range(0..4) {
        // Field 1 claims more bytes than follow.
        0 => bytes.splice(0..0, [0x0a, 0xff, 0xff, 0x03]).for_each(drop),
        // Field number 0 is invalid.
        1 => bytes.splice(0..0, [0x00]).for_each(drop),
        // Wire type 7 does not exist.
        2 => bytes.splice(0..0, [0x0f]).for_each(drop),
        // The varint never terminates.
        _ => bytes = vec![0x18, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
    }
    bytes.into()
}

#[tokio::test]
async fn garbage_in_place_of_messages() -> Result<()> {
    let mut member = Member::under_test(&[]).await;
    let channel = member.client().await.channel;
    let mut rng = StdRng::seed_from_u64(1);
    for round in 0..20 {
        for (path, streams) in METHODS {
            let body = broken(&mut rng);
            let result = wire::call(channel.clone(), path, body.clone(), *streams, None).await;
            let status = result.expect_err("no message is encoded like this");
            assert_eq!(status.code(), Code::Internal, "{round} {path} {body:?}: {status}");
        }
    }
    assert_alive(&mut member, 2).await
}

/// Mutates and truncates a valid message. The result may be valid again and then takes effect, so
/// this only checks that the server survives.
#[tokio::test]
async fn corrupt_messages_do_not_crash_the_server() -> Result<()> {
    let mut member = Member::under_test(&[]).await;
    let Client { channel, .. } = member.client().await;
    let mut rng = StdRng::seed_from_u64(2);
    let txn = pb::TxnRequest {
        compare: vec![pb::Compare { key: "c".into(), ..Default::default() }],
        success: vec![put("a"), range("b"), delete("c", "d"), nested(success(vec![put("e")]))],
        failure: vec![range("f")],
    };
    let valid = txn.encode_to_vec();
    let mut accepted = 0;
    for _ in 0..1500 {
        let mut body = valid.clone();
        for _ in 0..rng.random_range(1..3) {
            let at = rng.random_range(0..body.len());
            body[at] = rng.random();
        }
        if rng.random_bool(0.2) {
            body.truncate(rng.random_range(0..body.len()));
        }
        let result = wire::unary(channel.clone(), "/etcdserverpb.KV/Txn", body.into()).await;
        accepted += usize::from(result.is_ok());
        if let Err(status) = result {
            assert_ne!(status.code(), Code::Unavailable, "{status}");
        }
    }
    assert!(accepted > 50, "the damage is so great that nothing was tried: {accepted}");
    let mut client = member.client().await;
    client.put("alive", "yes").await?;
    member.assert_no_crash();
    Ok(())
}
