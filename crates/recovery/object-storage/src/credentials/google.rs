//! Keys for Google Cloud Storage: the file of a service account, or the machine's metadata, which is also
//! where GKE's workload identity gives them.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use async_trait::async_trait;
use http::Method;
use object_store::{
    CredentialProvider,
    gcp::{GcpCredential, GcpCredentialProvider, GoogleCloudStorageBuilder},
};
use parking_lot::Mutex;

use super::{Fresh, Giver, Renewed, for_header, no_keys, read_file, token};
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

/// Gives tokens to requests.
#[derive(Debug)]
pub(crate) struct GoogleKeys {
    source: Source,
    client: Client,
    kept: Renewed<GcpCredential>,
    /// The file as it was last, and what signs with it.
    signer: Mutex<Option<(String, GcpCredentialProvider)>>,
}

impl GoogleKeys {
    /// Finds out where keys come from, and asks nobody. The error says what can be set.
    pub(crate) fn find(
        place: &Place,
        options: &Options,
        client: &Client,
    ) -> Result<GoogleKeys, String> {
        let named = place.credentials_file.clone();
        let named =
            named.or_else(|| options.variable("GOOGLE_APPLICATION_CREDENTIALS").map(PathBuf::from));
        let source = match (place.credentials, named) {
            (Some(Given::Instance), _) | (None, None) => instance(place, options),
            (Some(Given::File) | None, Some(file)) => Some(Source::File(file)),
            (Some(Given::File), None) => None,
            (Some(_), _) => {
                return Err(
                    "for gs://, credentials= must be file, instance or anonymous".to_owned()
                );
            }
        };
        let source = source.ok_or_else(|| {
            format!("no credentials are configured; {ADVICE}; {}", super::OF_MACHINE)
        })?;
        let (client, kept) = (client.clone(), Renewed::default());
        Ok(GoogleKeys { source, client, kept, signer: Mutex::default() })
    }

    async fn fetch(&self) -> Result<Fresh<GcpCredential>, Failure> {
        match &self.source {
            Source::File(path) => {
                let signer = self.signer(path)?;
                let token = signer.get_credential().await;
                let failed = |error| {
                    Failure::Keys(format!("cannot sign requests with {}: {error}", path.display()))
                };
                let bearer = for_header(&token.map_err(failed)?.bearer, "the token")?;
                Ok(Fresh::of_file(GcpCredential { bearer }))
            }
            Source::Instance { url } => {
                let giver = Giver::near().map_err(|error| Failure::Keys(error.to_string()))?;
                let path = "computeMetadata/v1/instance/service-accounts/default/token";
                let header = [("metadata-flavor", "Google")];
                let answer = giver.ask(Method::GET, &format!("{url}/{path}"), &header).await;
                let (bearer, time) =
                    answer.and_then(|answer| token(&answer)).map_err(|failure| {
                        Failure::Keys(format!(
                            "no credentials are configured, and the instance metadata service \
                             at {url} provided none ({failure}); {ADVICE}"
                        ))
                    })?;
                Ok(Fresh::lasting(GcpCredential { bearer }, time))
            }
        }
    }

    /// What signs with a service account's key: the one from before, if the file is the same.
    fn signer(&self, path: &Path) -> Result<GcpCredentialProvider, Failure> {
        let text = read_file(path)?;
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
