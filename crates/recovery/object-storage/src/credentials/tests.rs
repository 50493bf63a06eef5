//! Tests of the sources of credentials. A local test server plays every credential service.

use std::path::PathBuf;

use object_store::{CredentialProvider, azure::AzureCredential};

use super::*;
use crate::{
    Options,
    place::Place,
    tests::{
        server::{Fault, Server},
        skip,
    },
};

fn amazon(settings: &str, options: &Options) -> Result<AmazonKeys, String> {
    let place = Place::parse(&format!("s3://b{settings}")).expect("the URL is valid");
    AmazonKeys::find(&place, "eu-1", options).map_err(|error| error.to_string())
}

async fn keys(
    settings: &str,
    options: &Options,
) -> Result<(String, String, Option<String>), String> {
    let keys = amazon(settings, options)?.get_credential().await;
    let keys = keys.map_err(|error| crate::error::failure(&error).expect("ours").to_string())?;
    Ok((keys.key_id.clone(), keys.secret_key.clone(), keys.token.clone()))
}

fn file(directory: &tempfile::TempDir, name: &str, text: &str) -> String {
    let path = directory.path().join(name);
    std::fs::write(&path, text).expect("a file");
    path.display().to_string()
}

fn three(id: &str, secret: &str, token: Option<&str>) -> (String, String, Option<String>) {
    (id.to_owned(), secret.to_owned(), token.map(str::to_owned))
}

const OF_MACHINE: &str = "{\"AccessKeyId\":\"id\",\"SecretAccessKey\":\"secret\",\"Token\":\"t\",\
                          \"Expiration\":\"2100-01-01T00:00:00Z\"}";

const OF_STS: &str = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult>\
    <Credentials><AccessKeyId>id</AccessKeyId><SecretAccessKey>secret</SecretAccessKey>\
    <SessionToken>t</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration></Credentials>\
    </AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>";

#[tokio::test]
async fn variables_come_before_files() {
    let directory = tempfile::tempdir().unwrap();
    let text = "[default]\naws_access_key_id=f\naws_secret_access_key=g\n[o]\naws_access_key_id=h\n\
                aws_secret_access_key=i\naws_session_token=j\n";
    let path = file(&directory, "credentials", text);
    let of_file = Options::default().with("AWS_SHARED_CREDENTIALS_FILE", &path);
    let both = of_file.clone().with("AWS_ACCESS_KEY_ID", "a").with("AWS_SECRET_ACCESS_KEY", "b\n");
    assert_eq!(keys("", &both).await, Ok(three("a", "b", None)));
    assert_eq!(keys("", &of_file).await, Ok(three("f", "g", None)));
    assert_eq!(keys("?profile=o", &both).await, Ok(three("h", "i", Some("j"))));
    let named = format!("?credentials-file={path}&profile=none");
    let refusal = keys(&named, &both).await.unwrap_err();
    assert!(refusal.ends_with("credentials has no profile none"), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn files_are_read_again() {
    let directory = tempfile::tempdir().unwrap();
    let text = |id| format!("[default]\naws_access_key_id={id}\naws_secret_access_key=g\n");
    let path = file(&directory, "credentials", &text("one"));
    let keys = amazon(&format!("?credentials-file={path}"), &Options::default()).unwrap();
    let id = async || keys.get_credential().await.unwrap().key_id.clone();
    assert_eq!(id().await, "one");
    file(&directory, "credentials", &text("two"));
    assert_eq!(id().await, "one");
    tokio::time::advance(FILE_INTERVAL).await;
    assert_eq!(id().await, "two");
    // A partially written file leaves the old credentials in use.
    file(&directory, "credentials", "[defau");
    tokio::time::advance(FILE_INTERVAL).await;
    assert_eq!(id().await, "two");
}

#[tokio::test]
async fn a_web_identity_is_exchanged() {
    let server = Server::start().await;
    let directory = tempfile::tempdir().unwrap();
    let token = file(&directory, "token", "\u{feff} a.b-c \r\n");
    let options = Options::default()
        .with("AWS_WEB_IDENTITY_TOKEN_FILE", &token)
        .with("AWS_ROLE_ARN", "arn:aws:iam::1:role/r")
        .with("AWS_ENDPOINT_URL_STS", &format!("http://{}", server.address));
    let refusal = keys("", &options).await.unwrap_err();
    assert!(refusal.contains("check AWS_ROLE_ARN") && !refusal.contains("a.b-c"), "{refusal}");
    server.page("POST /?Action=AssumeRoleWithWebIdentity", OF_STS);
    assert_eq!(keys("", &options).await, Ok(three("id", "secret", Some("t"))));
    let request = server.seen().0.pop().unwrap();
    let role = "RoleArn=arn%3Aaws%3Aiam%3A%3A1%3Arole%2Fr&RoleSessionName=oxetcd&";
    assert!(request.contains(role) && request.ends_with("WebIdentityToken=a.b-c"), "{request}");
}

#[tokio::test]
async fn a_profile_with_a_byte_order_mark_can_name_a_web_identity() {
    let server = Server::start().await;
    server.page("POST /?Action=AssumeRoleWithWebIdentity", OF_STS);
    let directory = tempfile::tempdir().unwrap();
    let token = file(&directory, "token", "a.b-c");
    let text = format!("\u{feff}[default]\nrole_arn=r\nweb_identity_token_file={token}\n");
    let options = Options::default()
        .with("AWS_SHARED_CREDENTIALS_FILE", &file(&directory, "credentials", &text))
        .with("AWS_ENDPOINT_URL_STS", &format!("http://{}", server.address));
    let keys = amazon("", &options).unwrap();
    for _ in 0..2 {
        assert_eq!(keys.get_credential().await.unwrap().key_id, "id");
        skip(FILE_INTERVAL).await;
    }
    // The file was read twice, but the credentials were still valid.
    assert_eq!(server.seen().0.len(), 1);
}

#[tokio::test]
async fn temporary_credentials_are_renewed_and_outlast_a_failed_renewal() {
    let server = Server::start().await;
    let url = format!("http://{}/v1/keys", server.address);
    let keys = amazon("", &Options::default().with("AWS_CONTAINER_CREDENTIALS_FULL_URI", &url));
    let keys = keys.unwrap();
    // The library asks again each time for credentials that have expired.
    let expired = OF_MACHINE.replace("2100", "2000");
    for id in ["one", "two"] {
        server.page("GET /v1/keys", &expired.replace("\"id\"", &format!("\"{id}\"")));
        assert_eq!(keys.get_credential().await.unwrap().key_id, id);
        assert_eq!(server.last_header("authorization"), None);
        skip(FILE_INTERVAL).await;
    }
    server.page("GET /v1/keys", "down");
    assert_eq!(keys.get_credential().await.unwrap().key_id, "two");
    skip(RENEW_BEFORE).await;
    assert!(keys.get_credential().await.is_err());
}

#[tokio::test]
async fn the_container_endpoint_and_token_come_from_variables() {
    let server = Server::start().await;
    let directory = tempfile::tempdir().unwrap();
    let options = Options::default()
        .with("AWS_CONTAINER_CREDENTIALS_FULL_URI", &format!("http://{}/v1/keys", server.address))
        .with("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &file(&directory, "token", "hush\n"));
    server.page("GET /v1/keys", OF_MACHINE);
    assert_eq!(keys("", &options).await, Ok(three("id", "secret", Some("t"))));
    assert_eq!(server.last_header("authorization").unwrap(), "hush");
    let options = options
        .with("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "")
        .with("AWS_CONTAINER_AUTHORIZATION_TOKEN", "Basic x");
    server.page("GET /v1/keys", "{}");
    let refusal = keys("", &options).await.unwrap_err();
    assert_eq!(server.last_header("authorization").unwrap(), "Basic x");
    assert!(refusal.starts_with("failed to get credentials from the container"), "{refusal}");
}

#[tokio::test]
async fn the_metadata_service_is_queried_only_by_an_operation() {
    let server = Server::start().await;
    let address = format!("http://{}", server.address);
    let options = Options::default().with("AWS_EC2_METADATA_SERVICE_ENDPOINT", &address);
    let found = amazon("", &options).unwrap();
    assert_eq!(server.seen().0, Vec::<String>::new());
    let error = found.get_credential().await.unwrap_err();
    let refusal = crate::error::failure(&error).unwrap().to_string();
    assert!(
        refusal.starts_with("no credentials are configured, and the instance metadata service"),
        "{refusal}"
    );
    assert!(refusal.contains("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"), "{refusal}");

    let roles = "GET /latest/meta-data/iam/security-credentials/";
    server.page("PUT /latest/api/token", "session");
    server.page(&format!("{roles}role"), OF_MACHINE);
    server.fail(roles, Fault::Text("role\n"));
    assert_eq!(keys("", &options).await, Ok(three("id", "secret", Some("t"))));
}

#[test]
fn no_credential_service_is_used_unless_configured() {
    let none = Options::default();
    let refusal = amazon("", &none).unwrap_err();
    assert!(
        refusal.starts_with("no credentials are configured; set AWS_ACCESS_KEY_ID"),
        "{refusal}"
    );
    let refusal = amazon("?credentials=instance", &none).unwrap_err();
    assert!(refusal.ends_with("but access to it is disabled"), "{refusal}");
    for url in ["gs://b", "az://b?account=a", "gs://b?credentials=instance"] {
        let refusal = crate::Bucket::open(url, &none).unwrap_err().to_string();
        assert!(refusal.contains("no credentials are configured; set"), "{refusal}");
    }
}

#[tokio::test]
async fn credentials_that_are_invalid_in_a_header_are_rejected() {
    let options =
        Options::default().with("AWS_ACCESS_KEY_ID", "a").with("AWS_SECRET_ACCESS_KEY", "b");
    let refusal = keys("", &options.with("AWS_SESSION_TOKEN", "t\u{7}u")).await.unwrap_err();
    assert_eq!(refusal, "the session token is empty or contains invalid characters");
}

#[tokio::test]
async fn google_and_azure_tokens_come_from_the_metadata_service() {
    let server = Server::start().await;
    let address = server.address.to_string();
    let client = Client::new(&Trust::default(), false).unwrap();
    let token = "{\"access_token\":\"t\",\"expires_in\":\"3599\"}";
    server.page("GET /computeMetadata/v1/instance/service-accounts/default/token", token);
    server.page("GET /metadata/identity/oauth2/token?api-version=2018-02-01", token);
    let options = Options::default()
        .with("GCE_METADATA_HOST", &address)
        .with("AZURE_POD_IDENTITY_AUTHORITY_HOST", &format!("http://{address}"));
    let place = Place::parse("gs://b").unwrap();
    let google = GoogleKeys::find(&place, &options, &client).unwrap();
    assert_eq!(google.get_credential().await.unwrap().bearer, "t");
    let place = Place::parse("az://b").unwrap();
    let azure = AzureKeys::find(&place, &options.with("AZURE_CLIENT_ID", "second")).unwrap();
    let token = AzureCredential::BearerToken("t".to_owned());
    assert_eq!(*azure.get_credential().await.unwrap(), token);
    assert!(server.seen().0.pop().unwrap().ends_with("&client_id=second"));
}

#[tokio::test]
async fn azure_connection_strings_name_the_account_and_its_secret() {
    let find = |text| {
        let options = Options::default().with("AZURE_STORAGE_CONNECTION_STRING", text);
        AzureKeys::find(&Place::parse("az://b").unwrap(), &options).unwrap()
    };
    let location = |endpoint: &str| (Some("a".to_owned()), Some(endpoint.to_owned()));
    let key =
        find("DefaultEndpointsProtocol=https;AccountName=a;AccountKey=aw==;EndpointSuffix=test");
    assert_eq!(key.location(), location("https://a.blob.test"));
    assert!(matches!(*key.get_credential().await.unwrap(), AzureCredential::AccessKey(_)));
    let sas = find("'BlobEndpoint=https://a.blob.test/;SharedAccessSignature=sv=1&sig=x%3D'");
    assert_eq!(sas.location(), location("https://a.blob.test/"));
    let pairs = [("sv", "1"), ("sig", "x=")].map(|(name, value)| (name.into(), value.into()));
    assert_eq!(*sas.get_credential().await.unwrap(), AzureCredential::SASToken(pairs.into()));
}

#[tokio::test]
async fn a_connection_string_for_another_account_is_refused() {
    let text = "BlobEndpoint=https://prod.blob.test/;SharedAccessSignature=sv=1&sig=x";
    let options = Options::default().with("AZURE_STORAGE_CONNECTION_STRING", text);
    let refusal = crate::Bucket::open("az://b/p?account=dr", &options).err().unwrap().to_string();
    assert!(refusal.contains("the connection string is for prod"), "{refusal}");
}

#[tokio::test]
async fn a_google_external_account_is_exchanged_for_a_token() {
    let server = Server::start().await;
    let url = format!("http://{}", server.address);
    server.page("GET /subject", r#"{"value":"a.b-c"}"#);
    server.page("POST /token", r#"{"access_token":"federated","expires_in":3600}"#);
    server.page("POST /sa", r#"{"accessToken":"sa","expireTime":"2100-01-01T00:00:00Z"}"#);
    let directory = tempfile::tempdir().unwrap();
    let bearer = async |account: &Value| {
        let path = file(&directory, "account.json", &account.to_string());
        let options = Options::default().with("GOOGLE_APPLICATION_CREDENTIALS", &path);
        let place = Place::parse("gs://b?credentials=environment").unwrap();
        let client = Client::new(&Trust::default(), false).unwrap();
        let keys = GoogleKeys::find(&place, &options, &client).unwrap().get_credential().await;
        keys.map(|keys| keys.bearer.clone()).map_err(|error| reason(&error))
    };
    let mut account = serde_json::json!({
        "type": "external_account",
        "audience": "//pool",
        "subject_token_type": "jwt",
        "token_url": format!("{url}/token"),
    });
    let format = serde_json::json!({"type": "json", "subject_token_field_name": "value"});
    for source in [
        serde_json::json!({"file": file(&directory, "token", "a.b-c\n")}),
        serde_json::json!({"url": format!("{url}/subject"), "format": format}),
    ] {
        account["credential_source"] = source;
        assert_eq!(bearer(&account).await.unwrap(), "federated");
        let form = "&audience=%2F%2Fpool&subject_token_type=jwt&subject_token=a.b-c";
        assert!(server.last_body().ends_with(form), "{}", server.last_body());
    }
    account["service_account_impersonation_url"] = format!("{url}/sa").into();
    assert_eq!(bearer(&account).await.unwrap(), "sa");
    assert_eq!(server.last_header("authorization").unwrap(), "Bearer federated");
    account["credential_source"] = serde_json::json!({"executable": {"command": "true"}});
    assert!(bearer(&account).await.unwrap_err().ends_with("sources are not supported"));
}

#[tokio::test]
async fn an_azure_key_that_ends_with_sig_is_not_a_sas_token() {
    let parse = async |text: &str| {
        let options = Options::default().with("AZURE_STORAGE_KEY", text);
        let keys = AzureKeys::find(&Place::parse("az://b").unwrap(), &options).unwrap();
        keys.get_credential().await.unwrap()
    };
    let key = format!("{}sig==", "A".repeat(83));
    for text in [format!("AccountName=a;AccountKey={key}"), key] {
        assert!(matches!(*parse(&text).await, AzureCredential::AccessKey(_)), "{text}");
    }
    for text in ["sig=x&sv=1", "?sig=x&sv=1", "sv=1&sig=x"] {
        assert!(matches!(*parse(text).await, AzureCredential::SASToken(_)), "{text}");
    }
}

#[tokio::test]
async fn every_source_retries_transient_failures_only() {
    const TOKEN: &str = r#"{"access_token":"t","expires_in":3599}"#;
    const ROLES: &str = "GET /latest/meta-data/iam/security-credentials/";
    let check = async |url: &str, variables: &[(&str, &str)], request: &'static str, response| {
        let server = Server::start().await;
        let directory = tempfile::tempdir().unwrap();
        let host = server.address.to_string();
        let token = file(&directory, "token", "a.b-c");
        let account = serde_json::json!({
            "type": "external_account",
            "audience": "//pool",
            "subject_token_type": "jwt",
            "token_url": format!("http://{host}/token"),
            "credential_source": {"file": token},
        });
        let account = file(&directory, "account.json", &account.to_string());
        let options = variables.iter().fold(Options::default(), |options, (name, value)| {
            let value = value.replace("HOST", &host).replace("TOKEN", &token);
            options.with(name, &value.replace("ACCOUNT", &account))
        });
        let bucket =
            crate::Bucket::open(&format!("{url}endpoint=http://{host}"), &options).unwrap();
        server.page(request, response);
        server.page("GET /b?restype", "<EnumerationResults><Blobs/></EnumerationResults>");
        server.page("GET /b?list-type", "<ListBucketResult/>");
        server.page(&format!("{ROLES}role"), OF_MACHINE);
        server.fail(ROLES, Fault::Text("role"));

        server.fail(request, Fault::Error(403, "AccessDenied", "no"));
        assert_eq!(bucket.list("").await.unwrap_err().kind, crate::Kind::Keys, "{request}");
        server.fail(request, Fault::Error(503, "Unavailable", "later"));
        server.fail(request, Fault::CutBefore);
        assert_eq!(bucket.list("").await.expect(request), []);
    };
    let container = [("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://HOST/keys")];
    let sts = [
        ("AWS_ENDPOINT_URL_STS", "http://HOST"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", "TOKEN"),
        ("AWS_ROLE_ARN", "r"),
    ];
    let ec2 = [("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://HOST")];
    let gce = [("GCE_METADATA_HOST", "HOST")];
    let external = [("GOOGLE_APPLICATION_CREDENTIALS", "ACCOUNT")];
    let azure = [("AZURE_POD_IDENTITY_AUTHORITY_HOST", "http://HOST")];
    let entra = [
        ("AZURE_AUTHORITY_HOST", "http://HOST"),
        ("AZURE_CLIENT_ID", "c"),
        ("AZURE_TENANT_ID", "tenant"),
        ("AZURE_FEDERATED_TOKEN_FILE", "TOKEN"),
    ];
    tokio::join!(
        check("s3://b?", &container, "GET /keys", OF_MACHINE),
        check("s3://b?", &sts, "POST /?Action", OF_STS),
        check("s3://b?", &ec2, "PUT /latest/api/token", "session"),
        check("gs://b?", &gce, "GET /computeMetadata", TOKEN),
        check("gs://b?", &external, "POST /token", TOKEN),
        check("az://b?account=a&", &azure, "GET /metadata", TOKEN),
        check("az://b?account=a&", &entra, "POST /tenant", TOKEN),
    );
}

#[test]
fn aws_ca_bundle_is_the_default_ca_of_s3() {
    let options = crate::tests::options().with("AWS_CA_BUNDLE", "/nowhere/bundle.pem");
    let error = |url| crate::Bucket::open(url, &options).unwrap_err().to_string();
    assert!(error("s3://b?endpoint=https://127.0.0.1:1").contains("/nowhere/bundle.pem"));
    assert!(error("s3://b?endpoint=https://127.0.0.1:1&ca=/nowhere/ca.pem").contains("/ca.pem"));
}

#[test]
fn devices_and_missing_files_are_rejected() {
    assert!(read_file(&PathBuf::from("/dev/zero")).is_err());
    assert!(read_file(&PathBuf::from("/nowhere")).is_err());
}

/// Opening a bucket sends no request, so this contacts no metadata service.
#[test]
fn the_metadata_service_is_not_a_default_source() {
    let options = Options::of_empty_process();
    for url in ["s3://b", "gs://b", "az://b?account=a"] {
        let refusal = crate::Bucket::open(url, &options).unwrap_err().to_string();
        assert!(refusal.ends_with("set credentials=instance in the URL"), "{refusal}");
    }
}

#[test]
fn a_cached_token_of_azure_ends_at_its_stated_time() {
    let lifetime = |left: i64| {
        let end = jiff::Timestamp::now().as_second() + left;
        let text = format!(r#"{{"access_token":"t","expires_in":"86400","expires_on":"{end}"}}"#);
        super::token(text.as_bytes()).unwrap().1.as_secs()
    };
    assert!((61..=3600).contains(&lifetime(3600)));
    assert_eq!([lifetime(-5), lifetime(200_000)], [60, 86_400]);
}
