//! Backups of a model, in storage that fails on request.

mod overlap;
mod retention;
mod round_trip;
mod s3;

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use age::{pq::Identity, secrecy::ExposeSecret};
use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    Archive, Draft, Entry, Error, Part, Writer,
    catalog::{DAY_MS, HOUR_MS},
    codec::Codec,
    id_of,
    store::{Memory, Store},
};

const CLUSTER: &str = "000000000000000000000000000000a1";
const OTHER_CLUSTER: &str = "000000000000000000000000000000b2";
/// A midnight.
const START_MS: u64 = 20_000 * DAY_MS;
const MINUTE_MS: u64 = HOUR_MS / 60;
const WEEK: Duration = Duration::from_millis(7 * DAY_MS);

/// Bytes that cannot be compressed.
fn noise(seed: u64, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof().fill(&mut bytes);
    bytes
}

fn new_key() -> String {
    Identity::generate().to_string().expose_secret().to_owned()
}

/// What one part has.
#[derive(Clone, Default, PartialEq, Eq)]
struct Data {
    rows: Vec<u8>,
    blobs: Vec<Vec<u8>>,
}

impl Data {
    /// Blobs of 2 KB for these numbers, and rows that depend on them.
    fn of(numbers: Range<u64>) -> Self {
        let rows = numbers.clone().flat_map(|number| noise(!number, 200)).collect();
        Self { rows, blobs: numbers.map(|number| noise(number, 2000)).collect() }
    }

    /// The boundaries of the records depend on their position, as those of a snapshot do.
    fn records(&self) -> impl Iterator<Item = (Vec<u8>, &[u8])> {
        self.rows.chunks(5000).zip(0_u32..).map(|(body, number)| (number.to_le_bytes().to_vec(), body))
    }

    fn write(&self, draft: &mut Draft<'_>) -> Result<Part, Error> {
        let mut part = draft.part();
        self.records().try_for_each(|(head, body)| part.record(&head, body))?;
        for blob in &self.blobs {
            if !part.keep_blob(&id_of(blob)) {
                part.add_blob(blob)?;
            }
        }
        part.finish()
    }

    fn back_up(&self, writer: &mut Writer, time_ms: u64) -> Result<Entry, Error> {
        let mut draft = writer.begin(time_ms);
        self.write(&mut draft)?;
        draft.commit(b"contents", true)
    }
}

/// Reads a backup, which must fail or have exactly these parts.
fn read(archive: &Archive, entry: &Entry, parts: &[&Data]) -> Result<(), Error> {
    let mut reader = archive.read(entry)?;
    assert_eq!(reader.manifest().contents, b"contents");
    for part in parts {
        for (head, body) in part.records() {
            assert!(reader.next_record()? == Some([&head[..], body].concat()), "a record differs");
        }
        let ids: Vec<_> = part.blobs.iter().map(|blob| id_of(blob)).collect();
        let blobs = reader.blobs(&ids)?;
        assert!(blobs.iter().map(Option::as_deref).eq(part.blobs.iter().map(|blob| Some(&blob[..]))), "a blob differs");
    }
    assert!(reader.next_record()?.is_none());
    Ok(())
}

/// Gets the kind and the path of each request before it takes effect, and may fail it.
type Hook = Box<dyn FnMut(&str, &str) -> Result<(), Error> + Send>;

/// One client's view of a shared storage.
struct Hooked {
    memory: Arc<Memory>,
    hook: Mutex<Hook>,
}

impl std::fmt::Debug for Hooked {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Hooked")
    }
}

impl Store for Hooked {
    fn put(&self, path: &str, bytes: Bytes) -> Result<(), Error> {
        (self.hook.lock())("put", path)?;
        self.memory.put(path, bytes)
    }

    fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>, Error> {
        (self.hook.lock())("get", path)?;
        self.memory.get(path, range)
    }

    fn list(&self, directory: &str) -> Result<Vec<String>, Error> {
        (self.hook.lock())("list", directory)?;
        self.memory.list(directory)
    }

    fn sizes(&self, directory: &str) -> Result<Vec<(String, u64)>, Error> {
        (self.hook.lock())("list", directory)?;
        self.memory.sizes(directory)
    }

    fn delete(&self, path: &str) -> Result<(), Error> {
        (self.hook.lock())("delete", path)?;
        self.memory.delete(path)
    }
}

#[derive(Clone, Default)]
struct Storage(Arc<Memory>);

impl Storage {
    fn archive(&self) -> Archive {
        Archive { store: Arc::<Memory>::clone(&self.0), ..Archive::in_memory() }
    }

    fn with_keys(&self, keys: &str) -> Archive {
        Archive { codec: Arc::new(Codec::with_keys(keys).unwrap()), ..self.archive() }
    }

    fn writer(&self) -> Writer {
        self.archive().writer(CLUSTER).unwrap()
    }

    /// Passes all further requests of this writer to `hook`.
    fn hook(&self, writer: &mut Writer, hook: impl FnMut(&str, &str) -> Result<(), Error> + Send + 'static) {
        writer.archive.store = Arc::new(Hooked { memory: Arc::clone(&self.0), hook: Mutex::new(Box::new(hook)) });
    }

    fn objects(&self) -> BTreeMap<String, Bytes> {
        self.0.0.lock().clone()
    }

    /// The paths of the objects of one kind.
    fn paths(&self, kind: &str) -> Vec<String> {
        self.objects().into_keys().filter(|path| path.split('/').nth(1) == Some(kind)).collect()
    }

    fn bytes(&self) -> usize {
        self.objects().values().map(Bytes::len).sum()
    }

    fn has(&self, bytes: &[u8]) -> bool {
        self.objects().values().any(|object| object.windows(bytes.len()).any(|window| window == bytes))
    }
}

fn outage() -> Error {
    Error::Storage("outage".to_owned())
}
