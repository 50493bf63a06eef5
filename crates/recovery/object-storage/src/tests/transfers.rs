//! Uploads and downloads continue for as long as they make progress.

use super::{server::Fault, *};
use crate::{Error, Kind, Put};

const BYTES: usize = 100_000;
/// The time limit of these tests, which only skipping the clock can reach.
const LIMIT: Duration = Duration::from_secs(300);

/// Starts a download whose response has this fault, and reads the first thousand bytes.
async fn download(server: &Server, fault: Fault) -> (Reader, Vec<u8>) {
    server.put("etcd/a", pattern(BYTES));
    server.fail("GET", fault);
    let mut reader = bucket(server, "&timeout=5m").read("a").await.expect("the object exists");
    let mut start = Vec::new();
    while start.len() < 1000 {
        start.extend(reader.chunk().await.expect("the start arrives").expect("it is long enough"));
    }
    (reader, start)
}

/// Waits for the next chunk while the time limit passes.
async fn chunk_after_a_stall(reader: &mut Reader) -> Result<Option<Bytes>, Error> {
    tokio::join!(biased; reader.chunk(), skip(LIMIT)).0
}

#[tokio::test]
async fn a_download_is_resumed_any_number_of_times() {
    let server = Server::start().await;
    let (mut reader, mut all) = download(&server, Fault::CutBody(1000)).await;
    (0..5).for_each(|_| server.fail("GET", Fault::CutBody(1000)));
    read_to_end(&mut reader, &mut all).await;
    assert!(all == pattern(BYTES));
    assert_eq!(server.seen().0.len(), 7);
}

#[tokio::test]
async fn the_resumption_of_a_download_outlasts_throttling() {
    let server = Server::start().await;
    let (mut reader, mut all) = download(&server, Fault::CutBody(1000)).await;
    (0..5).for_each(|_| server.fail("GET", Fault::Error(503, "SlowDown", "later")));
    read_to_end(&mut reader, &mut all).await;
    assert!(all == pattern(BYTES));
}

#[tokio::test]
async fn a_download_that_stalls_is_resumed() {
    let server = Server::start().await;
    let (mut reader, mut all) = download(&server, Fault::StallBody(1000)).await;
    all.extend(chunk_after_a_stall(&mut reader).await.unwrap().unwrap());
    read_to_end(&mut reader, &mut all).await;
    assert!(all == pattern(BYTES));
}

#[tokio::test]
async fn a_download_that_stalls_before_its_first_byte_is_requested_again() {
    let server = Server::start().await;
    server.put("etcd/a", pattern(BYTES));
    server.fail("GET", Fault::Hang);
    let bucket = bucket(&server, "&timeout=5m");
    let wait = async {
        while server.seen().0.is_empty() {
            tokio::task::yield_now().await;
        }
        skip(LIMIT).await;
    };
    assert!(tokio::join!(bucket.get("a"), wait).0.unwrap() == pattern(BYTES));
}

#[tokio::test]
async fn a_download_that_makes_no_more_progress_fails() {
    let server = Server::start().await;
    let (mut reader, _) = download(&server, Fault::StallBody(1000)).await;
    (0..100).for_each(|_| server.fail("GET", Fault::Hang));
    // From here on, the clock jumps whenever nothing else can happen.
    tokio::time::pause();
    let error = reader.chunk().await.unwrap_err();
    assert!(matches!(error.kind, Kind::Timeout | Kind::Unreachable), "{error}");
}

#[tokio::test]
async fn two_versions_of_an_object_are_never_joined() {
    for is_cut in [true, false] {
        let server = Server::start().await;
        let fault = if is_cut { Fault::CutBody(1000) } else { Fault::StallBody(1000) };
        let (mut reader, _) = download(&server, fault).await;
        server.put("etcd/a", vec![7; BYTES].into());
        let next =
            if is_cut { reader.chunk().await } else { chunk_after_a_stall(&mut reader).await };
        let error = next.unwrap_err();
        assert!(error.to_string().contains("the object was replaced"), "{error}");
        for _ in 0..2 {
            assert!(reader.read(&mut [0]).await.is_err());
        }
    }
}

#[tokio::test]
async fn a_download_without_an_etag_is_not_resumed() {
    let server = Server::start().await;
    server.state.lock().omits_etags = true;
    let (mut reader, _) = download(&server, Fault::CutBody(1000)).await;
    assert_eq!(reader.chunk().await.unwrap_err().kind, Kind::Unreachable);
    assert_eq!(server.seen().0.len(), 1);
}

#[tokio::test]
async fn a_web_page_is_not_an_object() {
    let server = Server::start().await;
    server.fail("GET", Fault::WebPage);
    let error = bucket(&server, "").get("a").await.unwrap_err();
    assert!(error.to_string().contains("the response is a web page"), "{error}");
}

/// The upload takes 320 s, and may stall for 286 s. It is much larger than the sockets' buffers.
#[tokio::test]
async fn a_slow_upload_may_exceed_the_time_limit() {
    let server = Server::start().await;
    server.fail("PUT", Fault::SlowUpload(Duration::from_secs(5)));
    let put = bucket(&server, "").put("a", vec![0; 64 << 20].into()).await;
    assert_eq!(put.unwrap(), Put::Created);
}

#[tokio::test]
async fn an_upload_that_is_interrupted_late_is_retried() {
    let server = Server::start().await;
    server.fail("PUT", Fault::CutLate(Duration::from_millis(200)));
    // The size adds 64 s to the time limit.
    let put = bucket(&server, "&timeout=100ms").put("a", vec![0; 16 << 20].into()).await;
    assert_eq!(put.unwrap(), Put::Created);
}
