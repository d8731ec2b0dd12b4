//! The queue of frames that wait to be written to a connection. One write sends many frames.

use std::{collections::VecDeque, io, io::IoSlice};

use bytes::{Buf, Bytes, BytesMut};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncWrite, AsyncWriteExt},
    sync::{Notify, Semaphore},
};

use crate::{
    frame::{HEADER_BYTES, Header, Kind},
    settings::{MAX_CONTROL_BYTES, MAX_QUEUED_BYTES},
    traffic::Traffic,
};

/// Payloads up to this length are copied next to their header. Longer ones are written from their own memory.
const COPIED_BYTES: usize = 8 << 10;

/// The connection accepts no more frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Closed;

/// Reserved space in the queue for one frame.
#[derive(Debug)]
pub(crate) struct Reservation {
    bytes: u32,
}

#[derive(Debug)]
pub(crate) struct Outbox {
    queue: Mutex<Queue>,
    filled: Notify,
    capacity: Semaphore,
}

#[derive(Debug, Default)]
struct Queue {
    parts: VecDeque<Bytes>,
    /// Small frames after `parts`.
    tail: BytesMut,
    /// Reserved bytes of these frames.
    reserved: usize,
    /// Bytes of control frames, which reserve no space.
    control: usize,
    ping: bool,
    pong: bool,
    /// Number of batches that the writer has taken. Frames in them may have been sent.
    taken: u64,
    /// The writer is writing a batch.
    writing: bool,
    /// The peer does not read.
    overflowed: bool,
    closed: bool,
}

/// Frames that are being written to the socket.
#[derive(Debug)]
struct Batch {
    parts: VecDeque<Bytes>,
    reserved: usize,
}

impl Outbox {
    pub(crate) fn new() -> Self {
        Self { queue: Mutex::default(), filled: Notify::new(), capacity: Semaphore::new(MAX_QUEUED_BYTES) }
    }

    /// Waits until there is space for a payload of `length` bytes.
    pub(crate) async fn reserve(&self, length: usize) -> Result<Reservation, Closed> {
        let bytes = (length + HEADER_BYTES).min(MAX_QUEUED_BYTES);
        let bytes = u32::try_from(bytes).map_err(|_| Closed)?;
        self.capacity.acquire_many(bytes).await.map_err(|_| Closed)?.forget();
        Ok(Reservation { bytes })
    }

    /// Returns space that was not used.
    pub(crate) fn give_back(&self, reservation: Reservation) {
        self.capacity.add_permits(reservation.bytes as usize);
    }

    /// Queues a frame, and returns the number of its batch.
    pub(crate) fn push(&self, kind: Kind, id: u64, payload: Bytes, reservation: Reservation) -> Result<u64, Closed> {
        let mut queue = self.queue.lock();
        if queue.closed {
            return Err(Closed);
        }
        queue.reserved += reservation.bytes as usize;
        queue.add(kind, id, payload);
        let batch = queue.taken;
        drop(queue);
        self.filled.notify_one();
        Ok(batch)
    }

    /// Queues a small frame without waiting for space. If too many of them pile up, the connection ends.
    pub(crate) fn push_control(&self, kind: Kind, id: u64, reason: &'static str) {
        let mut queue = self.queue.lock();
        if queue.closed {
            return;
        }
        queue.control += HEADER_BYTES + reason.len();
        queue.overflowed |= queue.control > MAX_CONTROL_BYTES;
        if !queue.overflowed {
            queue.add(kind, id, Bytes::from_static(reason.as_bytes()));
        }
        drop(queue);
        self.filled.notify_one();
    }

    /// Sends a ping.
    pub(crate) fn ping(&self) {
        self.queue.lock().ping = true;
        self.filled.notify_one();
    }

    /// Answers a ping. Several pings get a single answer if they arrive together.
    pub(crate) fn pong(&self) {
        self.queue.lock().pong = true;
        self.filled.notify_one();
    }

    /// Whether there is data that the peer has not accepted yet.
    pub(crate) fn is_writing(&self) -> bool {
        let queue = self.queue.lock();
        queue.writing || !queue.is_empty()
    }

    /// Accepts no more frames. Returns a batch number: frames in earlier batches may have been sent, others have not.
    pub(crate) fn close(&self) -> u64 {
        let mut queue = self.queue.lock();
        queue.closed = true;
        self.capacity.close();
        queue.taken
    }

    /// Writes queued frames until the connection fails. If `busy` says that more frames are likely to come at once, it
    /// first gives other tasks a turn, so that one write takes more frames.
    pub(crate) async fn write_to<W: AsyncWrite + Unpin>(
        &self,
        to: &mut W,
        traffic: &Traffic,
        busy: impl Fn() -> bool,
    ) -> io::Error {
        loop {
            self.filled.notified().await;
            if busy() {
                tokio::task::yield_now().await;
            }
            while let Some(batch) = self.take() {
                if let Err(error) = self.write(batch, to, traffic).await {
                    return error;
                }
            }
            if self.queue.lock().overflowed {
                return io::Error::new(io::ErrorKind::TimedOut, "the peer does not read what is sent to it");
            }
        }
    }

    fn take(&self) -> Option<Batch> {
        let mut queue = self.queue.lock();
        if queue.is_empty() || queue.closed {
            queue.writing = false;
            return None;
        }
        queue.writing = true;
        queue.taken += 1;
        for (kind, wanted) in [(Kind::Ping, queue.ping), (Kind::Pong, queue.pong)] {
            if wanted {
                queue.add(kind, 0, Bytes::new());
            }
        }
        (queue.ping, queue.pong, queue.control) = (false, false, 0);
        queue.close_tail();
        Some(Batch { parts: std::mem::take(&mut queue.parts), reserved: std::mem::take(&mut queue.reserved) })
    }

    async fn write<W: AsyncWrite + Unpin>(&self, mut batch: Batch, to: &mut W, traffic: &Traffic) -> io::Result<()> {
        while batch.has_remaining() {
            let written = to.write_buf(&mut batch).await?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            traffic.written(written);
        }
        to.flush().await?;
        self.capacity.add_permits(batch.reserved);
        Ok(())
    }
}

impl Queue {
    fn is_empty(&self) -> bool {
        self.parts.is_empty() && self.tail.is_empty() && !self.ping && !self.pong
    }

    fn add(&mut self, kind: Kind, id: u64, payload: Bytes) {
        Header { kind, id, length: payload.len() }.write(&mut self.tail);
        if payload.len() <= COPIED_BYTES {
            self.tail.extend_from_slice(&payload);
        } else {
            self.close_tail();
            self.parts.push_back(payload);
        }
    }

    fn close_tail(&mut self) {
        if !self.tail.is_empty() {
            let frames = self.tail.split().freeze();
            self.parts.push_back(frames);
        }
    }
}

impl Buf for Batch {
    fn remaining(&self) -> usize {
        self.parts.iter().map(Bytes::len).sum()
    }

    fn has_remaining(&self) -> bool {
        // No part is empty.
        !self.parts.is_empty()
    }

    fn chunk(&self) -> &[u8] {
        self.parts.front().map_or(&[], |part| part)
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let mut filled = 0;
        for (slice, part) in slices.iter_mut().zip(&self.parts) {
            *slice = IoSlice::new(part);
            filled += 1;
        }
        filled
    }

    fn advance(&mut self, mut count: usize) {
        while count > 0 {
            let Some(part) = self.parts.front_mut() else { return };
            if count < part.len() {
                part.advance(count);
                return;
            }
            count -= part.len();
            self.parts.pop_front();
        }
    }
}
