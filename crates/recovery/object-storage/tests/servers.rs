//! Runs against a real S3 server: the bucket whose URL is in `S3_SERVER`, with the credentials in
//! `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, or else `moto_server`
//! (`pip install 'moto[server]'`). Everything under the URL's prefix is deleted.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    process::{Child, Command, Stdio},
    time::Duration,
};

use bytes::Bytes;
use object_storage::{Bucket, Kind, Options, Put};

/// Kills the server when the test ends.
struct Moto(Child);

impl Drop for Moto {
    fn drop(&mut self) {
        self.0.kill().expect("the server is ours");
        self.0.wait().expect("it ends");
    }
}

/// Starts `moto_server` with one bucket, and returns that bucket's URL.
fn moto() -> (Moto, String) {
    let address = test_ports::reserve().expect("a port");
    let child = Command::new("moto_server")
        .args(["-H", "127.0.0.1", "-p", &address.port().to_string()])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    let moto = Moto(child.expect("S3_SERVER is set, or moto_server is installed"));
    let request = format!(
        "PUT /test HTTP/1.1\r\nhost: {address}\r\nauthorization: AWS4-HMAC-SHA256 Credential=\
         test/20260101/us-east-1/s3/aws4_request\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"
    );
    for _ in 0..300 {
        std::thread::sleep(Duration::from_millis(100));
        let Ok(mut socket) = TcpStream::connect(address) else { continue };
        socket.write_all(request.as_bytes()).expect("it takes requests");
        let mut response = String::new();
        socket.read_to_string(&mut response).expect("it responds");
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        return (moto, format!("s3://test/of/oxetcd?endpoint=http://{address}"));
    }
    panic!("moto_server does not listen at {address}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs S3"]
async fn objects_are_stored_on_a_real_server() {
    // Credentials are always set, so that no credential service is queried.
    let variable = |name: &str, other: &str| std::env::var(name).unwrap_or(other.to_owned());
    let options = Options::default()
        .with("AWS_ACCESS_KEY_ID", &variable("AWS_ACCESS_KEY_ID", "test"))
        .with("AWS_SECRET_ACCESS_KEY", &variable("AWS_SECRET_ACCESS_KEY", "testtest"));
    let given = std::env::var("S3_SERVER").ok().filter(|url| !url.is_empty());
    let (_server, url) = given.map(|url| (None, url)).unwrap_or_else(|| {
        let (server, url) = moto();
        (Some(server), url)
    });
    let bucket = Bucket::open(&url, &options).expect("the URL is valid");
    let old = bucket.list("").await.expect("it lists");
    let old: Vec<String> = old.into_iter().map(|object| object.name).collect();
    bucket.delete(&old).await.expect("it deletes");

    for number in 0..12 {
        let name = format!("v1/log/{number:04x}");
        assert_eq!(bucket.put(&name, Bytes::from(name.clone())).await.unwrap(), Put::Created);
    }
    assert_eq!(bucket.list("v1/log/").await.unwrap().len(), 12);
    // Some servers still list a directory for a while after its objects were deleted.
    assert!(bucket.directories("v1").await.unwrap().contains(&"log".to_owned()));
    assert_eq!(bucket.put("v1/log/0001", Bytes::from("other")).await.unwrap(), Put::Exists);
    assert_eq!(bucket.get("v1/log/0001").await.unwrap(), "v1/log/0001");

    let data: Vec<u8> = (0..12 << 20).map(|at: u32| (at ^ (at >> 9)) as u8).collect();
    for end in [Put::Created, Put::Exists] {
        let mut writer = bucket.write("v1/base/db").await;
        for chunk in data.chunks(1 << 20) {
            writer.write(chunk).await.unwrap();
        }
        assert_eq!(writer.finish().await.unwrap(), end);
    }
    assert!(bucket.get("v1/base/db").await.unwrap() == data);

    let names: Vec<String> = (0..14).map(|number| format!("v1/log/{number:04x}")).collect();
    assert_eq!(bucket.delete(&names).await.unwrap().gone, names);
    assert_eq!(bucket.list("").await.unwrap().len(), 1);
    assert_eq!(bucket.get("v1/log/0001").await.unwrap_err().kind, Kind::NotFound);
    let elsewhere = url.replacen("s3://", "s3://no-", 1);
    let elsewhere = Bucket::open(&elsewhere, &options).expect("the URL is valid");
    assert_eq!(elsewhere.list("").await.unwrap_err().kind, Kind::NoBucket);
}
