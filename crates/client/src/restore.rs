//! Restores a space of a backup into the running cluster.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use futures_util::stream;
use http::Method;
use http_body_util::StreamBody;
use hyper::body::Frame;
use tokio::{fs::File, io::AsyncReadExt as _};
use willow_api::{
    path::segment,
    restore::{RestoreEvent, RestoredSpace},
};

use crate::{
    Client, Error,
    transport::{Call, connection::Download, decode},
};

/// The size in which a file is read.
const PIECE_BYTES: usize = 256 << 10;
/// How often the progress of an upload is reported.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);

/// Where the backup of a restore is.
#[derive(Clone, Copy, Debug)]
pub enum BackupSource<'a> {
    /// In this file, which is uploaded.
    File(&'a Path),
    /// In the backup storage of the server. The text is an id, `latest`, or a time in RFC 3339 for the last backup until then.
    Storage(&'a str),
}

impl Client {
    /// Restores the space `space` of a backup, with its partitions and isolated queues, as a new space `name`. Returns when it can be
    /// used. Meanwhile, `progress` gets a text for people whenever that changes. Dropping the future cancels the restore.
    ///
    /// # Errors
    /// `ALREADY_EXISTS` if the name is taken, `SPACE_NOT_FOUND` if the backup lacks the space, and `INVALID_PARAMETER` if the backup
    /// cannot be used. For others, see [`Error`]. The call is not retried once the restore has begun.
    pub async fn restore_space(
        &self,
        source: BackupSource<'_>,
        space: &str,
        name: &str,
        mut progress: impl FnMut(&str) + Send,
    ) -> Result<RestoredSpace, Error> {
        let mut path = format!("/v1/cluster/restore?space={}&name={}", segment(space), segment(name));
        let file = match source {
            BackupSource::File(file) => Some(open(file).await?),
            BackupSource::Storage(backup) => {
                path += &format!("&backup={}", segment(backup));
                None
            }
        };
        // This also finds a server that works. One that refuses an upload may close the connection before its reason is read.
        self.read::<()>(Call::new(Method::POST, format!("{path}&check_only=true"))).await?;
        let call = Call::new(Method::POST, path);
        let events = match file {
            Some(file) => self.upload(&call, file, &mut progress).await?,
            None => {
                self.inner.transport.open(&call, self.inner.options.timeout).await.map_err(|failed| failed.error)?
            }
        };
        self.follow_restore(events, progress).await
    }

    /// Fails if the server takes nothing for as long as the timeout.
    async fn upload(
        &self,
        call: &Call,
        file: File,
        progress: &mut (impl FnMut(&str) + Send),
    ) -> Result<Download, Error> {
        let sent = Arc::new(AtomicU64::new(0));
        let pieces = stream::try_unfold((file, Arc::clone(&sent)), |(mut file, sent)| async move {
            let mut piece = BytesMut::with_capacity(PIECE_BYTES);
            let bytes = file.read_buf(&mut piece).await?;
            sent.fetch_add(bytes as u64, Ordering::Relaxed);
            Ok::<_, std::io::Error>((bytes > 0).then(|| (Frame::data(piece.freeze()), (file, sent))))
        });
        let mut uploading = std::pin::pin!(self.inner.transport.upload(call, StreamBody::new(Box::pin(pieces))));
        let (mut reported, mut stalled) = (0, Duration::ZERO);
        while stalled < self.inner.options.timeout {
            if let Ok(response) = tokio::time::timeout(PROGRESS_EVERY, &mut uploading).await {
                return response;
            }
            let bytes = sent.load(Ordering::Relaxed);
            stalled = if bytes == reported { stalled + PROGRESS_EVERY } else { Duration::ZERO };
            if std::mem::replace(&mut reported, bytes) >> 20 != bytes >> 20 {
                progress(&format!("uploading the backup: {} MiB", bytes >> 20));
            }
        }
        Err(Error::TimedOut)
    }

    async fn follow_restore(
        &self,
        mut events: Download,
        mut progress: impl FnMut(&str) + Send,
    ) -> Result<RestoredSpace, Error> {
        let (mut unread, mut said) = (BytesMut::new(), String::new());
        loop {
            while let Some(end) = unread.iter().position(|byte| *byte == b'\n') {
                match decode(&unread.split_to(end + 1))? {
                    RestoreEvent { restored: Some(restored), .. } => return Ok(restored),
                    RestoreEvent { error: Some(problem), .. } => return Err(Error::Refused(problem)),
                    RestoreEvent { progress: Some(text), .. } if text != said => {
                        progress(&text);
                        said = text;
                    }
                    RestoreEvent { .. } => {}
                }
            }
            let next = tokio::time::timeout(self.inner.options.timeout, events.next()).await;
            let piece: Option<Bytes> = next.map_err(|_| Error::TimedOut)??;
            let ended = || Error::Connection("closed before the restore was complete".to_owned());
            unread.extend_from_slice(&piece.ok_or_else(ended)?);
        }
    }
}

async fn open(path: &Path) -> Result<File, Error> {
    let unreadable = |why: String| Error::BadOption(format!("{}: {why}", path.display()));
    let file = File::open(path).await.map_err(|error| unreadable(error.to_string()))?;
    match file.metadata().await {
        Ok(metadata) if metadata.is_dir() => Err(unreadable("this is a directory, and not a backup file".to_owned())),
        _ => Ok(file),
    }
}
