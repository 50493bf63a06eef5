//! Credentials for Google Cloud Storage: a service account key, an external account, or the instance
//! metadata service, which also serves GKE's workload identity.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use async_trait::async_trait;
use http::Request;
use object_store::{
    CredentialProvider,
    gcp::{GcpCredential, GcpCredentialProvider, GoogleCloudStorageBuilder},
};
use parking_lot::Mutex;

use super::{Fresh, Issuer, Renewed, external_account, for_header, json, no_keys, read_file};
use crate::{
    options::Options,
    place::{Given, Place},
    requests::{Client, Failure},
};

const ADVICE: &str = "set GOOGLE_APPLICATION_CREDENTIALS to a service account key file, or add \
     credentials-file=FILE to the URL";

#[derive(Debug)]
enum Source {
    File(PathBuf),
    Instance { url: String },
}

#[derive(Debug)]
pub(crate) struct GoogleKeys {
    source: Source,
    client: Client,
    options: Options,
    kept: Renewed<GcpCredential>,
    /// The last contents of the key file, and the provider that signs with them.
    signer: Mutex<Option<(String, GcpCredentialProvider)>>,
}

impl GoogleKeys {
    /// Selects the source without sending a request. The error lists the settings to try.
    pub(crate) fn find(
        place: &Place,
        options: &Options,
        client: &Client,
    ) -> Result<GoogleKeys, String> {
        let variable = options.variable("GOOGLE_APPLICATION_CREDENTIALS").map(PathBuf::from);
        let source = match (place.credentials, place.credentials_file.clone().or(variable.clone()))
        {
            (Some(Given::Instance), _) | (None, None) => instance(place, options),
            (Some(Given::Environment), _) => variable.map(Source::File),
            (Some(Given::File | Given::WebIdentity) | None, file) => file.map(Source::File),
            (Some(Given::Container | Given::Anonymous), _) => {
                let all = "environment, file, web-identity, instance or anonymous";
                return Err(format!("for gs://, credentials= must be {all}"));
            }
        };
        let source = source.ok_or_else(|| {
            format!("no credentials are configured; {ADVICE}; {}", super::OF_MACHINE)
        })?;
        let (client, kept) = (client.clone(), Renewed::default());
        Ok(GoogleKeys { source, client, options: options.clone(), kept, signer: Mutex::default() })
    }

    async fn fetch(&self) -> Result<Fresh<GcpCredential>, Failure> {
        match &self.source {
            Source::File(path) => {
                let text = read_file(path)?;
                let account = json(text.as_bytes()).unwrap_or_default();
                if account["type"] == "external_account" {
                    let token = external_account::access_token(&account, &self.options).await;
                    let (bearer, time) = token.map_err(|failure| {
                        let path = path.display();
                        Failure::Keys(format!("cannot use the external account {path}: {failure}"))
                    })?;
                    return Ok(Fresh::lasting(GcpCredential { bearer }, time));
                }
                let signer = self.signer(path, text)?;
                let token = signer.get_credential().await;
                let failed = |error| {
                    Failure::Keys(format!("cannot sign requests with {}: {error}", path.display()))
                };
                let bearer = for_header(&token.map_err(failed)?.bearer, "the token")?;
                Ok(Fresh::of_file(GcpCredential { bearer }))
            }
            Source::Instance { url } => {
                let path = "computeMetadata/v1/instance/service-accounts/default/token";
                let request =
                    Request::get(format!("{url}/{path}")).header("metadata-flavor", "Google");
                let (bearer, time) = Issuer::instance_token(request, url, ADVICE).await?;
                Ok(Fresh::lasting(GcpCredential { bearer }, time))
            }
        }
    }

    /// Returns the provider for a service account key, which is reused while the file is unchanged.
    fn signer(&self, path: &Path, text: String) -> Result<GcpCredentialProvider, Failure> {
        let mut kept = self.signer.lock();
        if let Some((_, signer)) = kept.as_ref().filter(|(old, _)| *old == text) {
            return Ok(signer.clone());
        }
        let store = GoogleCloudStorageBuilder::new()
            .with_bucket_name("none")
            .with_service_account_key(&text)
            .with_http_connector(self.client.clone())
            .build();
        // The library's error may quote the file.
        let store = store.map_err(|_| {
            Failure::Keys(format!("{} is not a valid service account key file", path.display()))
        })?;
        let signer = store.credentials().clone();
        *kept = Some((text, signer.clone()));
        Ok(signer)
    }
}

#[async_trait]
impl CredentialProvider for GoogleKeys {
    type Credential = GcpCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<GcpCredential>> {
        self.kept.get(self.fetch()).await.map_err(no_keys)
    }
}

fn instance(place: &Place, options: &Options) -> Option<Source> {
    let given = options.variable("GCE_METADATA_HOST");
    let host =
        given.or(super::asks_metadata(place, options).then_some("metadata.google.internal"))?;
    Some(Source::Instance { url: format!("http://{host}") })
}
