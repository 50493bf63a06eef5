//! Parses the URL of a bucket: the location of the objects, and the connection settings. The URL
//! never contains credentials, and it is displayed without its parameters.

use std::{borrow::Cow, fmt, path::PathBuf, time::Duration};

use url::Url;

use crate::error::{Error, Kind};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Provider {
    /// Amazon S3 and compatible servers.
    S3,
    Google,
    Azure,
    /// A local or mounted directory.
    Directory,
}

/// The source of credentials that `credentials=` selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Given {
    Environment,
    File,
    /// A token that is exchanged for credentials, as with IRSA and workload identity.
    WebIdentity,
    /// The endpoint that EKS pod identity or ECS provides to a container.
    Container,
    Instance,
    /// Requests are not signed.
    Anonymous,
}

/// A parsed bucket URL. docs/operate/object-storage.md describes the parameters.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    pub(crate) provider: Provider,
    /// The bucket, which Azure calls a container. It is empty for a directory.
    pub(crate) bucket: String,
    /// The prefix of all names, without leading or trailing slashes. For a directory, it is the
    /// whole path.
    pub(crate) prefix: String,
    pub(crate) region: Option<String>,
    /// The server's URL, including its scheme.
    pub(crate) endpoint: Option<String>,
    /// Whether the bucket is named in the path instead of in the host name.
    pub(crate) path_style: Option<bool>,
    /// The CA bundle that verifies the server.
    pub(crate) ca: Option<PathBuf>,
    pub(crate) insecure_skip_verify: bool,
    /// The kind of server-side encryption.
    pub(crate) sse: Option<String>,
    pub(crate) kms_key: Option<String>,
    /// How long an operation may go without progress, not counting the allowance for its size, and
    /// for how long a request is retried.
    pub(crate) timeout: Duration,
    pub(crate) credentials: Option<Given>,
    pub(crate) credentials_file: Option<String>,
    /// The section of Amazon's credentials file.
    pub(crate) profile: Option<String>,
    pub(crate) account: Option<String>,
}

/// The default of `timeout=`.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

const S3: &[Provider] = &[Provider::S3];
const SERVERS: &[Provider] = &[Provider::S3, Provider::Google, Provider::Azure];

/// The URL parameters, and the providers that support each.
const SETTINGS: &[(&str, &[Provider])] = &[
    ("region", S3),
    ("endpoint", SERVERS),
    ("path-style", S3),
    ("ca", SERVERS),
    ("insecure-skip-verify", SERVERS),
    ("sse", S3),
    ("kms-key", S3),
    ("timeout", &[Provider::S3, Provider::Google, Provider::Azure, Provider::Directory]),
    ("credentials", SERVERS),
    ("credentials-file", SERVERS),
    ("profile", S3),
    ("account", &[Provider::Azure]),
];

/// The names that other tools use for the parameters. They are only suggested in errors.
const ALIASES: &[(&str, &str)] = &[
    ("endpoint-ca", "ca"),
    ("force-path-style", "path-style"),
    ("forcepathstyle", "path-style"),
    ("bucket-lookup-type", "path-style"),
    ("bucket-lookup", "path-style"),
    ("skip-verify", "insecure-skip-verify"),
    ("skip-ssl-verify", "insecure-skip-verify"),
    ("kms-key-id", "kms-key"),
    ("sse-kms-key-id", "kms-key"),
    ("server-side-encryption", "sse"),
    ("endpoint-url", "endpoint"),
    ("storage-account", "account"),
];

/// A parameter whose name contains one of these is taken to hold a secret.
const SECRETS: [&str; 6] = ["access-key", "accesskey", "secret", "token", "password", "sas"];

const FORMS: &str = "s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIR";

impl Place {
    pub(crate) fn parse(text: &str) -> Result<Place, Error> {
        Place::read(text).map_err(|why| {
            let shown = without_secrets(text);
            Error::new(Kind::Settings, format!("invalid backup URL \"{shown}\": {why}"))
        })
    }

    fn read(text: &str) -> Result<Place, String> {
        let location = text.split('?').next().unwrap_or_default();
        if location.split_once('&').is_some_and(|(_, rest)| rest.contains('=')) {
            let why = "the first parameter must follow a question mark; write %26 for an & that \
                       belongs to the path";
            return Err(why.to_owned());
        }
        let url = Url::parse(text).map_err(|error| match error {
            url::ParseError::RelativeUrlWithoutBase => format!("expected {FORMS}"),
            error => format!("{error}; expected {FORMS}"),
        })?;

        let provider = match url.scheme() {
            "s3" => Provider::S3,
            "gs" => Provider::Google,
            "az" => Provider::Azure,
            "file" => Provider::Directory,
            other => return Err(format!("unknown scheme {other}://; expected {FORMS}")),
        };
        if !url.username().is_empty() || url.password().is_some() {
            let why = "the URL must not contain credentials; set them in environment variables (such \
                 as AWS_ACCESS_KEY_ID) or in a file";
            return Err(why.to_owned());
        }
        if url.port().is_some() {
            return Err("use endpoint= to specify a server and port".to_owned());
        }
        let (bucket, prefix) = Place::location(provider, &url)?;

        let mut place = Place {
            provider,
            bucket,
            prefix,
            region: None,
            endpoint: None,
            path_style: None,
            ca: None,
            insecure_skip_verify: false,
            sse: None,
            kms_key: None,
            timeout: TIMEOUT,
            credentials: None,
            credentials_file: None,
            profile: None,
            account: None,
        };
        for (name, value) in url.query_pairs() {
            place.set(&name, value)?;
        }

        if place.kms_key.is_some() && !place.sse.as_deref().is_some_and(|sse| sse.contains("kms")) {
            return Err("kms-key= requires sse=aws:kms".to_owned());
        }
        Ok(place)
    }

    /// Returns the bucket and the prefix of a URL.
    fn location(provider: Provider, url: &Url) -> Result<(String, String), String> {
        let host = url.host_str().unwrap_or_default();
        let path = decode(url.path())?;
        let (bucket, prefix) = match provider {
            Provider::Directory if !host.is_empty() => {
                return Err("a directory URL has three slashes: file:///DIR".to_owned());
            }
            Provider::Directory => (String::new(), path),
            _ if host.is_empty() => {
                return Err(format!("the bucket name is missing; expected {FORMS}"));
            }
            _ => (host.to_owned(), path),
        };

        let prefix =
            prefix.split('/').filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/");
        if prefix.split('/').any(|part| part == "." || part == "..") {
            return Err("the path must not contain . or .. components".to_owned());
        }
        Ok((bucket, prefix))
    }

    fn set(&mut self, name: &str, value: Cow<'_, str>) -> Result<(), String> {
        let providers =
            SETTINGS.iter().find(|(known, _)| *known == name).map(|(_, providers)| *providers);
        if !providers.is_some_and(|providers| providers.contains(&self.provider)) {
            return Err(self.unknown(name));
        }
        if value.is_empty() {
            return Err(format!("{name}= has no value"));
        }

        let text = || Some(value.clone().into_owned());
        match name {
            "region" => self.region = text(),
            "endpoint" => self.endpoint = Some(endpoint(&value)?),
            "path-style" => self.path_style = Some(truth(name, &value)?),
            "ca" => self.ca = text().map(PathBuf::from),
            "insecure-skip-verify" => self.insecure_skip_verify = truth(name, &value)?,
            "sse" if ["AES256", "aws:kms", "aws:kms:dsse"].contains(&&*value) => self.sse = text(),
            "sse" => return Err("sse= must be AES256, aws:kms or aws:kms:dsse".to_owned()),
            "kms-key" => self.kms_key = text(),
            "timeout" => self.timeout = time(&value)?,
            "credentials" => self.credentials = Some(given(&value)?),
            "credentials-file" => self.credentials_file = text(),
            "profile" => self.profile = text(),
            "account" => self.account = text(),
            _ => return Err(self.unknown(name)),
        }
        Ok(())
    }

    /// Returns the error for an unknown parameter. It never includes the value.
    fn unknown(&self, name: &str) -> String {
        let lower = name.to_lowercase().replace('_', "-");
        if SECRETS.iter().any(|part| lower.contains(part)) {
            return format!(
                "the URL must not contain {name}; set credentials in environment variables \
                 (such as AWS_ACCESS_KEY_ID) or in the file given by credentials-file="
            );
        }
        if lower == "insecure" {
            return "unknown parameter insecure; use endpoint=http://HOST to connect without TLS, \
                 or insecure-skip-verify=true to skip certificate verification"
                .to_owned();
        }

        let supported =
            || SETTINGS.iter().filter(|(_, providers)| providers.contains(&self.provider));
        let alias = ALIASES.iter().find(|(alias, _)| *alias == lower).map(|(_, name)| *name);
        let alias = alias.filter(|alias| supported().any(|(name, _)| name == alias));
        let likeness = |known: &str| strsim::normalized_damerau_levenshtein(&lower, known);
        let near =
            supported().map(|(known, _)| *known).max_by(|a, b| likeness(a).total_cmp(&likeness(b)));
        let near = alias.or(near.filter(|near| likeness(near) > 0.5));

        match near {
            Some(near) => format!("unknown parameter {name}; did you mean {near}?"),
            None => {
                let all = supported().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
                format!("unknown parameter {name}; the valid parameters are: {all}")
            }
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = match self.provider {
            Provider::S3 => "s3",
            Provider::Google => "gs",
            Provider::Azure => "az",
            Provider::Directory => "file",
        };
        write!(f, "{scheme}://{}", self.bucket)?;
        if self.prefix.is_empty() { Ok(()) } else { write!(f, "/{}", self.prefix) }
    }
}

/// Returns the part of an invalid URL that is safe to show. Credentials can contain any character,
/// so only the scheme is shown if there is an `@`.
fn without_secrets(text: &str) -> String {
    match text.split_once("://") {
        Some((scheme, _)) if text.contains('@') => format!("{scheme}://..."),
        None if text.contains('@') => "...".to_owned(),
        _ => text.split(['?', '#', '&']).next().unwrap_or_default().to_owned(),
    }
}

fn decode(path: &str) -> Result<String, String> {
    let bytes = go_text::escape::unescape(path, go_text::escape::Part::Path)?;
    String::from_utf8(bytes).map_err(|_| "the path is not valid UTF-8".to_owned())
}

/// Validates `endpoint=`, whose scheme defaults to `https`.
fn endpoint(value: &str) -> Result<String, String> {
    let full = if value.contains("://") { value.to_owned() } else { format!("https://{value}") };
    let usable = Url::parse(&full).ok().filter(|url| {
        ["http", "https"].contains(&url.scheme())
            && url.has_host()
            && url.username().is_empty()
            && url.password().is_none()
            && url.query().is_none()
    });
    let usable = usable.ok_or("endpoint= must be http://HOST:PORT or https://HOST:PORT")?;
    Ok(usable.as_str().trim_end_matches('/').to_owned())
}

fn truth(name: &str, value: &str) -> Result<bool, String> {
    go_text::number::truth(value).ok_or_else(|| format!("{name}= must be true or false"))
}

fn time(value: &str) -> Result<Duration, String> {
    let time = go_text::duration::parse(value)
        .map_err(|_| "timeout= must be a duration such as 30s or 2m".to_owned())?;
    match time >= Duration::from_millis(100) {
        true => Ok(time),
        false => Err("timeout= must be at least 100ms".to_owned()),
    }
}

fn given(value: &str) -> Result<Given, String> {
    let given = match value {
        "environment" => Given::Environment,
        "file" => Given::File,
        "web-identity" => Given::WebIdentity,
        "container" => Given::Container,
        "instance" => Given::Instance,
        "anonymous" => Given::Anonymous,
        _ => {
            let all = "environment, file, web-identity, container, instance or anonymous";
            return Err(format!("credentials= must be {all}"));
        }
    };
    Ok(given)
}

#[cfg(test)]
mod tests;
