//! Objects in an S3 bucket. `object_store` signs the requests, retries them and follows the pages of listings.
//!
//! A pack is far below the 5 GB of a single `PUT`, so there are no multipart uploads to clean up. The signature covers the
//! SHA-256 of the body, so the service refuses an upload that was damaged on its way.

use std::{
    ops::Range,
    sync::{Arc, LazyLock, mpsc},
    time::Duration,
};

use bytes::Bytes;
use object_store::{
    ObjectStore, ObjectStoreExt, RetryConfig,
    aws::{AmazonS3, AmazonS3Builder},
    path::Path,
};
use tokio::runtime::Runtime;

use super::{
    Store,
    aws_settings::{Variables, resolve},
    https::Https,
};
use crate::Error;

/// A failed backup is repeated anyway, and an operator at a terminal wants to know soon.
const RETRIES: usize = 4;
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// Signing an upload takes milliseconds, which the threads that serve clients must not spend.
static RUNTIME: LazyLock<std::io::Result<Runtime>> = LazyLock::new(|| {
    tokio::runtime::Builder::new_multi_thread().worker_threads(1).thread_name("willow-s3").enable_time().build()
});

pub(crate) struct S3 {
    client: Arc<AmazonS3>,
    bucket: String,
    prefix: String,
}

/// Without the credentials.
impl std::fmt::Debug for S3 {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "s3://{}/{}", self.bucket, self.prefix)
    }
}

impl S3 {
    pub(crate) fn new(bucket: &str, prefix: &str, variables: Variables) -> Result<Self, Error> {
        let variables = resolve(variables)?;
        let mut builder = AmazonS3Builder::new();
        for (name, value) in variables.iter().filter(|(name, _)| name.starts_with("AWS_")) {
            check(name, value)?;
            if let Ok(key) = name.to_ascii_lowercase().parse() {
                builder = builder.with_config(key, value);
            }
        }
        let client = builder
            .with_bucket_name(bucket)
            .with_allow_http(true)
            // Not all compatible services have `DeleteObjects`.
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig { max_retries: RETRIES, retry_timeout: RETRY_TIMEOUT, ..RetryConfig::default() })
            .with_http_connector(Https::new(variables.get("AWS_CA_BUNDLE").map(String::as_str))?)
            .build()
            .map_err(|error| Error::Settings(format!("the AWS_* variables are not valid: {error}")))?;
        Ok(Self { client: Arc::new(client), bucket: bucket.to_owned(), prefix: prefix.to_owned() })
    }

    /// Runs requests about one path, and waits for them.
    fn run<T: Send + 'static, F: Future<Output = object_store::Result<T>> + Send + 'static>(
        &self,
        action: &str,
        path: &str,
        requests: impl FnOnce(Arc<AmazonS3>, Path) -> F,
    ) -> Result<T, Error> {
        let key = Path::from(format!("{}/{path}", self.prefix));
        let context = format!("cannot {action} s3://{}/{key}", self.bucket);
        let runtime = RUNTIME.as_ref().map_err(|error| Error::Storage(format!("{context}: {error}")))?;
        let (requests, (sender, receiver)) = (requests(Arc::clone(&self.client), key), mpsc::channel());
        runtime.spawn(async move { sender.send(requests.await).is_ok() });
        let result = receiver.recv().map_err(|_| Error::Storage(format!("{context}: the S3 client has failed")))?;
        result.map_err(|error| explain(&context, &error.to_string()))
    }
}

impl Store for S3 {
    fn put(&self, path: &str, bytes: Bytes) -> Result<(), Error> {
        self.run("write", path, |client, key| async move { client.put(&key, bytes.into()).await.map(drop) })
    }

    fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>, Error> {
        self.run("read", path, |client, key| async move {
            let length = range.as_ref().map(|range| range.end - range.start);
            let read = match range {
                Some(range) => client.get_range(&key, range).await,
                None => async { client.get(&key).await?.bytes().await }.await,
            };
            match read {
                Ok(bytes) => Ok(length.is_none_or(|length| length == bytes.len() as u64).then_some(bytes)),
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                Err(error) if error.to_string().contains("status code: 416") => Ok(None),
                Err(error) => Err(error),
            }
        })
    }

    fn list(&self, directory: &str) -> Result<Vec<String>, Error> {
        self.run("list", directory, |client, key| async move {
            let listed = client.list_with_delimiter(Some(&key)).await?;
            let paths = listed.objects.iter().map(|object| &object.location).chain(&listed.common_prefixes);
            Ok(paths.filter_map(Path::filename).map(str::to_owned).collect())
        })
    }

    fn sizes(&self, directory: &str) -> Result<Vec<(String, u64)>, Error> {
        self.run("list", directory, |client, key| async move {
            let objects = client.list_with_delimiter(Some(&key)).await?.objects;
            Ok(objects.iter().filter_map(|object| Some((object.location.filename()?.into(), object.size))).collect())
        })
    }

    fn delete(&self, path: &str) -> Result<(), Error> {
        self.run("delete", path, |client, key| async move {
            match client.delete(&key).await {
                Err(object_store::Error::NotFound { .. }) => Ok(()),
                deleted => deleted,
            }
        })
    }
}

/// Refuses a value that cannot be part of a request. Errors do not quote it.
fn check(name: &str, value: &str) -> Result<(), Error> {
    let is_url = || {
        let has_host = |url: http::Uri| url.authority().is_some_and(|host| !host.as_str().contains('@'));
        (value.starts_with("http://") || value.starts_with("https://")) && value.parse().is_ok_and(has_host)
    };
    let expected = match name {
        "AWS_ENDPOINT_URL" | "AWS_ENDPOINT_URL_S3" if !is_url() => "a URL such as https://s3.example.com",
        "AWS_REGION" if !value.bytes().all(|c| c.is_ascii_alphanumeric() || b"-_".contains(&c)) => {
            "a name such as eu-west-1"
        }
        "AWS_ACCESS_KEY_ID" | "AWS_SESSION_TOKEN" if !value.bytes().all(|c| c.is_ascii_graphic()) => {
            "one word of ASCII characters"
        }
        _ => return Ok(()),
    };
    Err(Error::Settings(format!("{name} must be {expected}")))
}

/// `object_store` has the status of a failed listing only in its text.
fn explain(context: &str, error: &str) -> Error {
    let cause = error.split_once("status code: ").or_else(|| error.split_once("HTTP error: ")).map_or(error, |it| it.1);
    let has = |texts: &[&str]| texts.iter().any(|text| cause.contains(text));
    let cure = if has(&["NoSuchBucket"]) {
        "create the bucket"
    } else if has(&["RequestTimeTooSkewed"]) {
        "set the clock of this machine"
    } else if has(&["redirect", "AuthorizationHeaderMalformed"]) || cause.starts_with("30") {
        "set AWS_REGION to the region of the bucket"
    } else if has(&["invalid peer certificate"]) {
        "check AWS_ENDPOINT_URL, or name the service's CA in AWS_CA_BUNDLE"
    } else if has(&["ExpiredToken", "InvalidToken"]) || cause.starts_with("401") || cause.starts_with("403") {
        "check the credentials; a server needs s3:ListBucket, s3:GetObject, s3:PutObject and s3:DeleteObject"
    } else {
        return Error::Storage(format!("{context}: {cause}; check the service, AWS_ENDPOINT_URL and AWS_REGION"));
    };
    Error::Settings(format!("{context}: {cause}; {cure}"))
}
