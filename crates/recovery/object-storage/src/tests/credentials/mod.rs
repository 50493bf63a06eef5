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

const READ_TOKEN_FILES: [Chain; 4] = [
    amazon::WEB_IDENTITY,
    amazon::POD_IDENTITY,
    azure::WORKLOAD_IDENTITY,
    google::EXTERNAL_ACCOUNT,
];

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
        let approach_expiry = || skip(Duration::from_secs(150));
        self.issue(&cloud, 2, 200);
        approach_expiry().await;
        self.expect(&cloud, &bucket, 2).await;

        // The token outlasts a failed renewal, but is not used after its end.
        cloud.service.page(self.request, "hush, this is no token");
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
        cloud.service.fail(self.request, Fault::CutBody(3));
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

#[tokio::test]
async fn a_token_file_may_have_a_byte_order_mark_and_white_space() {
    for chain in READ_TOKEN_FILES {
        let (cloud, bucket) = chain.start(3600).await;
        cloud.write("token", "\u{feff} hush-proof-1 \r\n");
        chain.expect(&cloud, &bucket, 1).await;
    }
}

#[tokio::test]
async fn a_missing_token_file_is_named() {
    for chain in READ_TOKEN_FILES {
        let (cloud, bucket) = chain.start(3600).await;
        std::fs::remove_file(cloud.expand("$DIR/token")).unwrap();
        let refusal = cloud.refusal(&bucket).await;
        assert!(refusal.contains("/token: no such file"), "{refusal}");
    }
}

#[tokio::test]
async fn the_transient_refusals_of_amazon_and_azure_are_retried() {
    for (chain, fault) in [
        (amazon::WEB_IDENTITY, Fault::Error(400, "IDPCommunicationError", "later")),
        (azure::MANAGED_IDENTITY, Fault::Error(404, "", "later")),
        (azure::MANAGED_IDENTITY, Fault::Error(410, "", "later")),
    ] {
        let (cloud, bucket) = chain.start(3600).await;
        cloud.service.fail(chain.request, fault);
        chain.expect(&cloud, &bucket, 1).await;
    }
}

#[tokio::test]
async fn a_response_that_stalls_is_requested_again() {
    let chain = Chain { url: "s3://b?timeout=1s", ..amazon::POD_IDENTITY };
    let (cloud, bucket) = chain.start(3600).await;
    cloud.service.fail(chain.request, Fault::StallBody(3));
    chain.expect(&cloud, &bucket, 1).await;
}

#[tokio::test]
async fn credentials_for_a_day_are_renewed_after_an_hour() {
    let chain = azure::MANAGED_IDENTITY;
    let (cloud, bucket) = chain.start(86_400).await;
    chain.expect(&cloud, &bucket, 1).await;
    chain.issue(&cloud, 2, 86_400);
    skip(Duration::from_mins(61)).await;
    chain.expect(&cloud, &bucket, 2).await;

    // With most of the day left, a failed renewal is not repeated for minutes.
    cloud.service.page(chain.request, "hush, this is no token");
    skip(Duration::from_mins(61)).await;
    chain.expect(&cloud, &bucket, 2).await;
    skip(Duration::from_mins(4)).await;
    cloud.expect(&bucket, " hush-2\n").await;
    assert_eq!(cloud.service.take_transcript(), "");
}

#[tokio::test]
async fn an_undocumented_variable_selects_no_identity() {
    let chain = azure::MANAGED_IDENTITY;
    let (cloud, _) = chain.start(3600).await;
    let variables = [chain.variables, &[("AZURE_OBJECT_ID", "other")]].concat();
    cloud.expect(&cloud.open(chain.url, &variables).unwrap(), " hush-1\n").await;
    assert!(!cloud.service.take_transcript().contains("other"));
}

#[tokio::test]
async fn credentials_are_tried_although_the_local_clock_is_past_their_end() {
    let (cloud, bucket) = amazon::POD_IDENTITY.start(0).await;
    amazon::POD_IDENTITY.expect(&cloud, &bucket, 1).await;
}

#[tokio::test]
async fn the_tls_settings_of_the_url_do_not_apply_to_a_service_that_issues_credentials() {
    let cloud = Cloud::start().await;
    let hosts = ["127.0.0.1".to_owned()];
    let files = tls::self_signed::open(cloud.directory.path(), &hosts, 1).unwrap();
    let bundle = files.cert.display().to_string();
    let ca = format!("ca={bundle}");
    let acceptor = tls::Acceptor::tls(tls::ServerOptions::new(files.cert, files.key)).unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let service = format!("https://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            drop(acceptor.accept(socket).await);
        }
    });

    cloud.write("token", "hush");
    for (chain, name) in [
        (amazon::WEB_IDENTITY, "AWS_ENDPOINT_URL_STS"),
        (azure::WORKLOAD_IDENTITY, "AZURE_AUTHORITY_HOST"),
    ] {
        let variables = [chain.variables, &[(name, &service)]].concat();
        for setting in [&ca, "insecure-skip-verify=true"] {
            let bucket = cloud.open(&format!("{}&{setting}", chain.url), &variables).unwrap();
            let refusal = cloud.refusal(&bucket).await;
            assert!(refusal.contains("certificate"), "{refusal}");
        }

        // Amazon's variable applies to all of its services, so there the handshake succeeds.
        let variables = [&variables[..], &[("AWS_CA_BUNDLE", &bundle)]].concat();
        let refusal = cloud.refusal(&cloud.open(chain.url, &variables).unwrap()).await;
        assert_eq!(refusal.contains("certificate"), chain.url.starts_with("az"), "{refusal}");
    }
}
