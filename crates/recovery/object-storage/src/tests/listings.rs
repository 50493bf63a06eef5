//! A listing is complete or fails, with every provider.

use std::{ffi::OsStr, fs, os::unix::ffi::OsStrExt as _};

use super::{server::Fault, *};

const SCHEMES: [&str; 3] = ["s3", "gs", "az"];

fn open(server: &Server, scheme: &str) -> Bucket {
    let account = if scheme == "az" { "&account=a" } else { "" };
    let address = server.address;
    let url = format!("{scheme}://b/p?endpoint=http://{address}&credentials=anonymous{account}");
    Bucket::open(&url, &Options::default()).expect("the URL is valid")
}

/// A page with objects and directories, which is the last one if `next` is empty.
fn page(scheme: &str, objects: &[&str], directories: &[&str], next: &str) -> String {
    let each = |names: &[&str], entry: &str| -> String {
        names.iter().map(|name| entry.replace("NAME", name)).collect()
    };
    if scheme == "az" {
        let object = "<Blob><Name>NAME</Name><Properties><Content-Length>1</Content-Length>\
                      <Last-Modified>Wed, 23 Dec 2026 10:00:00 GMT</Last-Modified>\
                      <Content-Type>t</Content-Type></Properties></Blob>\n";
        let entries = each(objects, object)
            + &each(directories, "<BlobPrefix><Name>NAME</Name></BlobPrefix>");
        return format!(
            "\u{feff}<?xml version=\"1.0\"?><EnumerationResults ContainerName=\"b\">\
             <Blobs>{entries}</Blobs><NextMarker>{next}</NextMarker></EnumerationResults>"
        );
    }
    let object = "<Contents><Key>NAME</Key><Size>1</Size>\
                  <LastModified>2026-12-23T10:00:00Z</LastModified></Contents>\n";
    let entries = each(objects, object)
        + &each(directories, "<CommonPrefixes><Prefix>NAME</Prefix></CommonPrefixes>");
    format!(
        "<?xml version=\"1.0\"?>\n<ListBucketResult xmlns=\"s3\"><IsTruncated>{}</IsTruncated>\
         <NextContinuationToken>{next}</NextContinuationToken>{entries}</ListBucketResult>",
        !next.is_empty()
    )
}

/// Checks that both kinds of listing fail if the server always responds with this text.
async fn assert_fails(scheme: &str, response: &str, why: &str) {
    let server = Server::start().await;
    server.page("GET", response);
    let bucket = open(&server, scheme);
    let errors = [bucket.list("").await.map(drop), bucket.directories("").await.map(drop)];
    for error in errors.map(|result| result.expect_err(response).to_string()) {
        assert!(error.contains(why), "{scheme}, {response}: {error}");
    }
}

#[tokio::test]
async fn a_truncated_page_without_a_token_is_an_error() {
    for scheme in ["s3", "gs"] {
        for end in [
            "<IsTruncated>true</IsTruncated>",
            "<IsTruncated> True </IsTruncated><NextContinuationToken/>",
            "<IsTruncated>true</IsTruncated><NextMarker>p/a</NextMarker>",
            "<NextMarker>p/a</NextMarker>",
        ] {
            let page = format!("<ListBucketResult>{end}</ListBucketResult>");
            assert_fails(scheme, &page, "the listing is incomplete").await;
        }
    }
}

#[tokio::test]
async fn another_document_is_not_an_empty_listing() {
    for scheme in SCHEMES {
        for response in [
            "",
            "Sign in",
            "<html><head><title>Sign in</title></head><body>Sign in</body></html>",
            "<!DOCTYPE html><html><body>Sign in<br></body></html>",
            "<Error><Code>InternalError</Code></Error>",
            "<ListAllMyBucketsResult><Buckets/></ListAllMyBucketsResult>",
            &page(if scheme == "az" { "s3" } else { "az" }, &["p/a"], &[], ""),
        ] {
            assert_fails(scheme, response, "the response is not a listing").await;
        }
    }
}

#[tokio::test]
async fn a_page_that_leads_to_itself_is_an_error() {
    for scheme in SCHEMES {
        assert_fails(scheme, &page(scheme, &[], &[], "a+b&amp;c="), "repeats a page").await;

        let server = Server::start().await;
        server.page("GET", &page(scheme, &[], &[], ""));
        for (name, token) in [("p/a", "1"), ("p/b", "2"), ("p/a", "3")] {
            server.fail("GET", Fault::SlowText(Duration::ZERO, page(scheme, &[name], &[], token)));
        }
        let error = open(&server, scheme).list("").await.unwrap_err().to_string();
        assert!(error.contains("repeats a name"), "{scheme}: {error}");
    }
}

#[tokio::test]
async fn a_page_that_ends_early_is_requested_again() {
    for scheme in SCHEMES {
        let server = Server::start().await;
        let whole = page(scheme, &["p/a", "p/b"], &[], "");
        let (start, _) = whole.rsplit_once('\n').unwrap();
        server.fail("GET", Fault::SlowText(Duration::ZERO, start.to_owned()));
        server.fail("GET", Fault::CutBody(100));
        server.page("GET", &whole);
        assert_eq!(names(&open(&server, scheme).list("").await.unwrap()), ["a", "b"]);
    }
}

#[tokio::test]
async fn empty_pages_count_as_progress() {
    for scheme in SCHEMES {
        let server = Server::start().await;
        server.page("GET", &page(scheme, &["p/a"], &["p/d/"], ""));
        let bucket = open(&server, scheme);
        let delay = || {
            for number in 0..10 {
                let empty = page(scheme, &[], &[], &number.to_string());
                server.fail("GET", Fault::SlowText(Duration::from_secs(50), empty));
            }
        };
        delay();
        assert_eq!(names(&bucket.list("").await.unwrap()), ["a"]);
        delay();
        assert_eq!(bucket.directories("").await.unwrap(), ["d"]);
    }
}

#[tokio::test]
async fn a_page_may_take_minutes() {
    for scheme in SCHEMES {
        let server = Server::start().await;
        let page = page(scheme, &["p/a"], &[], "");
        server.fail("GET", Fault::SlowText(Duration::from_secs(200), page));
        assert_eq!(names(&open(&server, scheme).list("").await.unwrap()), ["a"]);
    }
}

#[tokio::test]
async fn foreign_names_are_left_out() {
    for scheme in SCHEMES {
        let server = Server::start().await;
        let objects = ["p//x", "p/a", "p/a/", "p/../x", "p/&#1;", "p/&#0;", "p/b&amp;c", "p/x\ty"];
        server.page("GET", &page(scheme, &objects, &["p//", "p/d/", "p/./"], ""));
        let bucket = open(&server, scheme);
        assert_eq!(names(&bucket.list("").await.unwrap()), ["a", "b&c"]);
        assert_eq!(bucket.directories("").await.unwrap(), ["d"]);
    }
}

#[tokio::test]
async fn a_directory_leaves_out_foreign_names_but_not_files_that_cannot_be_examined() {
    let root = tempfile::tempdir().unwrap();
    let url = format!("file://{}", root.path().display());
    let bucket = Bucket::open(&url, &Options::default()).unwrap();
    bucket.put("v1/d/a", Bytes::new()).await.unwrap();
    let v1 = root.path().join("v1");
    for name in [&b"new\nline"[..], b"\xff", b"a#123"] {
        fs::write(v1.join(OsStr::from_bytes(name)), "").unwrap();
    }
    std::os::unix::fs::symlink("missing", v1.join("dangling")).unwrap();
    assert_eq!(names(&bucket.list("v1/").await.unwrap()), ["v1/d/a"]);
    assert_eq!(bucket.directories("v1").await.unwrap(), ["d"]);
    // Unlike a missing permission, a link to itself is an error for root too.
    std::os::unix::fs::symlink("loop", v1.join("loop")).unwrap();
    assert!(bucket.list("v1/").await.is_err());
}
