//! What a command wrote to stderr last. It often says why the command has failed.

use std::{
    io::Write as _,
    sync::{Arc, Mutex},
    time::Duration,
};

use anstream::adapter::strip_str;
use tokio::{
    io::AsyncReadExt as _,
    process::ChildStderr,
    task::{JoinHandle, spawn_blocking},
    time::timeout,
};
use willow_model::limits::TRACEBACK_BYTES;

/// Bytes that are read at once.
const BUFFER: usize = 4096;
/// How long to wait for the rest after the command has ended. A process that it has left running may keep stderr open.
const PATIENCE: Duration = Duration::from_secs(1);

/// Copies the stderr of a command to ours, and keeps the end of it.
pub(crate) struct StderrTail {
    bytes: Arc<Mutex<Vec<u8>>>,
    copying: JoinHandle<()>,
}

impl StderrTail {
    pub(crate) fn of(stderr: ChildStderr) -> Self {
        let bytes = Arc::default();
        let copying = tokio::spawn(copy(stderr, Arc::clone(&bytes)));
        Self { bytes, copying }
    }

    /// The last lines, without colours. The command must have ended.
    pub(crate) async fn text(self) -> String {
        // If a process still has stderr, copying goes on.
        let _in_time = timeout(PATIENCE, self.copying).await;
        self.bytes.lock().map(|bytes| strip_str(&String::from_utf8_lossy(&bytes)).to_string()).unwrap_or_default()
    }
}

async fn copy(mut stderr: ChildStderr, kept: Arc<Mutex<Vec<u8>>>) {
    let mut buffer = [0; BUFFER];
    while let Ok(read @ 1..) = stderr.read(&mut buffer).await {
        if let Ok(mut kept) = kept.lock() {
            kept.extend_from_slice(&buffer[..read]);
            let old = kept.len().saturating_sub(TRACEBACK_BYTES);
            kept.drain(..old);
        }
        // A terminal can make us wait. Heartbeats must go on in this time. And if our stderr has no reader any more, the
        // command must still be able to write.
        let chunk = buffer[..read].to_vec();
        let _written = spawn_blocking(move || std::io::stderr().write_all(&chunk)).await;
    }
}

/// The end of the text on one line, without colours and control characters.
pub(crate) fn last_lines(bytes: &[u8], max_bytes: usize) -> String {
    let text = String::from_utf8_lossy(bytes);
    let text = strip_str(&text).to_string();
    let lines = text.split(['\n', '\r']).map(|line| line.replace(char::is_control, " "));
    let lines: Vec<String> = lines.map(|line| line.trim().to_owned()).filter(|line| !line.is_empty()).collect();
    let text = lines.join(" | ");
    if text.len() <= max_bytes {
        return text;
    }
    let begin = text.len() + '…'.len_utf8() - max_bytes;
    let begin = (begin..=text.len()).find(|at| text.is_char_boundary(*at)).unwrap_or(text.len());
    format!("…{}", &text[begin..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_lines_are_plain_text() {
        let shown = |bytes: &[u8]| last_lines(bytes, 40);
        assert_eq!(shown(b""), "");
        assert_eq!(
            shown(b"\x1b[31merror\x1b[0m: no\tnetwork\r\n\n  at build.sh:3\n"),
            "error: no network | at build.sh:3"
        );
        assert_eq!(shown(b"10%\r20%\r\x07done\xff"), "10% | 20% | done\u{fffd}");
    }

    #[test]
    fn a_long_text_loses_its_beginning() {
        let text = "ä".repeat(100) + "\nthe end";
        for max_bytes in 20..30 {
            let shown = last_lines(text.as_bytes(), max_bytes);
            assert!(shown.len() <= max_bytes && shown.len() + 2 > max_bytes, "{shown}");
            assert!(shown.starts_with("…ä") && shown.ends_with("ä | the end"), "{shown}");
        }
    }
}
