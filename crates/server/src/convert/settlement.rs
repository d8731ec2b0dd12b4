//! What workers say about their deliveries.

use willow_api::{
    Problem,
    item::{self as wire, RawJson, SettleAction, SettleResult, SettleStatus},
};
use willow_core::queue as core;
use willow_model::{
    Id,
    limits::{CHECKPOINT_BYTES, OUTPUT_BYTES},
};
use willow_query::Filter;

use super::{
    costs,
    item::{REPLY_DEPTH, delivered},
    label, misplaced, order_key, out_of_bounds, readable,
};
use crate::reply::Failure;

/// The delay of a snooze with a signal, in ms: by default, and the most that a service can ask for.
const SIGNAL_DELAY_MS: u64 = 1000;
const SIGNAL_DELAY_MAX_MS: u64 = 24 * 3_600_000;

/// Refuses an option that its action would ignore.
fn check_options(it: &wire::Settlement, at: usize) -> Result<(), Failure> {
    use SettleAction::{Ack, Decline, Extend, Nack, Release, Snooze};
    let options: [(&str, &[SettleAction], bool); 15] = [
        ("again_in_ms", &[Ack], it.again_in_ms.is_some()),
        ("output", &[Ack, Nack], it.output.is_some()),
        ("delay_ms", &[Nack, Snooze], it.delay_ms.is_some()),
        ("position", &[Nack], it.position.is_some()),
        ("reason", &[Nack, Decline], it.reason.is_some()),
        ("input_schema", &[Decline], it.input_schema.is_some()),
        ("give_up", &[Nack], it.give_up),
        ("traceback", &[Nack], it.traceback.is_some()),
        ("logs", &[Ack, Nack], it.logs.is_some()),
        ("unstarted", &[Release], it.unstarted),
        ("lease_ms", &[Extend], it.lease_ms.is_some()),
        ("pause_key", &[Snooze], it.pause_key.is_some()),
        ("used", &[Ack, Nack, Release, Snooze], !it.used.is_empty()),
        ("signal", &[Ack, Nack, Release, Snooze], it.signal.is_some()),
        ("checkpoint", &[Extend, Nack, Release, Snooze], it.checkpoint.is_some()),
    ];
    if let Some((field, actions, _)) =
        options.iter().find(|(_, actions, is_given)| *is_given && !actions.contains(&it.action))
    {
        let actions: Vec<&str> = actions.iter().map(|action| action.as_str()).collect();
        return Err(misplaced(
            &format!("items[{at}].{field}"),
            &format!("`{field}` belongs to the action `{}`", actions.join("` or `")),
        ));
    }
    if it.unstarted && it.signal.is_some() {
        let detail = "work that has not started knows nothing of its service; leave out `signal` or `unstarted`";
        return Err(misplaced(&format!("items[{at}].signal"), detail));
    }
    if it.unstarted && !it.used.is_empty() {
        return Err(misplaced(
            &format!("items[{at}].used"),
            "work that has not started has used nothing; leave out `used` or `unstarted`",
        ));
    }
    Ok(())
}

pub(crate) fn settlement(settlement: wire::Settlement, at: usize) -> Result<core::Settlement, Failure> {
    check_options(&settlement, at)?;
    let wire::Settlement { item, lease_token, action, again_in_ms, delay_ms, position, pause_key, .. } = settlement;
    let wire::Settlement { reason, lease_ms, output, give_up, progress, unstarted, .. } = settlement;
    let field = |name: &str| format!("items[{at}].{name}");
    let checked =
        |json: Option<RawJson>, name, most| json.map(|json| checked_json(&json, &field(name), most)).transpose();
    let output = checked(output, "output", OUTPUT_BYTES)?;
    let mut progress = if progress.is_some() { label(progress, &field("progress"))? } else { None };
    let feedback = match (settlement.signal, settlement.retry_after_ms, settlement.signal_rule) {
        (None, None, None) => None,
        (signal, after_ms, rule) => super::limiter::feedback(signal, after_ms, rule, &field(""))?,
    };
    let how = match action {
        SettleAction::Ack => core::Settling::Ack { again_in_ms, output },
        SettleAction::Nack => {
            let reason = label(reason, &field("reason"))?;
            core::Settling::Nack { delay_ms, position, reason, gives_up: give_up, output }
        }
        SettleAction::Decline => core::Settling::Decline {
            reason: label(reason, &field("reason"))?
                .ok_or_else(|| misplaced(&field("reason"), "a decline needs a `reason`"))?,
            schema: label(settlement.input_schema, &field("input_schema"))?,
        },
        SettleAction::Release if unstarted => core::Settling::ReleaseUnstarted,
        SettleAction::Release => core::Settling::Release,
        SettleAction::Extend => core::Settling::Extend { lease_ms, progress: progress.take() },
        SettleAction::Snooze => {
            let asked_ms =
                feedback.as_ref().map(|it| it.retry_after_ms.unwrap_or(SIGNAL_DELAY_MS).min(SIGNAL_DELAY_MAX_MS));
            let delay_ms =
                delay_ms.or(asked_ms).ok_or_else(|| misplaced(&field("delay_ms"), "a snooze needs `delay_ms`"))?;
            let key = pause_key.map(|key| order_key(key, &field("pause_key"))).transpose()?;
            core::Settling::Snooze {
                delay_ms,
                pause: key.map(|key| Box::new(core::SnoozePause { key, within: Filter::all() })),
            }
        }
    };
    let report = core::Report {
        used: costs(settlement.used),
        checkpoint: checked(settlement.checkpoint, "checkpoint", CHECKPOINT_BYTES)?,
        progress,
        traceback: settlement.traceback.map(|text| text.into_bytes().into()),
        logs: settlement.logs.filter(|text| !text.is_empty()).map(|text| text.into_bytes().into()),
        feedback,
    };
    let report = (report != core::Report::default()).then(|| report.into());
    Ok(core::Settlement { delivered: delivered(item, lease_token), how, report })
}

fn checked_json(json: &RawJson, field: &str, most: usize) -> Result<core::Data, Failure> {
    if json.get().len() > most {
        let most = format!("at most {most} bytes; store more elsewhere, and return its address");
        return Err(out_of_bounds(field, &most));
    }
    readable::check(json.get())
        .map_err(|error| misplaced(field, &format!("some parsers cannot read this JSON: {error}")))?;
    let depth = format!("at most {REPLY_DEPTH} levels of arrays and objects");
    crate::json::check_depth(json.get().as_bytes(), REPLY_DEPTH).map_err(|_| out_of_bounds(field, &depth))?;
    Ok(json.get().as_bytes().into())
}

pub(crate) fn settled(item: Id, result: Result<core::Settled, Box<Problem>>) -> SettleResult {
    let nothing = SettleResult {
        item,
        status: None,
        delay_ms: None,
        expires_in_ms: None,
        superseded: None,
        wanted_back: false,
        paused: None,
        error: None,
        signal_ignored: false,
    };
    let with = |status| SettleResult { status: Some(status), ..nothing.clone() };
    match result {
        Ok(core::Settled::Done) => with(SettleStatus::Done),
        Ok(core::Settled::Again) => with(SettleStatus::Again),
        Ok(core::Settled::Retry { delay_ms }) => SettleResult { delay_ms: Some(delay_ms), ..with(SettleStatus::Retry) },
        Ok(core::Settled::DeadLetter) => with(SettleStatus::DeadLetter),
        Ok(core::Settled::Superseded) => with(SettleStatus::Superseded),
        Ok(core::Settled::Released) => with(SettleStatus::Released),
        Ok(core::Settled::Extended { expires_in_ms, is_superseded, is_wanted_back }) => SettleResult {
            expires_in_ms: Some(expires_in_ms),
            superseded: Some(is_superseded),
            wanted_back: is_wanted_back,
            ..with(SettleStatus::Extended)
        },
        Ok(core::Settled::Snoozed { is_paused, is_signal_ignored }) => {
            SettleResult { paused: Some(is_paused), signal_ignored: is_signal_ignored, ..with(SettleStatus::Snoozed) }
        }
        Ok(core::Settled::Cancelled) => with(SettleStatus::Cancelled),
        Err(error) => SettleResult { error: Some(error), ..nothing },
    }
}
