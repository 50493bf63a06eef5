//! Tests of the sources of credentials for S3.

use super::*;

const KEYS: &str = r#"{"Code":"Success","AccessKeyId":"temporary","SecretAccessKey":"hush",
    "Token":"$TOKEN","Expiration":"$END"}"#;

pub(super) const WEB_IDENTITY: Chain = Chain {
    url: "s3://b?",
    variables: &[
        ("AWS_ENDPOINT_URL_STS", "http://$HOST"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", "$DIR/token"),
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/r"),
    ],
    files: &[],
    request: "POST /",
    response: "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
        <AccessKeyId>temporary</AccessKeyId><SecretAccessKey>hush</SecretAccessKey>\
        <SessionToken>$TOKEN</SessionToken><Expiration>$END</Expiration></Credentials>\
        </AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>",
    pages: &[],
    sent: &[
        "Action=AssumeRoleWithWebIdentity",
        "RoleArn=arn%3Aaws%3Aiam%3A%3A1%3Arole%2Fr&",
        "RoleSessionName=oxetcd",
        "WebIdentityToken=$PROOF",
    ],
    advice: "check AWS_ROLE_ARN",
};

pub(super) const POD_IDENTITY: Chain = Chain {
    url: "s3://b?",
    variables: &[
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://$HOST/v1/keys"),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "$DIR/token"),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "hush-stale"),
    ],
    files: &[],
    request: "GET /v1/keys",
    response: KEYS,
    pages: &[],
    sent: &["authorization: $PROOF\n"],
    advice: "from the container endpoint http://127.0.0.1:",
};

const INSTANCE: Chain = Chain {
    url: "s3://b?",
    variables: &[("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://$HOST/")],
    files: &[],
    request: "GET /latest/meta-data/iam/security-credentials/role",
    response: KEYS,
    pages: &[
        ("PUT /latest/api/token", "hush-session"),
        ("GET /latest/meta-data/iam/security-credentials/", "role\n"),
    ],
    sent: &["PUT /latest/api/token\n", "x-aws-ec2-metadata-token: hush-session\n"],
    advice: "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
};

fn profile(name: &str, id: &str) -> String {
    format!("[{name}]\naws_access_key_id={id}\naws_secret_access_key=hush\n")
}

#[tokio::test]
async fn a_web_identity_is_exchanged_and_renewed() {
    WEB_IDENTITY.check().await;
}

#[tokio::test]
async fn a_profile_can_name_a_web_identity() {
    let chain = Chain {
        variables: &[("AWS_ENDPOINT_URL_STS", "http://$HOST"), ("HOME", "$DIR")],
        files: &[(
            ".aws/credentials",
            "[default]\nrole_arn=r\nweb_identity_token_file=$DIR/token\nrole_session_name=mine\n",
        )],
        sent: &["RoleArn=r&", "RoleSessionName=mine", "WebIdentityToken=$PROOF"],
        ..WEB_IDENTITY
    };
    chain.check().await;
}

#[tokio::test]
async fn a_pod_identity_is_fetched_and_renewed() {
    POD_IDENTITY.check().await;
}

#[tokio::test]
async fn a_container_endpoint_may_have_its_token_in_a_variable() {
    let variables = &[
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://$HOST/v1/keys"),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "Basic hush\n"),
    ];
    Chain { variables, sent: &["authorization: Basic hush\n"], ..POD_IDENTITY }.check().await;
}

/// This is the protocol of ECS, whose own address no test may use.
#[tokio::test]
async fn a_container_endpoint_may_need_no_token() {
    let variables = &POD_IDENTITY.variables[..1];
    let chain = Chain { variables, sent: &["GET /v1/keys\n"], ..POD_IDENTITY };
    chain.check().await;

    let (cloud, bucket) = chain.start(3600).await;
    cloud.expect(&bucket, "Credential=temporary/").await;
    assert!(!cloud.service.take_transcript().contains("authorization"));
}

/// Opening a bucket sends no request.
#[test]
fn the_variable_of_ecs_selects_the_container_endpoint() {
    let open = |options| Bucket::open("s3://b?endpoint=http://127.0.0.1:1", &options);
    let name = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
    open(Options::of_empty_process().with(name, "/v2/keys")).unwrap();
    assert_eq!(open(Options::default().with(name, "/v2/keys")).unwrap_err().kind, Kind::Settings);
}

#[tokio::test]
async fn an_instance_role_is_fetched_and_renewed() {
    INSTANCE.check().await;
}

#[tokio::test]
async fn the_metadata_service_can_be_disabled() {
    let variables = [INSTANCE.variables[0], ("AWS_EC2_METADATA_DISABLED", "TRUE")];
    let refusal = Cloud::start().await.open("s3://b?credentials=instance", &variables).unwrap_err();
    assert!(refusal.to_string().ends_with("but access to it is disabled"), "{refusal}");
}

#[tokio::test]
async fn a_session_token_that_never_arrives_points_to_the_hop_limit() {
    let (cloud, bucket) = Chain { url: "s3://b?timeout=100ms", ..INSTANCE }.start(3600).await;
    (0..2).for_each(|_| cloud.service.fail("PUT /latest/api/token", Fault::Hang));
    let refusal = cloud.refusal(&bucket).await;
    assert!(refusal.contains("HttpPutResponseHopLimit"), "{refusal}");
}

#[tokio::test]
async fn a_file_hides_the_container_endpoint_only_if_its_profile_is_meant() {
    let (cloud, _) = POD_IDENTITY.start(3600).await;
    let variables = [POD_IDENTITY.variables, &[("HOME", "$DIR")]].concat();
    let open = |text: &str, variables: &[(&str, &str)]| {
        cloud.write(".aws/credentials", text);
        cloud.open("s3://b?", variables).unwrap()
    };
    let other = profile("other", "o");
    for text in [&other, "[default]\nregion=eu-1\n", ""] {
        cloud.expect(&open(text, &variables), "Credential=temporary/").await;
    }
    cloud.expect(&open(&profile("default", "d"), &variables), "Credential=d/").await;

    let named = [&variables[..], &[("AWS_PROFILE", "none")]].concat();
    for (text, variables, why) in [
        (&*other, &named[..], "has no profile none"),
        (&other, &[("HOME", "$DIR")], "has no profile default"),
        ("[default]\ncredential_process=hush\n", &variables, "are not supported"),
        ("[default]\naws_access_key=hush\n", &variables, "must set aws_access_key_id"),
    ] {
        let refusal = cloud.refusal(&open(text, variables)).await;
        assert!(refusal.contains(why), "{refusal}");
    }
}

#[tokio::test]
async fn variables_come_before_a_file_that_the_url_does_not_name() {
    let cloud = Cloud::start().await;
    cloud.write("keys", &(profile("default", "f") + &profile("o", "o") + "aws_session_token=j"));
    let both = [
        ("AWS_SHARED_CREDENTIALS_FILE", "$DIR/keys"),
        ("AWS_ACCESS_KEY_ID", "a\n"),
        ("AWS_SECRET_ACCESS_KEY", "hush"),
        ("AWS_SESSION_TOKEN", "t"),
    ];
    for (url, variables, expected) in [
        ("s3://b?", &both[..], "Credential=a/"),
        ("s3://b?", &both[..], "x-amz-security-token: t\n"),
        ("s3://b?", &both[..1], "Credential=f/"),
        ("s3://b?", &[both[0], ("AWS_PROFILE", "o")], "Credential=o/"),
        ("s3://b?credentials=file", &both[..], "Credential=f/"),
        ("s3://b?credentials-file=$DIR/keys", &both[1..], "Credential=f/"),
        ("s3://b?profile=o", &both[..], "x-amz-security-token: j\n"),
    ] {
        cloud.expect(&cloud.open(url, variables).unwrap(), expected).await;
    }
    let refusal = cloud.refusal(&cloud.open("s3://b?profile=none", &both).unwrap()).await;
    assert!(refusal.contains("keys has no profile none"), "{refusal}");
}

#[tokio::test]
async fn a_profile_may_be_written_in_any_usual_style() {
    let cloud = Cloud::start().await;
    for text in [
        "\u{feff}[p]\r\naws_access_key_id = id\r\naws_secret_access_key = hush\r\n",
        "# mine\n[ profile p ] ; his\nAWS_ACCESS_KEY_ID=id\naws_secret_access_key=a=b/c+\n;x\n",
        "[p]\n  aws_access_key_id = id\t# \"old\"\n  aws_secret_access_key = hush\n",
        "[p]\naws_access_key_id = \"id\"\naws_secret_access_key = 'hush'\n",
        "a=b\n[o]\nregion: eu-1\n[p] old\naws_access_key_id=id\naws_secret_access_key=hush\n",
        "[p]\naws_access_key_id: id\naws_secret_access_key: hush=\n",
        "[p]\naws_access_key_id = 'id' ; it's old\naws_secret_access_key = hush\n",
    ] {
        cloud.write("keys", text);
        let bucket = cloud.open("s3://b?credentials-file=$DIR/keys&profile=p", &[]).unwrap();
        cloud.expect(&bucket, "Credential=id/").await;
    }
}

#[tokio::test]
async fn a_replaced_profile_is_read_again() {
    let cloud = Cloud::start().await;
    cloud.write("keys", &profile("default", "one"));
    let bucket = cloud.open("s3://b?credentials-file=$DIR/keys", &[]).unwrap();
    cloud.expect(&bucket, "Credential=one/").await;

    // A partially written file leaves the old credentials in use.
    for text in [&profile("default", "two"), "[defau"] {
        cloud.write("keys", text);
        skip(FILE_INTERVAL).await;
        cloud.expect(&bucket, "Credential=two/").await;
    }
}

#[tokio::test]
async fn credentials_that_are_invalid_in_a_header_are_rejected() {
    let cloud = Cloud::start().await;
    let variables = [
        ("AWS_ACCESS_KEY_ID", "a"),
        ("AWS_SECRET_ACCESS_KEY", "hush"),
        ("AWS_SESSION_TOKEN", "hush\u{7}u"),
    ];
    let refusal = cloud.refusal(&cloud.open("s3://b?", &variables).unwrap()).await;
    assert!(refusal.ends_with("session token is empty or contains invalid characters"));
}

#[test]
fn aws_ca_bundle_is_the_default_ca_of_s3() {
    let options = crate::tests::options().with("AWS_CA_BUNDLE", "/nowhere/bundle.pem");
    let error = |url| Bucket::open(url, &options).unwrap_err().to_string();
    assert!(error("s3://b?endpoint=https://127.0.0.1:1").contains("/nowhere/bundle.pem"));
    assert!(error("s3://b?endpoint=https://127.0.0.1:1&ca=/nowhere/ca.pem").contains("/ca.pem"));
}
