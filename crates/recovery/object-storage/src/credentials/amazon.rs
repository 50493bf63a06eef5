//! Keys for S3, found where Amazon's own tools find them, in their order.

use std::{path::PathBuf, sync::Arc};

use async_trait::async_trait;
use http::Method;
use object_store::{CredentialProvider, aws::AwsCredential};

use super::{Fresh, Giver, Renewed, field, for_header, json, no_keys, profile, read_file, until};
use crate::{
    options::Options,
    place::{Given, Place},
    requests::Failure,
};

/// Where the metadata of Amazon's machines are.
const METADATA: &str = "http://169.254.169.254";
/// Where ECS gives a container its keys.
const CONTAINERS: &str = "http://169.254.170.2";

const ADVICE: &str = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or credentials-file=FILE in the \
                      URL";

/// Where keys come from.
#[derive(Debug)]
enum Source {
    Variables,
    File(File),
    WebIdentity(WebIdentity),
    Container { url: String, token: Option<String>, token_file: Option<PathBuf> },
    Instance { url: String },
}

#[derive(Debug)]
struct File {
    path: PathBuf,
    profile: String,
}

#[derive(Clone, Debug)]
struct WebIdentity {
    token_file: PathBuf,
    role: String,
    session: String,
    /// Where tokens are exchanged for keys.
    url: String,
}

/// Gives keys to requests.
#[derive(Debug)]
pub(crate) struct AmazonKeys {
    source: Source,
    options: Options,
    /// Of the service that exchanges tokens.
    service: String,
    kept: Renewed<AwsCredential>,
}

impl AmazonKeys {
    /// Finds out where keys come from; looks at variables and at whether files are there, and asks
    /// nobody. The error says what can be set.
    pub(crate) fn find(
        place: &Place,
        region: &str,
        options: &Options,
    ) -> Result<AmazonKeys, String> {
        let tail = if region.starts_with("cn-") { ".cn" } else { "" };
        let service = match options.variable("AWS_ENDPOINT_URL_STS") {
            Some(url) => url.trim_end_matches('/').to_owned(),
            None => format!("https://sts.{region}.amazonaws.com{tail}"),
        };
        let source = source(place, options, &service)?;
        Ok(AmazonKeys { source, options: options.clone(), service, kept: Renewed::default() })
    }

    async fn fetch(&self) -> Result<Fresh<AwsCredential>, Failure> {
        match &self.source {
            Source::Variables => {
                let variable = |name| self.options.variable(name).unwrap_or_default();
                let keys = credential(
                    variable("AWS_ACCESS_KEY_ID"),
                    variable("AWS_SECRET_ACCESS_KEY"),
                    self.options.variable("AWS_SESSION_TOKEN"),
                )?;
                Ok(Fresh::of_file(keys))
            }
            Source::File(file) => self.read(file).await,
            Source::WebIdentity(identity) => identity.exchange(&self.options).await,
            Source::Container { url, token, token_file } => {
                let token = match token_file {
                    Some(file) => {
                        Some(for_header(&read_file(file)?, "the container authorization token")?)
                    }
                    None => token.clone(),
                };
                let headers = token.as_deref().map(|token| ("authorization", token));
                let giver = if url.starts_with("https:") {
                    Giver::far(url, &self.options)
                } else {
                    Giver::near()
                };
                let giver = giver.map_err(|error| Failure::Keys(error.to_string()))?;
                let answer = giver.ask(Method::GET, url, headers.as_slice()).await;
                let failed = |failure| {
                    let why = format!(
                        "failed to get credentials from the container endpoint {url}: {failure}"
                    );
                    Failure::Keys(why)
                };
                of_machine(&answer.map_err(failed)?)
            }
            Source::Instance { url } => of_instance(url).await.map_err(|failure| {
                Failure::Keys(format!(
                    "no credentials are configured, and the instance metadata service at {url} \
                     provided none ({failure}); {ADVICE}"
                ))
            }),
        }
    }

    async fn read(&self, file: &File) -> Result<Fresh<AwsCredential>, Failure> {
        let File { path, profile: name } = file;
        let shown = path.display();
        let profile = profile::find(&read_file(path)?, name)
            .ok_or_else(|| Failure::Keys(format!("{shown} has no profile {name}")))?;
        let value = |name: &str| profile.get(name).map(String::as_str);
        if let (Some(id), Some(secret)) =
            (value("aws_access_key_id"), value("aws_secret_access_key"))
        {
            return Ok(Fresh::of_file(credential(id, secret, value("aws_session_token"))?));
        }
        if let (Some(role), Some(token)) = (value("role_arn"), value("web_identity_token_file")) {
            let session = value("role_session_name").unwrap_or("oxetcd").to_owned();
            let (role, url) = (role.to_owned(), self.service.clone());
            let identity = WebIdentity { token_file: PathBuf::from(token), role, session, url };
            return identity.exchange(&self.options).await;
        }
        let text = format!(
            "profile {name} in {shown} must set aws_access_key_id and aws_secret_access_key; \
             other methods, such as sso and credential_process, are not supported"
        );
        Err(Failure::Keys(text))
    }
}

#[async_trait]
impl CredentialProvider for AmazonKeys {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        self.kept.get(self.fetch()).await.map_err(no_keys)
    }
}

fn source(place: &Place, options: &Options, service: &str) -> Result<Source, String> {
    let has = |name| options.variable(name).is_some();
    let variables = has("AWS_ACCESS_KEY_ID") && has("AWS_SECRET_ACCESS_KEY");
    let file = file(place, options);
    let named = place.credentials_file.is_some() || place.profile.is_some();
    let identity = web_identity(options, service);
    let container = container(options);
    let missing = |what: &str| format!("the URL requests credentials from {what}");
    match place.credentials {
        Some(Given::Environment) if variables => Ok(Source::Variables),
        Some(Given::Environment) => {
            let names = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
            Err(missing(&format!("the environment, but {names} are not set")))
        }
        Some(Given::File) => file.map(Source::File).ok_or_else(|| {
            missing("a file, but neither credentials-file= nor AWS_SHARED_CREDENTIALS_FILE is set")
        }),
        Some(Given::WebIdentity) => identity.map(Source::WebIdentity).ok_or_else(|| {
            missing("a web identity, but AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN are not set")
        }),
        Some(Given::Container) => container.ok_or_else(|| {
            missing("the container, but AWS_CONTAINER_CREDENTIALS_FULL_URI is not set")
        }),
        Some(Given::Instance) => instance(place, options)
            .ok_or_else(|| missing("the instance metadata service, but access to it is disabled")),
        Some(Given::Anonymous) => Err("anonymous requests do not use credentials".to_owned()),
        None if named => file.map(Source::File).ok_or_else(|| ADVICE.to_owned()),
        None if variables => Ok(Source::Variables),
        None => {
            let of_file = file.filter(|file| file.path.exists()).map(Source::File);
            let found = identity.map(Source::WebIdentity).or(of_file).or(container);
            let found = found.or_else(|| instance(place, options));
            found.ok_or_else(|| {
                format!("no credentials are configured; {ADVICE}; {}", super::OF_MACHINE)
            })
        }
    }
}

fn file(place: &Place, options: &Options) -> Option<File> {
    let path = place.credentials_file.clone();
    let path = path.or_else(|| options.variable("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from));
    let path =
        path.or_else(|| Some(PathBuf::from(options.variable("HOME")?).join(".aws/credentials")));
    let profile = place.profile.as_deref().or(options.variable("AWS_PROFILE")).unwrap_or("default");
    Some(File { path: path?, profile: profile.to_owned() })
}

fn web_identity(options: &Options, service: &str) -> Option<WebIdentity> {
    let session = options.variable("AWS_ROLE_SESSION_NAME").unwrap_or("oxetcd");
    Some(WebIdentity {
        token_file: PathBuf::from(options.variable("AWS_WEB_IDENTITY_TOKEN_FILE")?),
        role: options.variable("AWS_ROLE_ARN")?.to_owned(),
        session: session.to_owned(),
        url: service.to_owned(),
    })
}

fn container(options: &Options) -> Option<Source> {
    let relative = options.variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    let url = match relative.filter(|_| options.asks_machine) {
        Some(path) => format!("{CONTAINERS}{path}"),
        None => options.variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")?.to_owned(),
    };
    let token = options.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(str::to_owned);
    let token_file = options.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE").map(PathBuf::from);
    Some(Source::Container { url, token, token_file })
}

/// The machine's metadata, if they may be asked: at the address that a variable gives, or, if the URL
/// says so, at the usual one.
fn instance(place: &Place, options: &Options) -> Option<Source> {
    let disabled = options.variable("AWS_EC2_METADATA_DISABLED");
    if disabled.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return None;
    }
    let given = options.variable("AWS_EC2_METADATA_SERVICE_ENDPOINT");
    let url = given.or(super::asks_metadata(place, options).then_some(METADATA))?;
    Some(Source::Instance { url: url.trim_end_matches('/').to_owned() })
}

impl WebIdentity {
    async fn exchange(&self, options: &Options) -> Result<Fresh<AwsCredential>, Failure> {
        let token = for_header(&read_file(&self.token_file)?, "the web identity token")?;
        let WebIdentity { url, role, session, .. } = self;
        let escape = |text: &str| go_text::escape::escape(text, go_text::escape::Part::Query);
        let (role, session, token) = (escape(role), escape(session), escape(&token));
        let query = format!(
            "{url}/?Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn={role}\
             &RoleSessionName={session}&WebIdentityToken={token}"
        );
        let giver = Giver::far(url, options).map_err(|error| Failure::Keys(error.to_string()))?;
        let answer = giver.ask(Method::GET, &query, &[]).await;
        let failed = |failure| {
            let why = format!(
                "failed to exchange the web identity token for credentials at {url}: {failure}"
            );
            Failure::Keys(format!("{why}; check AWS_ROLE_ARN and the role's trust policy"))
        };
        let answer = answer.map_err(failed)?;
        let answer = String::from_utf8_lossy(&answer);
        let part = |name: &str| {
            let (_, rest) = answer.split_once(&format!("<{name}>"))?;
            Some(rest.split_once('<')?.0)
        };
        let keys = credential(
            part("AccessKeyId").unwrap_or_default(),
            part("SecretAccessKey").unwrap_or_default(),
            part("SessionToken"),
        )?;
        Ok(Fresh::lasting(keys, until(part("Expiration").unwrap_or_default())))
    }
}

/// Asks the metadata of a machine, by version 2 of their protocol.
async fn of_instance(url: &str) -> Result<Fresh<AwsCredential>, Failure> {
    let giver = Giver::near().map_err(|error| Failure::Keys(error.to_string()))?;
    let ttl = ("x-aws-ec2-metadata-token-ttl-seconds", "600");
    let token = giver.ask(Method::PUT, &format!("{url}/latest/api/token"), &[ttl]).await?;
    let token = for_header(&String::from_utf8_lossy(&token), "the instance metadata token")?;
    let token = [("x-aws-ec2-metadata-token", token.as_str())];
    let roles = format!("{url}/latest/meta-data/iam/security-credentials/");
    let role = giver.ask(Method::GET, &roles, &token).await?;
    let role = String::from_utf8_lossy(&role);
    let role = role.lines().next().unwrap_or_default().trim();
    of_machine(&giver.ask(Method::GET, &format!("{roles}{role}"), &token).await?)
}

/// Keys as machines and containers get them.
fn of_machine(answer: &[u8]) -> Result<Fresh<AwsCredential>, Failure> {
    let answer = json(answer)?;
    let token = field(&answer, "Token")?;
    let keys = credential(
        field(&answer, "AccessKeyId")?,
        field(&answer, "SecretAccessKey")?,
        Some(token),
    )?;
    Ok(Fresh::lasting(keys, until(field(&answer, "Expiration")?)))
}

fn credential(id: &str, secret: &str, token: Option<&str>) -> Result<AwsCredential, Failure> {
    let token = token.map(|token| for_header(token, "the session token")).transpose()?;
    Ok(AwsCredential {
        key_id: for_header(id, "the access key ID")?,
        secret_key: for_header(secret, "the secret access key")?,
        token,
    })
}
