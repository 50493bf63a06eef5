//! Credentials for S3, from the sources that Amazon's tools use, in their order.

use std::path::Path;

use object_store::aws::AwsCredential;
use reqsign_aws_core::{
    AssumeRoleWithWebIdentityCredentialProvider as WebIdentity, Credential,
    ECSCredentialProvider as Container, EnvCredentialProvider as Variables,
    IMDSv2CredentialProvider as Instance,
};

use super::{
    Access, Fresh,
    access::read_file,
    for_header, no_instance_credentials,
    profile::{self, Profile},
};
use crate::{
    options::Options,
    place::{Given, Place},
    requests::SendError,
    setup_error::SetupError,
};

/// The instance metadata service of EC2.
const METADATA: &str = "http://169.254.169.254";
/// The credentials endpoint of ECS.
const CONTAINERS: &str = "http://169.254.170.2";

const ADVICE: &str = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or credentials-file=FILE in \
                      the URL";
/// EC2 drops the response with the session token after as many hops as the instance allows.
const HOP_ADVICE: &str =
    "in a container, raise the instance's HttpPutResponseHopLimit for metadata to 2";

/// `sts` is the URL of the Security Token Service.
pub(crate) enum Source {
    Variables,
    File { file: File, sts: String },
    WebIdentity { provider: Box<WebIdentity>, sts: String },
    Container { url: String },
    Instance { url: String },
}

#[derive(Clone)]
pub(crate) struct File {
    path: String,
    profile: String,
}

/// Selects the source without sending a request. The error lists the settings to try.
pub(crate) fn find(place: &Place, region: &str, options: &Options) -> Result<Source, SetupError> {
    let tail = if region.starts_with("cn-") { ".cn" } else { "" };
    let usual = format!("https://sts.{region}.amazonaws.com{tail}");
    let sts = options.variable("AWS_ENDPOINT_URL_STS").unwrap_or(&usual);

    let has = |name| options.variable(name).is_some();
    let variables = has("AWS_ACCESS_KEY_ID") && has("AWS_SECRET_ACCESS_KEY");
    let file = File::find(place, options);
    let of_file = |file| Source::File { file, sts: sts.to_owned() };
    let named = place.credentials_file.is_some() || place.profile.is_some();
    let names = ["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN", "AWS_ROLE_SESSION_NAME"];
    let identity = web_identity(names.map(|name| options.variable(name)))
        .map(|provider| Source::WebIdentity { provider: Box::new(provider), sts: sts.to_owned() });
    let container = container(options);
    let instance = instance(place, options);

    let missing = |origin, obstacle| SetupError::Unavailable { origin, obstacle };
    match place.credentials {
        Some(Given::Environment) if variables => Ok(Source::Variables),
        Some(Given::Environment) => Err(missing(
            "the environment",
            "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set",
        )),
        Some(Given::File) => file.map(of_file).ok_or_else(|| {
            missing("a file", "neither credentials-file= nor AWS_SHARED_CREDENTIALS_FILE is set")
        }),
        Some(Given::WebIdentity) => identity.ok_or_else(|| {
            missing("a web identity", "AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN are not set")
        }),
        Some(Given::Container) => container.ok_or_else(|| {
            missing("the container", "AWS_CONTAINER_CREDENTIALS_FULL_URI is not set")
        }),
        Some(Given::Instance) => instance
            .ok_or_else(|| missing("the instance metadata service", "access to it is disabled")),
        Some(Given::Anonymous) => Err(SetupError::Anonymous),
        None if named => file.map(of_file).ok_or(SetupError::NoProfileFile { advice: ADVICE }),
        None if variables => Ok(Source::Variables),
        None => {
            // A file that is only for other profiles comes last, where it explains what it lacks.
            let file = file.filter(|file| Path::new(&file.path).exists());
            let meant = file.clone().filter(|file| has("AWS_PROFILE") || !file.is_blank());
            let source = identity.or(meant.map(of_file)).or(container).or(instance);
            source.or(file.map(of_file)).ok_or(SetupError::NoCredentials { advice: ADVICE })
        }
    }
}

impl super::Source for Source {
    type Keys = AwsCredential;

    async fn fetch(&self, access: &Access) -> Result<Fresh<AwsCredential>, SendError> {
        let keys = match self {
            Source::Variables => access.ask(&Variables::new()).await?,
            Source::File { file, sts } => file.credential(sts, access).await?,
            Source::WebIdentity { provider, sts } => exchange(provider, sts, access).await?,
            Source::Container { url } => {
                let mut provider = Container::new().with_endpoint(url);
                // Unlike Amazon's tools, the library would prefer the token in a variable.
                let file = access.options().variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
                if let Some(file) = file {
                    provider = provider.with_auth_token_file(file);
                }
                let text = format!("failed to get credentials from the container endpoint {url}");
                let keys = access.ask(&provider).await;
                keys.map_err(|why| SendError::Keys(format!("{text}: {why}")))?
            }
            Source::Instance { url } => {
                access.ask(&Instance::new().with_endpoint(url)).await.map_err(|why| {
                    let advice = if let SendError::Stalled(_) = why { HOP_ADVICE } else { ADVICE };
                    no_instance_credentials(url, &why, advice)
                })?
            }
        };

        let token = keys.session_token.map(|token| for_header(&token, "the session token"));
        let credential = AwsCredential {
            key_id: for_header(&keys.access_key_id, "the access key ID")?,
            secret_key: for_header(&keys.secret_access_key, "the secret access key")?,
            token: token.transpose()?,
        };
        Ok(Fresh::new(credential, keys.expires_in))
    }
}

impl File {
    fn find(place: &Place, options: &Options) -> Option<File> {
        let given = place.credentials_file.as_deref();
        let given = given.or(options.variable("AWS_SHARED_CREDENTIALS_FILE")).map(str::to_owned);
        let usual = options.variable("HOME").map(|home| format!("{home}/.aws/credentials"));
        let profile = place.profile.as_deref().or(options.variable("AWS_PROFILE"));
        Some(File { path: given.or(usual)?, profile: profile.unwrap_or("default").to_owned() })
    }

    /// Reads the profile, if any of its settings is about credentials. A misspelled one counts, so
    /// that another identity is not used in silence.
    fn read(&self) -> Result<Option<Profile>, SendError> {
        const WORDS: [&str; 5] = ["credential", "key", "role", "sso", "token"];
        let counts = |name: &String| WORDS.iter().any(|word| name.contains(word));
        let profile = profile::find(&read_file(&self.path)?, &self.profile);
        Ok(profile.filter(|profile| profile.keys().any(counts)))
    }

    fn is_blank(&self) -> bool {
        matches!(self.read(), Ok(None))
    }

    async fn credential(&self, sts: &str, access: &Access) -> Result<Credential, SendError> {
        let File { path, profile: name } = self;
        let missing = || SendError::Keys(format!("{path} has no profile {name} with credentials"));
        let profile = self.read()?.ok_or_else(missing)?;
        let value = |name| profile.get(name).map(String::as_str);

        if let (Some(id), Some(secret)) =
            (value("aws_access_key_id"), value("aws_secret_access_key"))
        {
            return Ok(Credential {
                access_key_id: id.to_owned(),
                secret_access_key: secret.to_owned(),
                session_token: value("aws_session_token").map(str::to_owned),
                expires_in: None,
            });
        }
        match web_identity(["web_identity_token_file", "role_arn", "role_session_name"].map(value))
        {
            Some(provider) => exchange(&provider, sts, access).await,
            None => Err(SendError::Keys(format!(
                "profile {name} in {path} must set aws_access_key_id and aws_secret_access_key; \
                 other methods, such as sso and credential_process, are not supported"
            ))),
        }
    }
}

fn web_identity([token_file, role, session]: [Option<&str>; 3]) -> Option<WebIdentity> {
    let provider = WebIdentity::with_config(role?.to_owned(), token_file?.into());
    Some(provider.with_role_session_name(session.unwrap_or("oxetcd").to_owned()))
}

async fn exchange(
    provider: &WebIdentity,
    sts: &str,
    access: &Access,
) -> Result<Credential, SendError> {
    access.ask(&provider.clone().with_sts_endpoint(sts)).await.map_err(|why| {
        SendError::Keys(format!(
            "failed to exchange the web identity token for credentials at {sts}: {why}; check \
             AWS_ROLE_ARN and the role's trust policy"
        ))
    })
}

fn container(options: &Options) -> Option<Source> {
    let relative = options.variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    let url = match relative.filter(|_| options.asks_machine) {
        Some(path) => format!("{CONTAINERS}{path}"),
        None => options.variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")?.to_owned(),
    };
    Some(Source::Container { url })
}

fn instance(place: &Place, options: &Options) -> Option<Source> {
    let disabled = options.variable("AWS_EC2_METADATA_DISABLED");
    let is_disabled = disabled.is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let url = super::metadata(place, options, "AWS_EC2_METADATA_SERVICE_ENDPOINT", METADATA)?;
    (!is_disabled).then_some(Source::Instance { url })
}
