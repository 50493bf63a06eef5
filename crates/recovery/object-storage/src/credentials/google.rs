//! Credentials for Google Cloud Storage: a service account key, an external account, or the
//! instance metadata service, which also serves GKE's workload identity.

use object_store::gcp::{GcpCredential, GoogleCloudStorageBuilder};
use reqsign_google::{StaticCredentialProvider, VmMetadataCredentialProvider};
use serde_json::Value;

use super::{Access, Fresh, access::read_file, for_header, no_instance_credentials};
use crate::{
    options::Options,
    place::{Given, Place},
    requests::{Client, SendError},
    setup_error::SetupError,
};

const METADATA: &str = "metadata.google.internal";

const ADVICE: &str = "set GOOGLE_APPLICATION_CREDENTIALS to a service account key file, or add \
     credentials-file=FILE to the URL";

pub(crate) enum Source {
    /// The library demands a client even to sign a token, for which it sends no request.
    File {
        path: String,
        client: Client,
    },
    Instance {
        host: String,
    },
}

/// Selects the source without sending a request. The error lists the settings to try.
pub(crate) fn find(
    place: &Place,
    options: &Options,
    client: &Client,
) -> Result<Source, SetupError> {
    let variable = options.variable("GOOGLE_APPLICATION_CREDENTIALS");
    let of_file = |path: &str| Source::File { path: path.to_owned(), client: client.clone() };
    let source = match (place.credentials, place.credentials_file.as_deref().or(variable)) {
        (Some(Given::Instance), _) | (None, None) => {
            let host = super::metadata(place, options, "GCE_METADATA_HOST", METADATA);
            host.map(|host| Source::Instance { host })
        }
        (Some(Given::Environment), _) => variable.map(of_file),
        (Some(Given::File | Given::WebIdentity) | None, file) => file.map(of_file),
        (Some(Given::Container | Given::Anonymous), _) => {
            return Err(SetupError::UnsupportedCredentials("gs"));
        }
    };
    source.ok_or(SetupError::NoCredentials { advice: ADVICE })
}

impl super::Source for Source {
    type Keys = GcpCredential;

    async fn fetch(&self, access: &Access) -> Result<Fresh<GcpCredential>, SendError> {
        let credential = match self {
            Source::File { path, client } => {
                let text = read_file(path)?;
                let account: Value = serde_json::from_str(&text).unwrap_or_default();
                if account["type"] != "external_account" {
                    return sign(path, text, client).await;
                }
                exchange(&account, access).await.map_err(|why| {
                    SendError::Keys(format!("cannot use the external account {path}: {why}"))
                })?
            }
            Source::Instance { host } => {
                let provider = VmMetadataCredentialProvider::new().with_endpoint(host);
                let credential = access.ask(&provider).await;
                credential.map_err(|why| no_instance_credentials(host, &why, ADVICE))?
            }
        };

        let token = credential.token().cloned().unwrap_or_default();
        let bearer = for_header(token.access_token(), "the access token")?;
        Ok(Fresh::new(GcpCredential { bearer }, token.expires_at()))
    }
}

/// Signs a token with a service account key. `reqsign` has no cryptography of its own for that.
async fn sign(path: &str, key: String, client: &Client) -> Result<Fresh<GcpCredential>, SendError> {
    // The library's error may quote the file.
    let invalid = |_| SendError::Keys(format!("{path} is not a valid service account key file"));
    let store = GoogleCloudStorageBuilder::new()
        .with_bucket_name("none")
        .with_service_account_key(key)
        .with_http_connector(client.clone())
        .build()
        .map_err(invalid)?;
    let token = store.credentials().get_credential().await.map_err(invalid)?;
    Ok(Fresh::new(GcpCredential { bearer: for_header(&token.bearer, "the token")? }, None))
}

/// Exchanges the token of another identity provider, as an `external_account` file describes.
async fn exchange(
    account: &Value,
    access: &Access,
) -> Result<reqsign_google::Credential, SendError> {
    let has = |name| !account["credential_source"][name].is_null();
    if has("environment_id") || !(has("file") || has("url")) {
        let text = "credential_source must name a file or a URL; AWS, executable and certificate \
                    sources are not supported";
        return Err(SendError::Keys(text.to_owned()));
    }
    access.ask(&StaticCredentialProvider::new(account.to_string())).await
}
