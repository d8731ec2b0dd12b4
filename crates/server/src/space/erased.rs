//! Operations and reads as trait objects. With these, the path of restricted callers is compiled once, and not for each
//! of about 90 types.

use willow_core::{Command, Operation, Read, ReadReply};

use crate::{
    app::reply_to,
    reply::Failure,
    visibility::{Restrict, RestrictRead, Visibility},
};

/// An operation of any type.
pub(super) trait ErasedOperation: Restrict {
    fn to_command(&self) -> Command;

    fn into_command(self: Box<Self>) -> Command;
}

impl<O: Operation + Restrict + Clone> ErasedOperation for O {
    fn to_command(&self) -> Command {
        self.clone().into()
    }

    fn into_command(self: Box<Self>) -> Command {
        (*self).into()
    }
}

/// A read of any type, and its reply.
pub(super) trait ErasedRead: Send {
    fn operation(&mut self) -> &mut dyn Restrict;

    fn to_read(&self) -> Read;

    /// Takes the reply to the read, or to the last lookahead. Returns the next lookahead, if one is needed.
    ///
    /// If only hidden resources follow a page, it becomes the last one. Otherwise, its token would reveal that they exist.
    fn accept(&mut self, reply: ReadReply) -> Result<Option<Read>, Failure>;

    /// See [`RestrictRead::clean`].
    fn clean(&mut self, visibility: &Visibility<'_>);
}

/// A read of the type `R` that is in progress.
pub(super) struct Paging<R: RestrictRead> {
    /// The original read at first, and then the last lookahead.
    read: R,
    /// The reply to the original read.
    page: Option<R::Reply>,
}

impl<R: RestrictRead> Paging<R> {
    pub(super) fn new(read: R) -> Self {
        Self { read, page: None }
    }

    pub(super) fn into_reply(self) -> Result<R::Reply, Failure> {
        self.page.ok_or_else(|| Failure::unexpected(&"a read without a reply"))
    }
}

impl<R: RestrictRead + Clone> ErasedRead for Paging<R> {
    fn operation(&mut self) -> &mut dyn Restrict {
        &mut self.read
    }

    fn to_read(&self) -> Read {
        self.read.clone().into()
    }

    fn accept(&mut self, reply: ReadReply) -> Result<Option<Read>, Failure> {
        let reply = reply_to::<R>(reply)?;
        let next = self.read.after(&reply);
        match &mut self.page {
            None => self.page = Some(reply),
            Some(_) if !R::is_empty(&reply) => return Ok(None),
            Some(page) if next.is_none() => R::end(page),
            Some(_) => {}
        }
        Ok(next.map(|next| {
            self.read = next;
            self.to_read()
        }))
    }

    fn clean(&mut self, visibility: &Visibility<'_>) {
        if let Some(page) = &mut self.page {
            R::clean(page, visibility);
        }
    }
}
