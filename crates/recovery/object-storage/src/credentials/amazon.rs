//! Credentials for S3, from the sources that Amazon's tools use, in their order.
//!
//! This file selects the source. Temporary credentials are fetched and cached by the library's
//! providers. The library must never select one itself, because its last resort is the instance
//! metadata address.

use std::{path::PathBuf, sync::Arc};

use async_trait::async_trait;
use http::{HeaderValue, header::AUTHORIZATION};
use object_store::{
    ClientOptions, CredentialProvider,
    aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential, AwsCredentialProvider},
    client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService},
};
use parking_lot::Mutex;

use super::{Fresh, Issuer, Renewed, for_header, no_keys, profile, read_file, reason};
use crate::{
    options::Options,
    place::{Given, Place},
    requests::Failure,
    setup_error::SetupError,
};

/// The instance metadata service of EC2.
const METADATA: &str = "http://169.254.169.254";
/// The credentials endpoint of ECS.
const CONTAINERS: &str = "http://169.254.170.2";

const ADVICE: &str = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or credentials-file=FILE in the \
                      URL";

#[derive(Debug)]
enum Source {
    Variables,
    File(File),
    Service(Service),
}

#[derive(Debug)]
struct File {
    path: PathBuf,
    profile: String,
}

/// A service that issues temporary credentials.
#[derive(Clone, Debug, PartialEq)]
enum Service {
    WebIdentity { url: String, token_file: String, role: String, session: String },
    Container { url: String },
    Instance { url: String },
}

#[derive(Debug)]
pub(crate) struct AmazonKeys {
    source: Source,
    options: Options,
    /// The URL of the Security Token Service.
    sts: String,
    /// The library's provider for the service that was used last. A profile can change the service.
    provider: Mutex<Option<(Service, AwsCredentialProvider)>>,
    kept: Renewed<AwsCredential>,
}

impl AmazonKeys {
    /// Selects the source without sending a request. The error lists the settings to try.
    pub(crate) fn find(
        place: &Place,
        region: &str,
        options: &Options,
    ) -> Result<AmazonKeys, SetupError> {
        let tail = if region.starts_with("cn-") { ".cn" } else { "" };
        let sts = match options.variable("AWS_ENDPOINT_URL_STS") {
            Some(url) => url.trim_end_matches('/').to_owned(),
            None => format!("https://sts.{region}.amazonaws.com{tail}"),
        };
        let source = source(place, options, &sts)?;
        let (provider, kept) = Default::default();
        Ok(AmazonKeys { source, options: options.clone(), sts, provider, kept })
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
            Source::Service(service) => self.request(service).await,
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
        let names = ["web_identity_token_file", "role_arn", "role_session_name"];
        if let Some(service) = web_identity(&self.sts, names.map(value)) {
            return self.request(&service).await;
        }
        let text = format!(
            "profile {name} in {shown} must set aws_access_key_id and aws_secret_access_key; \
             other methods, such as sso and credential_process, are not supported"
        );
        Err(Failure::Keys(text))
    }

    async fn request(&self, service: &Service) -> Result<Fresh<AwsCredential>, Failure> {
        let keys = self.provider(service)?.get_credential().await;
        let keys = keys.map_err(|error| service.failed(&reason(&error)))?;
        Ok(Fresh::of_library(credential(&keys.key_id, &keys.secret_key, keys.token.as_deref())?))
    }

    fn provider(&self, service: &Service) -> Result<AwsCredentialProvider, Failure> {
        let mut kept = self.provider.lock();
        match &*kept {
            Some((last, provider)) if last == service => Ok(provider.clone()),
            _ => Ok(kept.insert((service.clone(), service.provider(&self.options)?)).1.clone()),
        }
    }
}

#[async_trait]
impl CredentialProvider for AmazonKeys {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        self.kept.get(self.fetch()).await.map_err(no_keys)
    }
}

impl Service {
    fn provider(&self, options: &Options) -> Result<AwsCredentialProvider, Failure> {
        // With the URL as its metadata endpoint, the library cannot fall back to any other address.
        let (Service::WebIdentity { url, .. }
        | Service::Container { url }
        | Service::Instance { url }) = self;
        let builder = AmazonS3Builder::new().with_bucket_name("none").with_metadata_endpoint(url);

        let ca = options.variable("AWS_CA_BUNDLE").map(PathBuf::from);
        let (builder, issuer) = match self {
            Service::WebIdentity { url, token_file, role, session } => {
                let builder = builder
                    .with_config(Key::StsEndpoint, url)
                    .with_config(Key::WebIdentityTokenFile, token_file)
                    .with_config(Key::RoleArn, role)
                    .with_config(Key::RoleSessionName, session);
                (builder, Issuer::remote(url, ca, options)?)
            }
            Service::Container { url } => {
                // The library demands a token file for a full URL, but the token may also be in a
                // variable or absent. The transport adds it.
                let builder = builder
                    .with_config(Key::ContainerCredentialsFullUri, url)
                    .with_config(Key::ContainerAuthorizationTokenFile, "/dev/null");
                match url.starts_with("https:") {
                    true => (builder, Issuer::remote(url, ca, options)?),
                    false => (builder, Issuer::local()?),
                }
            }
            Service::Instance { .. } => (builder, Issuer::local()?),
        };

        let store = builder
            .with_retry(crate::store::no_retries())
            .with_http_connector(Transport { issuer, options: options.clone() })
            .build();
        Ok(store.map_err(|error| self.failed(&reason(&error)))?.credentials().clone())
    }

    fn failed(&self, why: &str) -> Failure {
        Failure::Keys(match self {
            Service::WebIdentity { url, .. } => format!(
                "failed to exchange the web identity token for credentials at {url}: {why}; check \
                 AWS_ROLE_ARN and the role's trust policy"
            ),
            Service::Container { url } => {
                format!("failed to get credentials from the container endpoint {url}: {why}")
            }
            Service::Instance { url } => return super::no_instance_credentials(url, why, ADVICE),
        })
    }
}

/// Carries the requests of the library's providers, with limits on time and size.
#[derive(Clone, Debug)]
struct Transport {
    issuer: Issuer,
    options: Options,
}

impl Transport {
    async fn send(&self, mut request: HttpRequest) -> Result<HttpResponse, Failure> {
        // Only the container provider sets this header.
        if request.headers_mut().remove(AUTHORIZATION).is_some()
            && let Some(token) = self.container_token()?
        {
            request.headers_mut().insert(AUTHORIZATION, token);
        }
        // A web identity token ends the query, and the library sends its file untrimmed.
        if let Some((start, token)) = request.uri().to_string().split_once("&WebIdentityToken=") {
            let token: String =
                url::form_urlencoded::parse(token.as_bytes()).map(|pair| pair.0).collect();
            let token = token.trim_start_matches('\u{feff}').trim();
            let token: String = url::form_urlencoded::byte_serialize(token.as_bytes()).collect();
            if let Ok(uri) = format!("{start}&WebIdentityToken={token}").parse() {
                *request.uri_mut() = uri;
            }
        }
        let body = self.issuer.send(request).await?;
        Ok(HttpResponse::new(body.trim_ascii().to_vec().into()))
    }

    fn container_token(&self) -> Result<Option<HeaderValue>, Failure> {
        let token = match self.options.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
            Some(file) => Some(read_file(file.as_ref())?),
            None => self.options.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(str::to_owned),
        };
        let token = token.map(|token| for_header(&token, "the container authorization token"));
        Ok(token.transpose()?.and_then(|token| token.try_into().ok()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.send(request).await.map_err(HttpError::from)
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

fn source(place: &Place, options: &Options, sts: &str) -> Result<Source, SetupError> {
    let has = |name| options.variable(name).is_some();
    let variables = has("AWS_ACCESS_KEY_ID") && has("AWS_SECRET_ACCESS_KEY");
    let file = file(place, options);
    let named = place.credentials_file.is_some() || place.profile.is_some();
    let names = ["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN", "AWS_ROLE_SESSION_NAME"];
    let identity = web_identity(sts, names.map(|name| options.variable(name))).map(Source::Service);
    let container = container(options).map(Source::Service);
    let instance = instance(place, options).map(Source::Service);

    let missing = |origin, obstacle| SetupError::Unavailable { origin, obstacle };
    match place.credentials {
        Some(Given::Environment) if variables => Ok(Source::Variables),
        Some(Given::Environment) => Err(missing(
            "the environment",
            "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set",
        )),
        Some(Given::File) => file.map(Source::File).ok_or_else(|| {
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
        None if named => file.map(Source::File).ok_or(SetupError::NoProfileFile { advice: ADVICE }),
        None if variables => Ok(Source::Variables),
        None => {
            let file = file.filter(|file| file.path.exists()).map(Source::File);
            identity
                .or(file)
                .or(container)
                .or(instance)
                .ok_or(SetupError::NoCredentials { advice: ADVICE })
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

fn web_identity(sts: &str, [token_file, role, session]: [Option<&str>; 3]) -> Option<Service> {
    Some(Service::WebIdentity {
        url: sts.to_owned(),
        token_file: token_file?.to_owned(),
        role: role?.to_owned(),
        session: session.unwrap_or("oxetcd").to_owned(),
    })
}

fn container(options: &Options) -> Option<Service> {
    let relative = options.variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    let url = match relative.filter(|_| options.asks_machine) {
        Some(path) => format!("{CONTAINERS}{path}"),
        None => options.variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")?.to_owned(),
    };
    Some(Service::Container { url })
}

/// The instance metadata service, if a variable gives its address or the URL allows the usual one.
fn instance(place: &Place, options: &Options) -> Option<Service> {
    let disabled = options.variable("AWS_EC2_METADATA_DISABLED");
    if disabled.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return None;
    }
    let given = options.variable("AWS_EC2_METADATA_SERVICE_ENDPOINT");
    let url = given.or(super::asks_metadata(place, options).then_some(METADATA))?;
    Some(Service::Instance { url: url.trim_end_matches('/').to_owned() })
}

fn credential(id: &str, secret: &str, token: Option<&str>) -> Result<AwsCredential, Failure> {
    let token = token.map(|token| for_header(token, "the session token")).transpose()?;
    Ok(AwsCredential {
        key_id: for_header(id, "the access key ID")?,
        secret_key: for_header(secret, "the secret access key")?,
        token,
    })
}
