//! Tests of the sources of credentials for Azure.

use super::*;

const URL: &str = "az://b?account=a";

pub(super) const WORKLOAD_IDENTITY: Chain = Chain {
    url: URL,
    variables: &[
        ("AZURE_AUTHORITY_HOST", "http://$HOST/"),
        ("AZURE_CLIENT_ID", "application"),
        ("AZURE_TENANT_ID", "tenant"),
        ("AZURE_CLIENT_SECRET", "hush-secret"),
        ("AZURE_FEDERATED_TOKEN_FILE", "$DIR/token"),
    ],
    files: &[],
    request: "POST /tenant/oauth2/v2.0/token",
    response: r#"{"access_token":"$TOKEN","expires_in":$SECONDS}"#,
    pages: &[],
    sent: &["client_id=application&", "client_assertion=$PROOF&", "storage.azure.com%2F.default"],
    advice: "check AZURE_CLIENT_ID, AZURE_TENANT_ID",
};

pub(super) const MANAGED_IDENTITY: Chain = Chain {
    url: URL,
    variables: &[
        ("AZURE_POD_IDENTITY_AUTHORITY_HOST", "http://$HOST"),
        ("AZURE_CLIENT_ID", "second"),
    ],
    files: &[],
    request: "GET /metadata/identity/oauth2/token?api-version=2018-02-01",
    // The service caches tokens, and counts `expires_in` from their issue.
    response: r#"{"access_token":"$TOKEN","expires_in":"86400","expires_on":"$UNIX_END"}"#,
    pages: &[],
    sent: &["resource=https%3A%2F%2Fstorage.azure.com", "&client_id=second\n", "metadata: true\n"],
    advice: "set AZURE_STORAGE_KEY",
};

#[tokio::test]
async fn a_workload_identity_is_exchanged_and_renewed() {
    WORKLOAD_IDENTITY.check().await;
}

#[tokio::test]
async fn a_client_secret_is_exchanged_and_renewed() {
    let variables = &WORKLOAD_IDENTITY.variables[..4];
    let sent = &["client_id=application&", "client_secret=hush-secret&"];
    Chain { variables, sent, ..WORKLOAD_IDENTITY }.check().await;
}

#[tokio::test]
async fn a_managed_identity_is_fetched_and_renewed() {
    MANAGED_IDENTITY.check().await;
}

#[tokio::test]
async fn the_id_of_an_application_selects_no_managed_identity() {
    let (cloud, _) = MANAGED_IDENTITY.start(3600).await;
    let variables = [&MANAGED_IDENTITY.variables[..1], WORKLOAD_IDENTITY.variables].concat();
    let bucket = cloud.open(&format!("{URL}&credentials=instance"), &variables).unwrap();
    cloud.expect(&bucket, "Bearer hush-1\n").await;
    assert!(!cloud.service.take_transcript().contains("client_id"));
}

#[tokio::test]
async fn keys_and_sas_tokens_come_from_variables() {
    let cloud = Cloud::start().await;
    // A key that ends with `sig==` is not a SAS token.
    let key = format!("{}sig==", "A".repeat(83));
    let connection = format!("AccountName=a;AccountKey={key}");
    for (name, value, expected) in [
        ("AZURE_STORAGE_KEY", &*key, "authorization: SharedKey a:"),
        ("AZURE_STORAGE_CONNECTION_STRING", &connection, "authorization: SharedKey a:"),
        ("AZURE_STORAGE_SAS_TOKEN", "sig=x&sv=1", "&sig=x&sv=1\n"),
        ("AZURE_STORAGE_SAS_TOKEN", "?sv=1&sig=x", "&sv=1&sig=x\n"),
    ] {
        cloud.expect(&cloud.open(URL, &[(name, value)]).unwrap(), expected).await;
    }
}

#[tokio::test]
async fn a_replaced_file_is_read_again() {
    let cloud = Cloud::start().await;
    let bucket = cloud.open(&format!("{URL}&credentials-file=$DIR/secret"), &[]).unwrap();
    for (text, expected) in [
        ("\u{feff}aw==\r\n", "authorization: SharedKey a:"),
        ("sv=1&sig=one\n", "&sv=1&sig=one\n"),
        ("SharedAccessSignature=sv=1&sig=two", "&sv=1&sig=two\n"),
    ] {
        cloud.write("secret", text);
        cloud.expect(&bucket, expected).await;
        skip(FILE_INTERVAL).await;
    }
}

#[tokio::test]
async fn a_connection_string_names_the_account_and_the_endpoint() {
    let cloud = Cloud::start().await;
    let endpoint = format!("BlobEndpoint=http://{}/", cloud.storage.address);
    for (secret, expected) in [
        ("AccountName=named;AccountKey=aw==", "authorization: SharedKey named:"),
        ("SharedAccessSignature=sv=1&sig=x%3D", "&sv=1&sig=x%3D\n"),
    ] {
        let text = format!("'{endpoint};{secret}'");
        let options = Options::default().with("AZURE_STORAGE_CONNECTION_STRING", &text);
        cloud.expect(&Bucket::open("az://b", &options).unwrap(), expected).await;
    }
}

#[test]
fn a_connection_string_for_another_account_is_refused() {
    let text = "BlobEndpoint=https://prod.blob.test/;SharedAccessSignature=sv=1&sig=x";
    let options = Options::default().with("AZURE_STORAGE_CONNECTION_STRING", text);
    let refusal = Bucket::open("az://b/p?account=dr", &options).unwrap_err().to_string();
    assert!(refusal.contains("the connection string is for prod"), "{refusal}");
}
