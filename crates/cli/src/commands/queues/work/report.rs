//! What a command tells its worker besides its exit code: JSON lines, appended to the file `$WILLOW_REPORT`.

use std::{fs::OpenOptions, io::Write as _, path::Path, sync::Once, time::Duration};

use serde::{Deserialize, Deserializer, Serialize};
use willow_api::{Costs, Id, item::RawJson, limiter::Signal};
use willow_client::{Item, SignalReport, WorkEnd};
use willow_model::limits::{OUTPUT_BYTES, UNITS, WEIGHT_UNIT};

use crate::{
    args::costs,
    output::{failure::Failure, human_ms},
};

pub(super) const VARIABLE: &str = "WILLOW_REPORT";
/// The longest delay that the API accepts.
const SNOOZE_MAX_MS: u64 = 366 * 24 * 60 * 60 * 1000;

/// One line. A later outcome, or a later amount of a unit, replaces the earlier one.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Report {
    /// Without it, the line applies to each item.
    pub(crate) item: Option<Id>,
    pub(crate) used: Costs,
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "even_null")]
    pub(crate) output: Option<RawJson>,
    pub(crate) error: Option<String>,
    pub(crate) give_up: bool,
    pub(crate) snooze_ms: Option<u64>,
    pub(crate) pause_key: Option<String>,
    /// Without another outcome in the same line, it snoozes the item.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) signal: Option<Signal>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) retry_after_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) signal_rule: Option<String>,
}

fn even_null<'de, D: Deserializer<'de>>(json: D) -> Result<Option<RawJson>, D::Error> {
    RawJson::deserialize(json).map(Some)
}

impl Report {
    /// Sends this from a command to its worker.
    pub(crate) fn append(&self) -> Result<(), Failure> {
        let line = serde_json::to_string(self).map_err(anyhow::Error::from)? + "\n";
        let file = OpenOptions::new().append(true).open(variable(VARIABLE)?);
        file.and_then(|mut file| file.write_all(line.as_bytes()))
            .map_err(|error| anyhow::anyhow!("cannot write to ${VARIABLE}: {error}").into())
    }

    /// Finds what the server would reject, which would leave the item unsettled.
    fn check(&self) -> Result<(), String> {
        for (unit, amount) in &self.used {
            costs::amount(&format!("{unit}={amount}"))?;
        }
        if self.used.len() > UNITS {
            return Err(format!("usage can have at most {UNITS} units"));
        }
        if self.snooze_ms.is_some_and(|ms| ms > SNOOZE_MAX_MS) {
            return Err(format!("a snooze can last at most {}", human_ms(SNOOZE_MAX_MS)));
        }
        Ok(())
    }

    fn apply(&self, item: &Item) -> Option<WorkEnd> {
        let delivery = item.delivery();
        for (unit, amount) in &self.used {
            if unit != WEIGHT_UNIT && !delivery.costs.contains_key(unit) {
                eprintln!("note: item {} has no cost in {unit:?}; check the unit of --used", delivery.item);
            }
            item.report_usage(unit, *amount);
        }
        if let Some(signal) = self.signal {
            let retry_after = self.retry_after_ms.map(Duration::from_millis);
            let report = SignalReport { signal, retry_after, rule: self.signal_rule.clone() };
            if self.snooze_ms.is_none() && self.output.is_none() && self.error.is_none() {
                return Some(WorkEnd::Signal(report));
            }
            item.set_signal(report);
        }
        if let Some(ms) = self.snooze_ms {
            let mut pause_key = self.pause_key.clone();
            if let Some(key) = pause_key.take_if(|key| delivery.key_values.get(key).is_none()) {
                eprintln!("note: item {} has no key {key:?} to pause, so only the item is snoozed", delivery.item);
            }
            return Some(WorkEnd::Snooze { delay: Duration::from_millis(ms), pause_key });
        }
        let output = self.output.clone().map(bounded);
        let Some(reason) = self.error.clone() else { return output.map(WorkEnd::DoneWith) };
        if let Some(output) = output {
            item.set_output(output);
        }
        Some(if self.give_up {
            WorkEnd::GivenUp(reason)
        } else {
            WorkEnd::Failed { delay: None, reason: Some(reason) }
        })
    }
}

/// Gives the items their usage, and writes the reported outcomes to `ends`. It stops at the first invalid line.
pub(super) fn read(file: &Path, items: &[Item], ends: &mut [Option<WorkEnd>]) -> Result<(), String> {
    let bytes = std::fs::read(file).unwrap_or_default();
    for report in serde_json::Deserializer::from_slice(&bytes).into_iter::<Report>() {
        let report = report.map_err(|error| error.to_string())?;
        let is_meant = |item: &Item| report.item.is_none_or(|id| id == item.delivery().item);
        if let Some(id) = report.item.filter(|_| !items.iter().any(is_meant)) {
            return Err(format!("the command was not given the item {id}"));
        }
        for (item, end) in items.iter().zip(&mut *ends).filter(|(item, _)| is_meant(item)) {
            report.check()?;
            *end = report.apply(item).or_else(|| end.take());
        }
    }
    Ok(())
}

/// Says once that a signal has changed no limit.
pub(crate) fn note_ignored_signal() {
    static NOTED: Once = Once::new();
    NOTED.call_once(|| {
        eprintln!("note: a signal only snoozes its item, because no adaptive limit applies; see `willow rule list`");
    });
}

/// What the command has written to `$WILLOW_OUTPUT`, if anything.
pub(super) fn output(file: &Path) -> Result<Option<RawJson>, Failure> {
    // The command may have put another file in its place, or removed it.
    let text = String::from_utf8_lossy(&std::fs::read(file).unwrap_or_default()).into_owned();
    (!text.trim().is_empty()).then(|| json_or_text(&text).map(bounded)).transpose()
}

/// JSON as it is, and everything else as a text.
pub(crate) fn json_or_text(text: &str) -> Result<RawJson, Failure> {
    let json = serde_json::from_str(text).map(RawJson).or_else(|_| RawJson::of(&text.trim_end()));
    Ok(json.map_err(anyhow::Error::from)?)
}

/// If a result is larger than Willow keeps, the producer is told so.
pub(super) fn bounded(json: RawJson) -> RawJson {
    let bytes = json.get().len();
    if bytes <= OUTPUT_BYTES {
        return json;
    }
    let reason =
        format!("it has {bytes} bytes, and the maximum is {OUTPUT_BYTES}; store it elsewhere, and return its location");
    eprintln!("note: the result is not stored: {reason}");
    RawJson::output_error(&reason)
}

/// A variable that a worker sets for its command.
pub(crate) fn variable(name: &str) -> Result<String, Failure> {
    let hint = match std::env::var_os(VARIABLE) {
        Some(_) => "in a batch, set WILLOW_ITEM and WILLOW_LEASE_TOKEN to the `item` and `lease_token` of a delivery",
        None => "this works only inside a command that `willow item work` runs for an item",
    };
    std::env::var(name).map_err(|_missing| Failure::usage(hint))
}
