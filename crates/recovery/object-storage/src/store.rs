//! Builds the library's store for a URL, without sending a request.

use std::{path::Path as File, sync::Arc};

use object_store::{
    ClientOptions, ObjectStore, RetryConfig, StaticCredentialProvider,
    aws::{AmazonS3Builder, AwsCredential, Checksum},
    azure::{AzureCredential, MicrosoftAzureBuilder},
    gcp::{GcpCredential, GoogleCloudStorageBuilder},
    local::LocalFileSystem,
    path::Path,
};

use crate::{
    credentials::{self, Keys},
    error::{Error, Kind},
    options::Options,
    place::{Given, Place, Provider},
    requests::Client,
    setup_error::SetupError,
};

pub(crate) struct Store {
    pub(crate) objects: Arc<dyn ObjectStore>,
    /// For S3, the same store with a checksum on each upload.
    pub(crate) checksummed: Option<Arc<dyn ObjectStore>>,
    /// The connections to the server. A directory has none.
    pub(crate) client: Option<Client>,
    /// The prefix of every name.
    pub(crate) root: Path,
}

pub(crate) fn open(place: &Place, options: &Options) -> Result<Store, Error> {
    let built = build(place, options);
    built.map_err(|why| Error::new(Kind::Settings, format!("cannot use {place}: {why}")))
}

fn build(place: &Place, options: &Options) -> Result<Store, SetupError> {
    let root = match place.provider {
        Provider::Directory => Path::from_absolute_path(File::new("/").join(&place.prefix))?,
        _ => Path::parse(&place.prefix)?,
    };
    match place.provider {
        Provider::Directory => Ok(Store::new(LocalFileSystem::new().with_fsync(true), None, root)),
        Provider::S3 => amazon(place, options, root),
        Provider::Google => google(place, options, root),
        Provider::Azure => azure(place, options, root),
    }
}

impl Store {
    fn new(objects: impl ObjectStore, client: Option<Client>, root: Path) -> Store {
        Store { objects: Arc::new(objects), checksummed: None, client, root }
    }
}

/// Turns off the library's retries, because this crate's clients make their own.
fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

/// Empty credentials for unsigned requests. Without any, the library would query the instance
/// metadata service.
fn empty_credentials<T>(none: T) -> Arc<StaticCredentialProvider<T>> {
    Arc::new(StaticCredentialProvider::new(none))
}

fn http_allowed() -> ClientOptions {
    ClientOptions::new().with_allow_http(true)
}

fn amazon(place: &Place, options: &Options, root: Path) -> Result<Store, SetupError> {
    let region = place.region.as_deref().or(options.variable("AWS_REGION"));
    let region = region.or(options.variable("AWS_DEFAULT_REGION")).unwrap_or("us-east-1");
    let (endpoint, path_style) = amazon_endpoint(place, options, region)?;
    let client = Client::of(place, &endpoint, options)?;
    client.guard_completion();

    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(&place.bucket)
        .with_region(region)
        .with_endpoint(endpoint)
        .with_virtual_hosted_style_request(!path_style)
        .with_client_options(http_allowed())
        .with_retry(no_retries())
        .with_disable_tagging(true)
        // The library panics if the response to a bulk deletion names an unknown object.
        .with_disable_bulk_delete(true)
        .with_http_connector(client.clone());
    builder = match place.credentials {
        Some(Given::Anonymous) => {
            let (key_id, secret_key) = Default::default();
            let none = AwsCredential { key_id, secret_key, token: None };
            builder.with_skip_signature(true).with_credentials(empty_credentials(none))
        }
        _ => {
            let source = credentials::amazon::find(place, region, options)?;
            builder.with_credentials(Keys::new(source, place, options))
        }
    };

    let encryption = [("server_side_encryption", &place.sse), ("sse_kms_key_id", &place.kms_key)];
    for (name, value) in encryption {
        if let Some(value) = value {
            let name = name.parse().map_err(|_| SetupError::UnsupportedOption(name))?;
            builder = builder.with_config(name, value);
        }
    }

    let checksummed = builder.clone().with_checksum_algorithm(Checksum::SHA256).build();
    let checksummed = Arc::new(checksummed?);
    let objects = builder.build()?;
    Ok(Store { checksummed: Some(checksummed), ..Store::new(objects, Some(client), root) })
}

/// Returns the endpoint, and whether requests have the bucket in their path instead of their host.
fn amazon_endpoint(
    place: &Place,
    options: &Options,
    region: &str,
) -> Result<(String, bool), SetupError> {
    let given = place.endpoint.as_deref().or(options.variable("AWS_ENDPOINT_URL_S3"));
    let given = given.or(options.variable("AWS_ENDPOINT_URL"));
    // Servers other than Amazon's seldom have a host name for each bucket, and no wildcard
    // certificate matches a bucket name with dots.
    let path_style = place.path_style.unwrap_or(given.is_some() || place.bucket.contains('.'));

    let tail = if region.starts_with("cn-") { ".cn" } else { "" };
    let server = match given {
        Some(server) => server.trim_end_matches('/').to_owned(),
        // Amazon reserves this suffix. Such buckets need sessions, and cannot list from a name on.
        None if place.bucket.ends_with("--x-s3") => return Err(SetupError::DirectoryBucket),
        None => format!("https://s3.{region}.amazonaws.com{tail}"),
    };
    let endpoint = match server.split_once("://") {
        Some((scheme, host)) if !path_style => format!("{scheme}://{}.{host}", place.bucket),
        Some(_) => server,
        None => return Err(SetupError::EndpointVariable),
    };
    Ok((endpoint, path_style))
}

fn google(place: &Place, options: &Options, root: Path) -> Result<Store, SetupError> {
    let endpoint = place.endpoint.as_deref().unwrap_or("https://storage.googleapis.com");
    let client = Client::of(place, endpoint, options)?;
    let mut builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(&place.bucket)
        .with_base_url(endpoint)
        .with_client_options(http_allowed())
        .with_retry(no_retries())
        // Bulk deletions need Google's JSON API, which compatible services may lack.
        .with_disable_bulk_delete(true)
        .with_http_connector(client.clone());
    builder = match place.credentials {
        Some(Given::Anonymous) => {
            let none = GcpCredential { bearer: String::new() };
            builder.with_skip_signature(true).with_credentials(empty_credentials(none))
        }
        _ => {
            let source = credentials::google::find(place, options, &client)?;
            builder.with_credentials(Keys::new(source, place, options))
        }
    };
    Ok(Store::new(builder.build()?, Some(client), root))
}

fn azure(place: &Place, options: &Options, root: Path) -> Result<Store, SetupError> {
    let source = match place.credentials {
        Some(Given::Anonymous) => None,
        _ => Some(credentials::azure::find(place, options)?),
    };
    let location = source.as_ref().map(|source| source.location(options));
    let (named, its_endpoint) = location.unwrap_or_default();
    if let (Some(wanted), Some(named), None) = (&place.account, &named, &place.endpoint)
        && wanted != named
    {
        return Err(SetupError::OtherAccount { wanted: wanted.clone(), named: named.clone() });
    }

    let account = place.account.as_deref().or(named.as_deref());
    let account = account.or(options.variable("AZURE_STORAGE_ACCOUNT"));
    let account = account.or(options.variable("AZURE_STORAGE_ACCOUNT_NAME"));
    let account = account.ok_or(SetupError::NoAccount)?;
    let endpoint = match place.endpoint.clone().or(its_endpoint) {
        Some(endpoint) => endpoint.trim_end_matches('/').to_owned(),
        None => format!("https://{account}.blob.core.windows.net"),
    };

    let client = Client::of(place, &endpoint, options)?;
    let mut builder = MicrosoftAzureBuilder::new()
        .with_account(account)
        .with_container_name(&place.bucket)
        .with_endpoint(endpoint)
        .with_client_options(http_allowed())
        .with_retry(no_retries())
        .with_disable_tagging(true)
        .with_http_connector(client.clone());
    builder = match source {
        None => {
            let none = AzureCredential::BearerToken(String::new());
            builder.with_skip_signature(true).with_credentials(empty_credentials(none))
        }
        Some(source) => builder.with_credentials(Keys::new(source, place, options)),
    };
    Ok(Store::new(builder.build()?, Some(client), root))
}
