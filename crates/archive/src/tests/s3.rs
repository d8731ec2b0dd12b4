//! S3, against a scripted server and against a real one. Both listen on loopback, and all credentials are explicit.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    path::Path,
    process::{Child, Command, Stdio},
    time::Instant,
};

use super::*;
use crate::{Selector, in_parallel, store::S3};

const SECRET: &str = "secret-of-the-test";

fn open(endpoint: &str, bucket: &str, more: &[(&str, &str)]) -> Result<Archive, Error> {
    let usual = [("AWS_ENDPOINT_URL", endpoint), ("AWS_ACCESS_KEY_ID", "test"), ("AWS_SECRET_ACCESS_KEY", SECRET)];
    let variables = usual.iter().chain(more).map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    Ok(Archive { store: Arc::new(S3::new(bucket, "eu/prod", variables.collect())?), ..Archive::in_memory() })
}

/// Gives these responses, each on its own connection. `REQUEST` in a body stands for the head of the request.
fn scripted(responses: Vec<(u16, &'static str)>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for (status, body) in responses {
            let (mut stream, _) = listener.accept().unwrap();
            let lines = BufReader::new(&stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty());
            let body = body.replace("REQUEST", &lines.collect::<String>());
            write!(stream, "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len())
                .unwrap();
        }
    });
    endpoint
}

#[test]
fn a_busy_service_is_asked_again() {
    let listing = "<ListBucketResult><CommonPrefixes><Prefix>eu/prod/a/</Prefix></CommonPrefixes></ListBucketResult>";
    let endpoint = scripted(vec![(503, "<Error><Code>SlowDown</Code></Error>"), (200, listing)]);
    assert_eq!(open(&endpoint, "b", &[]).unwrap().store.list(""), Ok(vec!["a".to_owned()]));
}

#[test]
fn a_refusal_is_permanent_and_does_not_repeat_the_credentials() {
    let echo = "<Error><Code>SignatureDoesNotMatch</Code><CanonicalRequest>REQUEST</CanonicalRequest></Error>";
    let endpoint = scripted(vec![(403, echo), (301, ""), (404, "<Error><Code>NoSuchBucket</Code></Error>")]);
    let archive = open(&endpoint, "b", &[("AWS_SESSION_TOKEN", "token-of-the-test")]).unwrap();
    for cure in ["SignatureDoesNotMatch; check the credentials", "set AWS_REGION", "create the bucket"] {
        let error = archive.list(None).unwrap_err();
        let shown = format!("{error} {archive:?}");
        assert!(!error.is_retryable() && shown.contains(cure) && !shown.contains("of-the-test"), "{shown}");
    }
}

#[test]
fn bad_settings_are_refused_before_any_request() {
    let refusal = |endpoint, more: &[_]| open(endpoint, "b", more).unwrap_err().to_string();
    for endpoint in ["127.0.0.1:9", "http://user:hunter2@127.0.0.1:9", "http://"] {
        assert_eq!(refusal(endpoint, &[]), "AWS_ENDPOINT_URL must be a URL such as https://s3.example.com");
    }
    for name in ["AWS_REGION", "AWS_SESSION_TOKEN", "AWS_CA_BUNDLE"] {
        assert!(refusal("http://127.0.0.1:9", &[(name, "two words")]).starts_with(name));
    }
}

/// A SeaweedFS server with the bucket `backups`. It ends with the test.
struct Seaweed {
    process: Child,
    endpoint: String,
}

impl Seaweed {
    fn start(folder: &Path) -> Self {
        let identities = format!(
            r#"{{"identities": [{{"name": "test", "actions": ["Admin", "Read", "Write", "List"],
                 "credentials": [{{"accessKey": "test", "secretKey": "{SECRET}"}}]}}]}}"#
        );
        std::fs::write(folder.join("s3.json"), identities).unwrap();
        let services =
            ["master", "volume", "filer", "s3"].map(|name| [format!("{name}.port"), format!("{name}.port.grpc")]);
        let listeners = [(); 8].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let ports = listeners.map(|listener| listener.local_addr().unwrap().port());
        let process = Command::new(std::env::var_os("WEED").expect("`cargo xtask s3` sets WEED"))
            .args(["server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-dir=.", "-s3", "-s3.config=s3.json"])
            .args(["-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=32", "-s3.port.iceberg=0"])
            .args(services.as_flattened().iter().zip(ports).map(|(option, port)| format!("-{option}={port}")))
            .args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"])
            .env_clear()
            .current_dir(folder)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let server = Self { process, endpoint: format!("http://127.0.0.1:{}", ports[6]) };
        let (archive, began) = (open(&server.endpoint, "backups", &[]).unwrap(), Instant::now());
        while let Err(error) = archive.store.put("ready", Bytes::from_static(b"yes")) {
            assert!(began.elapsed() < Duration::from_secs(180), "{error}");
            create_bucket(ports[4]);
            std::thread::sleep(Duration::from_millis(500));
        }
        server
    }
}

/// A bucket is a directory of the filer. This fails while the server starts.
fn create_bucket(filer_port: u16) {
    if let Ok(mut filer) = TcpStream::connect(("127.0.0.1", filer_port)) {
        let sent = filer.write_all(b"POST /buckets/backups/ HTTP/1.0\r\ncontent-length: 0\r\n\r\n");
        let _failed = sent.and_then(|()| filer.read_to_end(&mut Vec::new()));
    }
}

impl Drop for Seaweed {
    fn drop(&mut self) {
        let _ended = self.process.kill().and_then(|()| self.process.wait());
    }
}

#[test]
#[ignore = "`cargo xtask s3` runs it"]
fn backups_work_in_seaweedfs() {
    let folder = tempfile::tempdir().unwrap();
    let server = Seaweed::start(folder.path());
    let plain = open(&server.endpoint, "backups", &[]).unwrap();
    let archive = Archive { codec: Arc::new(Codec::with_keys(&new_key()).unwrap()), ..plain };
    let (old, mut new) = (Data::of(0..1000), Data::of(500..1500));
    new.blobs.push(noise(1, 9 << 20));
    let first = old.back_up(&mut archive.writer(CLUSTER).unwrap(), START_MS).unwrap();
    let mut writer = archive.writer(CLUSTER).unwrap();
    let second = new.back_up(&mut writer, START_MS + 1).unwrap();
    assert!(writer.uploaded_bytes() < (9 << 20) + 1_300_000);
    read(&archive, &first, &[&old]).unwrap();

    let pruned = writer.prune(START_MS + 1, Duration::ZERO).unwrap();
    assert!(pruned.backups == 1 && pruned.packs > 0, "{pruned:?}");
    assert!(matches!(read(&archive, &first, &[&old]), Err(Error::NotFound(_))));
    assert_eq!(archive.find(&Selector::Latest, None).as_ref(), Ok(&second));
    read(&archive, &second, &[&new]).unwrap();

    // A page of a listing has 1,000 keys.
    let (store, names) = (&archive.store, (0..1100).map(|number| format!("{number:04}")).collect::<Vec<_>>());
    for names in names.chunks(16) {
        in_parallel(names, |name| store.put(&format!("many/{name}"), Bytes::from_static(b"four")).unwrap());
    }
    assert_eq!(store.list("many").unwrap(), names);
    assert_eq!(store.sizes("many").unwrap().len(), names.len());
    let ranges = [1..3, 2..9, 7..9].map(|range| store.get("many/0000", Some(range)).unwrap());
    assert_eq!(ranges, [Some(Bytes::from_static(b"ou")), None, None]);
    store.delete("many/none").unwrap();

    let wrong = open(&server.endpoint, "backups", &[("AWS_SECRET_ACCESS_KEY", "wrong")]).unwrap();
    assert!(matches!(wrong.list(None), Err(Error::Settings(text)) if text.contains("check the credentials")));
    drop(server);
    assert!(new.back_up(&mut writer, START_MS + 2).unwrap_err().is_retryable());
}
