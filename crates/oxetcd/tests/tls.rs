//! Tests a member with TLS, using the certificates in `crates/net/tls/testdata`.

use std::{
    fs,
    time::{Duration, Instant},
};

use client::{
    client::Client,
    config::{Config, Credentials},
    endpoint::Endpoint,
};
use cluster::{http::Exchange, process::PATIENCE, requests::put_request};
use tls::{ClientOptions, Connector, Scheme, Stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::process::{HTTPS_URLS, Process, lone_member, oxetcd, testdata};

/// Returns the options of a client that trusts the test CAs and presents the certificate `name`.
fn options(name: Option<&str>) -> ClientOptions {
    let file = |end: &str| name.map(|name| testdata(&format!("{name}.{end}")).into());
    ClientOptions {
        trusted_ca_file: Some(testdata("bundle.crt").into()),
        key_pair: file("crt").zip(file("key")),
        ..ClientOptions::default()
    }
}

fn client(name: Option<&str>) -> Connector {
    Connector::new(options(name)).unwrap()
}

/// Sends a GET request and leaves the connection open. Returns the status and the body.
async fn ask(stream: &mut Stream, path: &str) -> anyhow::Result<(u16, String)> {
    let exchange = Exchange::over(stream, "x", &format!("GET {path}"), &[], Some("")).await?;
    let response = exchange.whole().await?;
    Ok((response.status, response.body))
}

/// Sends a GET request on a new connection.
async fn get(
    connector: &Connector,
    scheme: Scheme,
    port: u16,
    path: &str,
) -> Result<(u16, String), String> {
    let opened = connector.connect(scheme, "127.0.0.1", port).await;
    let mut stream = opened.map_err(|error| error.to_string())?;
    ask(&mut stream, path).await.map_err(|error| format!("{error:#}"))
}

#[test]
fn without_a_ca_file_a_client_trusts_the_cas_of_the_system() {
    let member = Process::secure("kubeadm-server", &[]);
    let succeeds = |system_cas: &str, timeout: &str| {
        let mut command = oxetcd();
        command.args(["ctl", "get", "a", &format!("--endpoints=https://{}", member.address())]);
        command.env("SSL_CERT_FILE", testdata(system_cas)).env_remove("SSL_CERT_DIR");
        command.env("ETCDCTL_DIAL_TIMEOUT", timeout).env("ETCDCTL_COMMAND_TIMEOUT", timeout);
        command.output().unwrap().status.success()
    };
    assert!(succeeds("bundle.crt", "60s"));
    assert!(!succeeds("etcd-auto.crt", "1s"));
}

#[tokio::test]
async fn the_own_peer_paths_refuse_a_client_certificate_of_the_shared_ca() {
    let member = Process::member(&[
        "--listen-peer-urls=https://127.0.0.1:{1}",
        "--initial-advertise-peer-urls=https://127.0.0.1:{1}",
        "--initial-cluster=default=https://127.0.0.1:{1}",
        &format!("--peer-cert-file={}", testdata("kubeadm-server.crt")),
        &format!("--peer-key-file={}", testdata("kubeadm-server.key")),
        &format!("--peer-trusted-ca-file={}", testdata("bundle.crt")),
    ]);
    let status = async |name, path: &str| {
        get(&client(Some(name)), Scheme::Tls, member.ports[1], path).await.unwrap().0
    };
    for path in ["standing", "console", "heal", "rejoin", "fence"] {
        assert_eq!(status("kubeadm-client", &format!("/oxetcd/{path}")).await, 403, "{path}");
    }
    assert_eq!(status("kubeadm-client", "/oxetcd/leases").await, 404);
    assert_eq!(status("kubeadm-client", "/members").await, 200);
    assert_eq!(status("ec-server", "/oxetcd/standing").await, 200);
}

#[test]
fn a_console_without_tls_shows_no_keys_if_clients_need_certificates() {
    for allows in [false, true] {
        let member = Process::member(&[
            "--listen-console-urls=http://127.0.0.1:{1}",
            "--console-allowed-hosts=x",
            "--client-cert-auth",
            if allows { "--console-allow-keys-without-tls" } else { "--log-level=info" },
        ]);
        let ask = |path: &str| crate::process::get(member.ports[1], &format!("/api/{path}"));
        for path in ["tree", "key?key=/a", "history?key=/a", "changes", "leases", "watchers"] {
            let (status, body) = ask(path);
            assert_eq!(body.contains("tls-required"), !allows, "{path}: {status} {body}");
        }
        // The details for administrators name keys.
        let (status, overview) = ask("overview");
        assert!(status == 200 && overview.contains(r#""top":null"#) != allows, "{overview}");
    }
}

const HEALTHY: &str = r#"{"health":"true","reason":""}"#;

#[tokio::test]
async fn clients_need_a_certificate_that_is_not_revoked() {
    let crl = tempfile::NamedTempFile::new().unwrap();
    // The revocation list is empty at first.
    fs::copy(testdata("nobody.crl"), crl.path()).unwrap();
    let flags = [
        "--listen-metrics-urls=https://127.0.0.1:{1}",
        &format!("--trusted-ca-file={}", testdata("bundle.crt")),
        "--client-cert-auth",
        &format!("--client-crl-file={}", crl.path().display()),
    ];
    let member = Process::secure("kubeadm-server", &flags);
    let good = client(Some("kubeadm-client"));
    let other = client(Some("v1-client"));
    for port in [member.ports[0], member.ports[1]] {
        for connector in [&good, &other] {
            let response = get(connector, Scheme::Tls, port, "/health").await;
            assert_eq!(response, Ok((200, HEALTHY.to_owned())));
        }
        let refused = get(&client(None), Scheme::Tls, port, "/health").await.unwrap_err();
        assert!(refused.contains("CertificateRequired"), "{refused}");
        assert!(get(&good, Scheme::Plain, port, "/health").await.is_err());
    }
    let lines = ["serving client traffic securely", "tls: client didn't provide a certificate"];
    for line in lines {
        member.wait_for(line);
    }
    assert!(!member.log().contains("serving client traffic insecurely"));

    // After the list changes, it applies to new and to existing connections.
    let mut old = good.connect(Scheme::Tls, "127.0.0.1", member.ports[0]).await.unwrap();
    assert_eq!(ask(&mut old, "/health").await.unwrap().0, 200);
    let mut kept = other.connect(Scheme::Tls, "127.0.0.1", member.ports[0]).await.unwrap();
    assert_eq!(ask(&mut kept, "/health").await.unwrap().0, 200);
    fs::copy(testdata("revoked.crl"), crl.path()).unwrap();
    let closed = tokio::time::timeout(PATIENCE, old.read_u8()).await;
    assert!(closed.expect("the idle connection is closed").is_err());
    let until = Instant::now() + PATIENCE;
    while get(&good, Scheme::Tls, member.ports[0], "/health").await.is_ok() {
        assert!(Instant::now() < until, "the list is not read again:\n{}", member.log());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    member.wait_for("transport: certificate serial 1005 revoked");
    assert!(get(&other, Scheme::Tls, member.ports[0], "/health").await.is_ok());
    assert_eq!(ask(&mut kept, "/health").await.unwrap().0, 200);
}

/// GHSA-3wh4-j44w-pg92: a separate HTTP listener did not check the revocation list.
#[tokio::test]
async fn ghsa_3wh4_j44w_pg92_revocation_holds_where_http_has_its_own_listener() {
    let flags = [
        "--listen-client-http-urls=https://127.0.0.1:{1}",
        &format!("--trusted-ca-file={}", testdata("bundle.crt")),
        "--client-cert-auth",
        &format!("--client-crl-file={}", testdata("revoked.crl")),
    ];
    let member = Process::secure("kubeadm-server", &flags);
    let [grpc, http, _] = member.ports;
    let revoked = client(Some("kubeadm-client"));
    let other = client(Some("v1-client"));
    let response = get(&other, Scheme::Tls, http, "/health").await;
    assert_eq!(response, Ok((200, HEALTHY.to_owned())));
    assert!(get(&revoked, Scheme::Tls, http, "/health").await.is_err());
    assert!(settings_of(&other, Scheme::Tls, grpc).await.is_ok());
    assert!(settings_of(&revoked, Scheme::Tls, grpc).await.is_err());
}

/// Starts HTTP/2, and returns the type of the server's first frame. SETTINGS is 4.
async fn settings_of(connector: &Connector, scheme: Scheme, port: u16) -> std::io::Result<u8> {
    const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00";
    let opened = connector.connect(scheme, "127.0.0.1", port).await;
    let mut stream = opened.map_err(std::io::Error::other)?;
    stream.write_all(PREFACE).await?;
    stream.flush().await?;
    let mut frame = [0; 9];
    stream.read_exact(&mut frame).await?;
    Ok(frame[3])
}

#[tokio::test]
async fn one_port_serves_both_and_http_may_have_its_own() {
    let member = Process::listening(&[
        "--listen-client-urls=https://127.0.0.1:{0},http://127.0.0.1:{0}",
        "--advertise-client-urls=https://127.0.0.1:{0}",
        "--listen-client-http-urls=http://127.0.0.1:{1},unix://{dir}/socket",
        &format!("--cert-file={}", testdata("ec-server.crt")),
        &format!("--key-file={}", testdata("ec-server.key")),
    ]);
    let connector = client(None);
    let [both, http, _] = member.ports;
    let response = get(&connector, Scheme::Plain, http, "/health").await;
    assert_eq!(response, Ok((200, HEALTHY.to_owned())));
    let response = get(&connector, Scheme::Plain, http, "/version").await.unwrap();
    assert!(response.1.contains("3.7.1"), "{}", response.1);
    let mut socket = connector.connect_unix(Scheme::Plain, &member.path("socket")).await.unwrap();
    assert_eq!(ask(&mut socket, "/health").await.unwrap(), (200, HEALTHY.to_owned()));
    // The client URLs then serve only gRPC over HTTP/2, with and without TLS.
    for scheme in [Scheme::Plain, Scheme::Tls] {
        assert!(get(&connector, scheme, both, "/health").await.is_err());
        assert_eq!(settings_of(&connector, scheme, both).await.unwrap(), 4);
    }
    for line in ["\"traffic\":\"grpc\"", "\"traffic\":\"http\""] {
        member.wait_for(line);
    }
}

/// Sends `count` pings at once. Returns the number of acknowledgements and the payload of the last
/// frame. If pings are limited, it reads until the server closes the connection.
async fn pings(stream: &mut Stream, count: usize, is_limited: bool) -> (usize, Vec<u8>) {
    let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0".to_vec();
    bytes.extend(b"\0\0\x08\x06\0\0\0\0\0payload.".repeat(count));
    stream.write_all(&bytes).await.unwrap();
    stream.flush().await.unwrap();
    let mut acks = 0;
    let mut last = Vec::new();
    while acks < count || is_limited {
        let mut head = [0; 9];
        if stream.read_exact(&mut head).await.is_err() {
            break;
        }
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        last = vec![0; length as usize];
        stream.read_exact(&mut last).await.unwrap();
        acks += usize::from(head[3] == 6);
    }
    (acks, last)
}

/// etcd's gRPC server limits pings. On a TLS port that also serves HTTP, etcd uses Go's HTTP server
/// instead, which does not.
#[tokio::test]
async fn pings_are_limited_except_on_https_ports_that_also_serve_http() {
    let certificate = format!("--cert-file={}", testdata("ec-server.crt"));
    let key = format!("--key-file={}", testdata("ec-server.key"));
    let listen = [
        "--listen-client-urls=https://127.0.0.1:{0},http://127.0.0.1:{0}",
        "--advertise-client-urls=https://127.0.0.1:{0}",
        &certificate,
        &key,
    ];
    let alone = [&listen[..], &["--listen-client-http-urls=http://127.0.0.1:{1}"]].concat();
    for (arguments, scheme, limited) in [
        (&listen[..], Scheme::Plain, true),
        (&listen, Scheme::Tls, false),
        (&alone, Scheme::Plain, true),
        (&alone, Scheme::Tls, true),
    ] {
        let member = Process::listening(arguments);
        let opened = client(None).connect(scheme, "127.0.0.1", member.ports[0]).await;
        let (acks, last) = pings(&mut opened.unwrap(), 8, limited).await;
        if limited {
            assert_eq!(last, b"\0\0\0\0\0\0\0\x0btoo_many_pings", "{acks} {scheme:?}");
        } else {
            assert_eq!((acks, &last[..]), (8, &b"payload."[..]));
        }
    }
}

#[tokio::test]
async fn certificates_are_generated_at_startup() {
    let member = Process::listening(&[&HTTPS_URLS[..], &["--auto-tls"]].concat());
    let cert = member.path("data/fixtures/client/cert.pem");
    let options = ClientOptions { trusted_ca_file: Some(cert), ..ClientOptions::default() };
    let trusting = Connector::new(options).unwrap();
    let response = get(&trusting, Scheme::Tls, member.ports[0], "/health").await;
    assert_eq!(response, Ok((200, HEALTHY.to_owned())));
    assert!(get(&client(None), Scheme::Tls, member.ports[0], "/health").await.is_err());
}

#[test]
fn invalid_certificates_prevent_startup() {
    let ends = |arguments: &[&str]| {
        let mut member = Process::begin(lone_member(arguments), "");
        let status = member.wait();
        assert_eq!(status.code(), Some(1), "{}", member.log());
        member.log()
    };
    let log = ends(&HTTPS_URLS);
    assert!(log.contains("TLS key/cert (--cert-file, --key-file) must be provided"), "{log}");
    let cert = testdata("ec-server.crt");
    let key = testdata("pkcs8-client.key");
    let cert = format!("--cert-file={cert}");
    let key = format!("--key-file={key}");
    let log = ends(&[HTTPS_URLS[0], HTTPS_URLS[1], &cert, &key]);
    assert!(log.contains("tls: private key does not match public key"), "{log}");
    let log = ends(&["--tls-min-version=TLS1.3", "--cipher-suites=TLS_AES_128_GCM_SHA256"]);
    assert!(log.contains("cipher suites cannot be configured when only TLS1.3 is enabled"));
}

/// Returns a client that presents this certificate, and logs in as root if it has a password.
async fn user(port: u16, certificate: &str, password: Option<&str>) -> Client {
    let endpoint = Endpoint::parse(&format!("https://127.0.0.1:{port}"));
    let login =
        |password: &str| Credentials::Password { name: "root".into(), password: password.into() };
    let tls = Some(client::config::connector(options(Some(certificate))).unwrap());
    let config = Config { tls, credentials: password.map(login), ..Config::new(vec![endpoint]) };
    Client::new(config).await.unwrap()
}

/// With `--client-cert-auth`, the certificate's common name is the user, unless the request has a
/// token.
#[tokio::test]
async fn certificates_identify_users() {
    use api::{
        authpb::{Permission, UserAddOptions},
        etcdserverpb as pb,
    };
    let cas = tempfile::NamedTempFile::new().unwrap();
    let each = ["bundle.crt", "nameless-client.crt"].map(|name| fs::read(testdata(name)).unwrap());
    fs::write(&cas, each.concat()).unwrap();
    let flags = [
        &format!("--trusted-ca-file={}", cas.path().display()),
        "--client-cert-auth",
        "--bcrypt-cost=4",
    ];
    let member = Process::secure("kubeadm-server", &flags);
    // The first certificate's common name belongs to a user, and the second one's does not.
    let known = "v1-client";
    let unknown = "kubeadm-client";
    let port = member.ports[0];
    let admin = user(port, unknown, None).await;
    for (name, password) in [("root", "secret"), ("old", "")] {
        let request = pb::AuthUserAddRequest {
            name: name.into(),
            password: password.into(),
            options: Some(UserAddOptions { no_password: password.is_empty() }),
            ..Default::default()
        };
        admin.user_add(request).await.unwrap();
    }
    let role = || "some".to_owned();
    admin.role_add(pb::AuthRoleAddRequest { name: role() }).await.unwrap();
    let perm = Some(Permission { perm_type: 2, key: "a".into(), ..Default::default() });
    let grant = pb::AuthRoleGrantPermissionRequest { name: role(), perm };
    admin.role_grant_permission(grant).await.unwrap();
    for (user, role) in [("root", "root".to_owned()), ("old", role())] {
        let grant = pb::AuthUserGrantRoleRequest { user: user.to_owned(), role };
        admin.user_grant_role(grant).await.unwrap();
    }
    admin.auth_enable(pb::AuthEnableRequest {}).await.unwrap();

    let put = async |user: &Client, key: &str| {
        user.put(put_request(key, "")).await.map(drop).map_err(|error| error.to_string())
    };
    let denied = Err("etcdserver: permission denied".to_owned());
    let old = user(port, known, None).await;
    assert_eq!(put(&old, "a").await, Ok(()));
    assert_eq!(put(&old, "b").await, denied);
    assert_eq!(put(&admin, "a").await, denied, "a name that is no user");
    let root = user(port, known, Some("secret")).await;
    assert_eq!(put(&root, "b").await, Ok(()));
    let list = admin.member_list(pb::MemberListRequest { linearizable: true }).await;
    assert!(list.is_ok(), "any name will do: {list:?}");
    let nameless = user(port, "nameless-client", None).await;
    let list = nameless.member_list(pb::MemberListRequest { linearizable: true }).await;
    assert!(list.is_ok(), "no name will do, too: {list:?}");
    assert_eq!(put(&nameless, "a").await, denied);
    let users = nameless.user_list(pb::AuthUserListRequest {}).await.map_err(|e| e.to_string());
    assert_eq!(users.unwrap_err(), "etcdserver: user name is empty");
}
