//! From a URL to the library's store. Nothing here asks anybody.

use std::{path::Path as File, sync::Arc, time::Duration};

use object_store::{
    BackoffConfig, ClientOptions, ObjectStore, RetryConfig, StaticCredentialProvider,
    aws::{AmazonS3Builder, AwsCredential},
    azure::{AzureCredential, MicrosoftAzureBuilder},
    gcp::{GcpCredential, GoogleCloudStorageBuilder},
    local::LocalFileSystem,
    path::Path,
};

use crate::{
    credentials::{AmazonKeys, AzureKeys, GoogleKeys},
    error::{Error, Kind},
    options::Options,
    place::{Given, Place, Provider},
    requests::{Client, Trust},
};

/// Pause before a request is sent again, at first and at last.
const PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(2)];
/// How often it is sent again. Who uses a bucket tries again on a larger scale.
const RETRIES: usize = 4;

/// What operations are made with.
pub(crate) struct Store {
    /// The library's store.
    pub(crate) objects: Arc<dyn ObjectStore>,
    /// What stands before every name in it.
    pub(crate) root: Path,
}

/// Opens the store of a URL.
pub(crate) fn open(place: &Place, options: &Options) -> Result<Store, Error> {
    let bad = |why: String| Error::new(Kind::Settings, format!("cannot use {place}: {why}"));
    let root = match place.provider {
        Provider::Folder => Path::from_absolute_path(File::new("/").join(&place.prefix)),
        _ => Path::parse(&place.prefix),
    };
    let root = root.map_err(|error| bad(error.to_string()))?;
    let objects: Arc<dyn ObjectStore> = match place.provider {
        Provider::Folder => Arc::new(LocalFileSystem::new().with_fsync(true)),
        Provider::S3 => Arc::new(amazon(place, options).map_err(bad)?),
        Provider::Google => Arc::new(google(place, options).map_err(bad)?),
        Provider::Azure => Arc::new(azure(place, options).map_err(bad)?),
    };
    Ok(Store { objects, root })
}

fn client(place: &Place, endpoint: &str, options: &Options) -> Result<Client, String> {
    let trust = Trust {
        ca: place.ca.clone(),
        skip_verify: place.insecure_skip_verify,
        options: options.clone(),
    };
    Client::new(&trust, endpoint.starts_with("https:")).map_err(|error| error.to_string())
}

fn retry(place: &Place) -> RetryConfig {
    let [init_backoff, max_backoff] = PAUSES;
    RetryConfig {
        backoff: BackoffConfig { init_backoff, max_backoff, base: 2. },
        max_retries: RETRIES,
        retry_timeout: place.timeout / 2,
    }
}

/// For requests that are not signed. Where nobody gives keys, the library makes somebody who asks the
/// machine's metadata.
fn never_asked<T>(none: T) -> Arc<StaticCredentialProvider<T>> {
    Arc::new(StaticCredentialProvider::new(none))
}

fn http_allowed() -> ClientOptions {
    ClientOptions::new().with_allow_http(true)
}

fn amazon(place: &Place, options: &Options) -> Result<impl ObjectStore, String> {
    let region = place.region.as_deref().or(options.variable("AWS_REGION"));
    let region = region.or(options.variable("AWS_DEFAULT_REGION")).unwrap_or("us-east-1");
    let given = place.endpoint.as_deref().or(options.variable("AWS_ENDPOINT_URL_S3"));
    let given = given.or(options.variable("AWS_ENDPOINT_URL"));
    // Servers other than Amazon's seldom have a name for each bucket, and a name with dots fits no
    // certificate.
    let path_style = place.path_style.unwrap_or(given.is_some() || place.bucket.contains('.'));
    let tail = if region.starts_with("cn-") { ".cn" } else { "" };
    let server = match given {
        Some(server) => server.trim_end_matches('/').to_owned(),
        None => format!("https://s3.{region}.amazonaws.com{tail}"),
    };
    let endpoint = match server.split_once("://") {
        Some((scheme, host)) if !path_style => format!("{scheme}://{}.{host}", place.bucket),
        Some(_) => server,
        None => {
            return Err("AWS_ENDPOINT_URL must be http://HOST:PORT or https://HOST:PORT".to_owned());
        }
    };
    let client = client(place, &endpoint, options)?;
    client.guard_completion();
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(&place.bucket)
        .with_region(region)
        .with_endpoint(endpoint)
        .with_virtual_hosted_style_request(!path_style)
        .with_client_options(http_allowed())
        .with_retry(retry(place))
        .with_disable_tagging(true)
        // The library ends the process if a server's answer to many deletions at once names a strange
        // object; one by one it cannot.
        .with_disable_bulk_delete(true)
        .with_http_connector(client);
    builder = match place.credentials {
        Some(Given::Anonymous) => {
            let (key_id, secret_key) = Default::default();
            let none = AwsCredential { key_id, secret_key, token: None };
            builder.with_skip_signature(true).with_credentials(never_asked(none))
        }
        _ => builder.with_credentials(Arc::new(AmazonKeys::find(place, region, options)?)),
    };
    let encryption = [("server_side_encryption", &place.sse), ("sse_kms_key_id", &place.kms_key)];
    for (name, value) in encryption {
        if let Some(value) = value {
            let name = name.parse().map_err(|_| {
                format!("the object storage library does not support the option {name}")
            })?;
            builder = builder.with_config(name, value);
        }
    }
    builder.build().map_err(|error| error.to_string())
}

fn google(place: &Place, options: &Options) -> Result<impl ObjectStore, String> {
    let endpoint = place.endpoint.as_deref().unwrap_or("https://storage.googleapis.com");
    let client = client(place, endpoint, options)?;
    let mut builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(&place.bucket)
        .with_base_url(endpoint)
        .with_client_options(http_allowed())
        .with_retry(retry(place))
        .with_http_connector(client.clone());
    builder = match place.credentials {
        Some(Given::Anonymous) => {
            let none = GcpCredential { bearer: String::new() };
            builder.with_skip_signature(true).with_credentials(never_asked(none))
        }
        _ => builder.with_credentials(Arc::new(GoogleKeys::find(place, options, &client)?)),
    };
    builder.build().map_err(|error| error.to_string())
}

fn azure(place: &Place, options: &Options) -> Result<impl ObjectStore, String> {
    let account = place.account.as_deref().or(options.variable("AZURE_STORAGE_ACCOUNT"));
    let account = account.or(options.variable("AZURE_STORAGE_ACCOUNT_NAME")).ok_or(
        "no storage account is configured; set account=NAME in the URL, or AZURE_STORAGE_ACCOUNT",
    )?;
    let endpoint = match &place.endpoint {
        Some(endpoint) => endpoint.clone(),
        None => format!("https://{account}.blob.core.windows.net"),
    };
    let client = client(place, &endpoint, options)?;
    let mut builder = MicrosoftAzureBuilder::new()
        .with_account(account)
        .with_container_name(&place.bucket)
        .with_endpoint(endpoint)
        .with_client_options(http_allowed())
        .with_retry(retry(place))
        .with_disable_tagging(true)
        .with_http_connector(client.clone());
    builder = match place.credentials {
        Some(Given::Anonymous) => {
            let none = AzureCredential::BearerToken(String::new());
            builder.with_skip_signature(true).with_credentials(never_asked(none))
        }
        _ => builder.with_credentials(Arc::new(AzureKeys::find(place, options, &client)?)),
    };
    builder.build().map_err(|error| error.to_string())
}
