//! Tests of the sources of credentials for Google Cloud Storage.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};

use super::*;

const TOKEN: &str = r#"{"access_token":"$TOKEN","expires_in":$SECONDS,"token_type":"Bearer"}"#;

pub(super) const EXTERNAL_ACCOUNT: Chain = Chain {
    url: "gs://b?credentials=environment",
    variables: &[("GOOGLE_APPLICATION_CREDENTIALS", "$DIR/account.json")],
    files: &[(
        "account.json",
        r#"{"type":"external_account","audience":"//pool","subject_token_type":"jwt",
            "token_url":"http://$HOST/token","credential_source":{"file":"$DIR/token"}}"#,
    )],
    request: "POST /token",
    response: TOKEN,
    pages: &[],
    sent: &["audience=%2F%2Fpool", "subject_token_type=jwt", "subject_token=$PROOF"],
    advice: "cannot use the external account /",
};

#[tokio::test]
async fn an_external_account_is_exchanged_and_renewed() {
    EXTERNAL_ACCOUNT.check().await;
}

#[tokio::test]
async fn an_external_account_can_read_a_url_and_impersonate_a_service_account() {
    const ACCOUNT: &str = r#"{"type":"external_account","audience":"//pool","subject_token_type":"jwt",
        "token_url":"http://$HOST/token",
        "service_account_impersonation_url":"http://$HOST/serviceAccounts/a@b:generateAccessToken",
        "credential_source":{"url":"http://$HOST/subject","headers":{"Proof":"hush"},
            "format":{"type":"json","subject_token_field_name":"value"}}}"#;
    let chain = Chain {
        url: "gs://b?credentials-file=$DIR/account.json",
        variables: &[],
        files: &[("account.json", ACCOUNT)],
        request: "POST /serviceAccounts/a@b:generateAccessToken",
        response: r#"{"accessToken":"$TOKEN","expireTime":"$END"}"#,
        pages: &[
            ("GET /subject", r#"{"value":"hush-subject"}"#),
            ("POST /token", r#"{"access_token":"hush-federated","expires_in":3600}"#),
        ],
        sent: &["proof: hush\n", "subject_token=hush-subject", ": Bearer hush-federated\n"],
        ..EXTERNAL_ACCOUNT
    };
    chain.check().await;
}

#[tokio::test]
async fn an_instance_token_is_fetched_and_renewed() {
    let chain = Chain {
        url: "gs://b?",
        variables: &[("GCE_METADATA_HOST", "$HOST")],
        files: &[],
        request: "GET /computeMetadata/v1/instance/service-accounts/default/token",
        response: TOKEN,
        pages: &[],
        sent: &["metadata-flavor: Google\n"],
        advice: "set GOOGLE_APPLICATION_CREDENTIALS",
    };
    chain.check().await;
}

#[tokio::test]
async fn a_replaced_service_account_key_is_read_again() {
    let cloud = Cloud::start().await;
    let key = include_str!("../testdata/service_account.json");
    let mut key: serde_json::Value = serde_json::from_str(key).unwrap();
    let bucket = cloud.open("gs://b?credentials-file=$DIR/key.json", &[]).unwrap();
    for id in ["one", "two"] {
        key["private_key_id"] = id.into();
        cloud.write("key.json", &format!("\u{feff}{key}"));
        let header = BASE64.encode(format!(r#"{{"typ":"JWT","alg":"RS256","kid":"{id}"}}"#));
        cloud.expect(&bucket, &format!("authorization: Bearer {header}.")).await;
        skip(FILE_INTERVAL).await;
    }
}

#[tokio::test]
async fn unsupported_kinds_of_account_are_refused_without_a_request() {
    let cloud = Cloud::start().await;
    let external = |source| EXTERNAL_ACCOUNT.files[0].1.replace(r#"{"file":"$DIR/token"}"#, source);
    let user = r#"{"type":"authorized_user","client_id":"a","client_secret":"hush"}"#;
    for (text, why) in [
        (external(r#"{"executable":{"command":"true"}}"#), "sources are not supported"),
        (external(r#"{"environment_id":"aws1","url":"http://$HOST"}"#), "are not supported"),
        (user.to_owned(), "is not a valid service account key file"),
    ] {
        cloud.write("account.json", &text);
        let bucket = cloud.open("gs://b?credentials-file=$DIR/account.json", &[]).unwrap();
        let refusal = cloud.refusal(&bucket).await;
        assert!(refusal.ends_with(why), "{refusal}");
    }
    assert_eq!(cloud.service.take_transcript(), "");
}
