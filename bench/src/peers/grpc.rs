//! Calls of gRPC, prepared like those of the other servers.

use anyhow::{bail, ensure};
use tokio::io::AsyncWriteExt;

use crate::jobs::socket::Connection;

impl Connection {
    /// Starts HTTP/2, with a flow-control window large enough for all responses of a measurement.
    pub(crate) async fn start_http2(&mut self) -> anyhow::Result<()> {
        let mut start = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        start.extend(frame(SETTINGS, 0, 0, &[]));
        let room = (i32::MAX - 65_535).to_be_bytes();
        start.extend(frame(WINDOW_UPDATE, 0, 0, &room));
        Ok(self.stream.write_all(&start).await?)
    }

    /// Sends a call of gRPC, and waits for the end of the reply.
    pub(crate) async fn grpc(&mut self, call: &mut GrpcCall, stream: u32) -> anyhow::Result<()> {
        call.set_stream(stream);
        self.stream.write_all(&call.frames).await?;
        let mut has_message = false;
        loop {
            while let Some(length) = complete_frame(&self.received) {
                let (kind, flags) = (self.received[3], self.received[4]);
                let is_reply = self.received[5..9] == stream.to_be_bytes();
                let answer = (flags & ACK == 0).then(|| match kind {
                    SETTINGS => Some(frame(SETTINGS, ACK, 0, &[])),
                    PING => Some(frame(PING, ACK, 0, &self.received[9..length])),
                    _ => None,
                });
                self.received.drain(..length);
                if let Some(answer) = answer.flatten() {
                    self.stream.write_all(&answer).await?;
                }
                match kind {
                    GO_AWAY | RESET if is_reply || kind == GO_AWAY => bail!("the server has ended the call"),
                    DATA if is_reply => has_message = true,
                    HEADERS if is_reply && flags & END_STREAM != 0 => {
                        // A rejected call has no message.
                        ensure!(has_message, "the server has refused the call");
                        return Ok(());
                    }
                    _ => {}
                }
            }
            self.receive().await?;
        }
    }
}

/// Types of HTTP/2 frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GO_AWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
/// Flags of HTTP/2 frames.
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// The two frames of a call of gRPC.
pub(crate) struct GrpcCall {
    frames: Vec<u8>,
    /// The offset of the second frame.
    data: usize,
}

impl GrpcCall {
    /// A call of `path`, such as `/v3lockpb.Lock/Lock`, with an encoded message.
    pub(crate) fn new(path: &str, message: &[u8]) -> anyhow::Result<Self> {
        // `:method: POST` and `:scheme: http` are in the static table of HPACK, as are the names of the next two.
        let mut headers = vec![0x83, 0x86];
        let mut header = |name: &[u8], value: &str| {
            headers.extend(name);
            headers.push(u8::try_from(value.len())?);
            headers.extend(value.as_bytes());
            anyhow::Ok(())
        };
        header(&[0x04], path)?;
        header(&[0x01], "localhost")?;
        header(b"\x00\x0ccontent-type", "application/grpc")?;
        header(b"\x00\x02te", "trailers")?;
        let mut body = vec![0];
        body.extend(u32::try_from(message.len())?.to_be_bytes());
        body.extend(message);
        let mut frames = frame(HEADERS, END_HEADERS, 0, &headers);
        let data = frames.len();
        frames.extend(frame(DATA, END_STREAM, 0, &body));
        Ok(Self { frames, data })
    }

    fn set_stream(&mut self, stream: u32) {
        for begin in [0, self.data] {
            self.frames[begin + 5..begin + 9].copy_from_slice(&stream.to_be_bytes());
        }
    }
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let mut frame = (payload.len() as u32).to_be_bytes()[1..].to_vec();
    frame.extend([kind, flags]);
    frame.extend(stream.to_be_bytes());
    frame.extend(payload);
    frame
}

/// The length of the first frame, if all of it is there.
fn complete_frame(received: &[u8]) -> Option<usize> {
    let &[high, middle, low, ..] = received else { return None };
    let length = 9 + u32::from_be_bytes([0, high, middle, low]) as usize;
    (received.len() >= length).then_some(length)
}
