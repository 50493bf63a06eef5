//! Tests of URL parsing and its errors.

use super::*;

fn refusal(text: &str) -> String {
    Place::parse(text).expect_err("refused").to_string()
}

#[test]
fn urls_name_bucket_prefix_and_settings() {
    let url = "s3://b/etcd//main/?region=eu-1&endpoint=minio:9000&path-style=true&timeout=1m";
    let place = Place::parse(url).unwrap();
    assert_eq!((place.bucket.as_str(), place.prefix.as_str()), ("b", "etcd/main"));
    assert_eq!(place.endpoint.as_deref(), Some("https://minio:9000"));
    assert_eq!((place.path_style, place.timeout), (Some(true), Duration::from_secs(60)));
    assert_eq!(place.to_string(), "s3://b/etcd/main");
    let directory = Place::parse("file:///var/my%20backups").unwrap();
    assert_eq!(
        (directory.prefix.as_str(), directory.to_string().as_str()),
        ("var/my backups", "file:///var/my backups")
    );
}

#[test]
fn unknown_settings_are_refused_with_the_nearest() {
    let cases = [
        ("s3://b?regoin=x", "unknown parameter regoin; did you mean region?"),
        ("s3://b?force-path-style=true", "did you mean path-style?"),
        ("s3://b?endpoint-ca=x", "did you mean ca?"),
        ("s3://b?insecure=true", "endpoint=http://HOST to connect without TLS"),
        ("gs://b?region=x", "unknown parameter region"),
        ("file:///b?region=x", "the valid parameters are: timeout"),
        ("s3://b?sse=kms", "sse= must be AES256, aws:kms or aws:kms:dsse"),
        ("s3://b?kms-key=k", "kms-key= requires sse=aws:kms"),
        ("s3://b?timeout=5", "timeout= must be a duration such as 30s or 2m"),
        ("s3://b?credentials=", "credentials= has no value"),
        ("s3://b/prod&region=eu-central-1", "must follow a question mark"),
        ("s3:///x", "the bucket name is missing"),
        ("s3://b:9000/x", "use endpoint= to specify a server and port"),
        ("file://var/x", "three slashes"),
        ("http://b/x", "unknown scheme http://"),
        ("/var/x", "file:///DIR"),
    ];
    for (url, text) in cases {
        let refusal = refusal(url);
        assert!(refusal.contains(text), "{url}: {refusal}");
    }
}

#[test]
fn secrets_are_never_shown() {
    let urls = [
        "s3://AKIA:hush/hush@b/x",
        "s3://AKIA:hush@b/x",
        "s3://AKIA:hush?hush@b/x",
        "s3://b/x?secret-key=hush",
        "s3://b/x?access_key=hush&x=hush",
        "s3://b/x?regoin=hush",
        "s3://b/x&secret-key=hush",
        "s3://b/x?endpoint=http://u:hush@h",
        "s3://b/x?timeout=hush",
        "x://AKIA:hush@b/x?y=hush",
        "s3:// b/?token=hush",
    ];
    for url in urls {
        let refusal = refusal(url);
        assert!(!refusal.contains("hush") && !refusal.contains("AKIA"), "{refusal}");
    }
}
