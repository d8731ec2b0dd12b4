//! `willow lock watch` and `willow item watch`.

use std::{fmt::Write as _, time::Duration};

use serde::{Serialize, de::DeserializeOwned};
use tokio::time::sleep;
use willow_api::{Id, KeyValues, event::Event, item::Item, lock::Lock};
use willow_client::{Error, Events};

use crate::output::{Format, Output, failure::Failure};

/// The pause before the next attempt if no server responds.
const PAUSE: Duration = Duration::from_secs(1);

/// A resource on one line.
pub(crate) trait Line {
    fn line(&self) -> String;
    /// The same for one that is gone.
    fn gone(id: Id, key_values: &KeyValues) -> String;
}

impl Line for Lock {
    fn line(&self) -> String {
        let mut line = self.key_values.to_string();
        match self.holders.first() {
            Some(holder) => {
                let owner = holder.owner.as_deref().unwrap_or("an unnamed client");
                let _ = write!(line, ": held by {owner} with token {}", holder.token);
            }
            None => line += ": not held",
        }
        if self.holding > 1 {
            let _ = write!(line, " and {} others", self.holding - 1);
        }
        if self.waiting > 0 {
            let _ = write!(line, ", {} waiting", self.waiting);
        }
        line
    }

    fn gone(_: Id, key_values: &KeyValues) -> String {
        format!("{key_values}: free")
    }
}

impl Line for Item {
    fn line(&self) -> String {
        let mut line = format!("{} {}: {}", self.id, self.key_values, self.state.as_str());
        if let Some(consumer) = &self.consumer {
            let _ = write!(line, " at {consumer}");
        }
        if let Some(reason) = &self.reason {
            let _ = write!(line, ", last failure: {reason}");
        }
        line
    }

    fn gone(id: Id, key_values: &KeyValues) -> String {
        format!("{id} {key_values}: removed")
    }
}

/// Prints events until the program is stopped. If the servers are away for a while, it continues afterwards.
pub(crate) async fn watch<T: Line + Serialize + DeserializeOwned>(
    mut events: Events<T>,
    output: &Output,
) -> Result<(), Failure> {
    let (mut has_started, mut is_anything_there) = (false, false);
    loop {
        let event = match events.next().await {
            Ok(event) => event,
            Err(error)
                if has_started && (error.retryable() || matches!(error, Error::Connection(_) | Error::TimedOut)) =>
            {
                eprintln!("note: {error}; retrying");
                sleep(PAUSE).await;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        if output.format() != Format::Table {
            output.json_line(&event)?;
        } else {
            match &event {
                Event::Changed { resource } => output.line(&resource.line())?,
                Event::Removed { id, key_values } => output.line(&T::gone(*id, key_values))?,
                Event::Reset if has_started => eprintln!("note: some changes were missed; this is the current state:"),
                Event::Ready if !is_anything_there => eprintln!("note: nothing matches now; waiting for it"),
                Event::Reset | Event::Ready => {}
            }
        }
        is_anything_there = !matches!(event, Event::Reset);
        has_started = true;
    }
}
