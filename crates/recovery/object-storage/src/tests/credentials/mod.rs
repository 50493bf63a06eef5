//! Tests of the sources of credentials. One test server plays the storage, and another one the
//! service that issues credentials. No request goes anywhere else.

mod amazon;
mod azure;
mod google;

use std::time::Duration;

use jiff::Timestamp;

use super::{
    server::{Fault, Server},
    skip,
};
use crate::{Bucket, Kind, Options};

/// How long a replaced credentials file may go unnoticed.
const FILE_INTERVAL: Duration = Duration::from_secs(5);

struct Cloud {
    storage: Server,
    service: Server,
    directory: tempfile::TempDir,
}

impl Cloud {
    async fn start() -> Cloud {
        let storage = Server::start().await;
        storage.page("GET /b?restype", "<EnumerationResults><Blobs/></EnumerationResults>");
        storage.page("GET /b?list-type", "<ListBucketResult/>");
        Cloud { storage, service: Server::start().await, directory: tempfile::tempdir().unwrap() }
    }

    /// Replaces `$HOST` with the service's address, and `$DIR` with the directory of the files.
    fn expand(&self, text: &str) -> String {
        let text = text.replace("$HOST", &self.service.address.to_string());
        text.replace("$DIR", self.directory.path().to_str().unwrap())
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.directory.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, self.expand(text)).unwrap();
    }

    /// Opens a bucket on the storage. `url` has a question mark.
    fn open(&self, url: &str, variables: &[(&str, &str)]) -> Result<Bucket, crate::Error> {
        let with = |options: Options, &(name, value)| options.with(name, &self.expand(value));
        let options = variables.iter().fold(Options::default(), with);
        let url = format!("{}&endpoint=http://{}", self.expand(url), self.storage.address);
        Bucket::open(&url, &options)
    }

    /// Lists a bucket, and checks that the storage's request contains `expected`.
    async fn expect(&self, bucket: &Bucket, expected: &str) {
        bucket.list("").await.unwrap();
        let request = self.storage.take_transcript();
        assert!(request.contains(expected), "{expected} is not in {request}");
    }

    /// Lists a bucket that gets no credentials, and returns the message.
    async fn refusal(&self, bucket: &Bucket) -> String {
        let error = bucket.list("").await.unwrap_err();
        assert_eq!(error.kind, Kind::Keys, "{error}");
        assert_eq!(self.storage.take_transcript(), "");
        assert!(!format!("{error} {error:?} {bucket:?}").contains("hush"), "{error}");
        error.to_string()
    }
}

/// A source of temporary credentials. Every secret contains `hush`.
#[derive(Clone, Copy)]
struct Chain {
    url: &'static str,
    variables: &'static [(&'static str, &'static str)],
    /// Files other than `$DIR/token`, which holds the token that proves the identity.
    files: &'static [(&'static str, &'static str)],
    /// The start of the request that returns the credentials.
    request: &'static str,
    /// Its response, in which `$TOKEN`, `$SECONDS`, `$END` and `$UNIX_END` are replaced.
    response: &'static str,
    /// The responses to the requests that come before it.
    pages: &'static [(&'static str, &'static str)],
    /// What the service must receive. `$PROOF` stands for the contents of `$DIR/token`.
    sent: &'static [&'static str],
    /// A part of the message when the service refuses.
    advice: &'static str,
}

impl Chain {
    /// Opens a bucket, whose service issues the token `hush-1` for `seconds`.
    async fn start(&self, seconds: u64) -> (Cloud, Bucket) {
        let cloud = Cloud::start().await;
        self.files.iter().for_each(|(name, text)| cloud.write(name, text));
        self.pages.iter().for_each(|(request, text)| cloud.service.page(request, text));
        self.issue(&cloud, 1, seconds);
        let bucket = cloud.open(self.url, self.variables).unwrap();
        (cloud, bucket)
    }

    /// Replaces the token file, and the token that the service issues.
    fn issue(&self, cloud: &Cloud, number: u32, seconds: u64) {
        cloud.write("token", &format!("hush-proof-{number}"));
        let end = Timestamp::now() + Duration::from_secs(seconds);
        let response = (self.response.replace("$TOKEN", &format!("hush-{number}")))
            .replace("$SECONDS", &seconds.to_string())
            .replace("$END", &end.to_string())
            .replace("$UNIX_END", &end.as_second().to_string());
        cloud.service.page(self.request, &response);
    }

    /// Checks that an operation fetches and uses the token with this number.
    async fn expect(&self, cloud: &Cloud, bucket: &Bucket, number: u32) {
        cloud.expect(bucket, &format!(" hush-{number}\n")).await;
        let requests = cloud.service.take_transcript();
        for part in self.sent {
            let part = part.replace("$PROOF", &format!("hush-proof-{number}"));
            assert!(requests.contains(&part), "{part} is not in {requests}");
        }
    }

    async fn check(&self) {
        self.check_caching().await;
        self.check_renewal().await;
        self.check_failures().await;
    }

    async fn check_caching(&self) {
        let (cloud, bucket) = self.start(3600).await;
        assert_eq!(cloud.service.take_transcript(), "", "opening a bucket sends no request");
        self.expect(&cloud, &bucket, 1).await;

        skip(Duration::from_mins(30)).await;
        cloud.expect(&bucket, " hush-1\n").await;
        assert_eq!(cloud.service.take_transcript(), "");
    }

    async fn check_renewal(&self) {
        let (cloud, bucket) = self.start(200).await;
        self.expect(&cloud, &bucket, 1).await;
        let approach_expiry = async || {
            // The library asks at most once in 100 ms of real time.
            tokio::time::sleep(Duration::from_millis(110)).await;
            skip(Duration::from_secs(150)).await;
        };
        self.issue(&cloud, 2, 200);
        approach_expiry().await;
        self.expect(&cloud, &bucket, 2).await;

        // The token outlasts a failed renewal, but is not used after its end.
        cloud.service.page(self.request, "this is no token");
        approach_expiry().await;
        self.expect(&cloud, &bucket, 2).await;
        approach_expiry().await;
        cloud.refusal(&bucket).await;
    }

    async fn check_failures(&self) {
        let (cloud, bucket) = self.start(3600).await;
        cloud.service.fail(self.request, Fault::Error(403, "AccessDenied", "Not you."));
        let refusal = cloud.refusal(&bucket).await;
        assert!(refusal.contains("Not you.") && refusal.contains(self.advice), "{refusal}");

        cloud.service.fail(self.request, Fault::Error(503, "Unavailable", "later"));
        cloud.service.fail(self.request, Fault::CutBefore);
        self.expect(&cloud, &bucket, 1).await;
    }
}

/// Opening a bucket sends no request, so this contacts no metadata service.
#[test]
fn the_metadata_service_is_not_a_default_source() {
    let options = Options::of_empty_process();
    for url in ["s3://b", "gs://b", "az://b?account=a"] {
        let refusal = Bucket::open(url, &options).unwrap_err().to_string();
        assert!(refusal.contains("no credentials are configured; set"), "{refusal}");
        assert!(refusal.ends_with("set credentials=instance in the URL"), "{refusal}");
    }
}

#[test]
fn the_default_options_allow_no_metadata_service() {
    for url in ["s3://b?", "gs://b?", "az://b?account=a&"] {
        let error = Bucket::open(&format!("{url}credentials=instance"), &Options::default());
        assert_eq!(error.unwrap_err().kind, Kind::Settings, "{url}");
    }
}

#[tokio::test]
async fn an_unusable_credentials_file_is_named() {
    let cloud = Cloud::start().await;
    cloud.write("large", &"hush".repeat(100_000));
    for url in ["s3://b?", "gs://b?", "az://b?account=a&"] {
        for (file, why) in [
            ("$DIR/none", "none: no such file"),
            ("$DIR", "is not a regular file"),
            ("$DIR/large", "too large"),
        ] {
            let bucket = cloud.open(&format!("{url}credentials-file={file}"), &[]).unwrap();
            let refusal = cloud.refusal(&bucket).await;
            assert!(refusal.contains(why), "{refusal}");
        }
    }
}
