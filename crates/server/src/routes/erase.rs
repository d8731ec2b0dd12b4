//! Erases a value from a space. Nothing here may log or store the value.

use willow_api::{
    ErrorCode, Problem,
    erasure::{EraseRequest, ErasedCounts, Erasure, KeptResource},
};
use willow_core::{
    RequestId, SpaceNumber,
    erasure::{Counts, Kept, KeptKind, Selection},
    journal::AddEntry,
};
use willow_model::{Key, KeyValues, Origin};
use willow_node::{EraseError, EraseProgress, EraseState};

use super::{changes::add_entry, paging::ListTokens, spaces::check_visible};
use crate::{
    access::{Allowed, InCluster, SpacesManage},
    app::App,
    caller::Caller,
    convert::{
        self,
        refusal::{self, no_such_space},
    },
    extract::{Args, Body},
    reply::{self, Failure, HandlerResult},
};

/// A request returns its progress after this time, well within the timeouts of clients and proxies.
const CALL_MS: u64 = 2_000;

pub(crate) async fn erase_value(
    app: Allowed<SpacesManage, InCluster>,
    Args(name): Args<String>,
    body: Body<EraseRequest>,
) -> HandlerResult {
    let EraseRequest { key_values, dry_run, now, resume_token, .. } = body.value;
    let key_values = convert::key_values(&key_values, Origin::User, "key_values")?;
    let selection = selection(&key_values)?;
    check_visible(&name)?;
    let space = app.backend.find_space(&name, None).await.map_err(refusal::read_error)?;
    let space = space.ok_or_else(|| no_such_space(&name))?;
    let tokens = ListTokens::new(&("erasure", space.0, &key_values, dry_run));
    let progress: Option<EraseProgress> = tokens.open(resume_token.as_deref()).map_err(|_| {
        let detail =
            "this is not a token for this space, these key values and this `dry_run`; leave it out to start again";
        Problem::new(ErrorCode::InvalidField, detail).at("resume_token")
    })?;
    let (key, id) = (selection.key.clone(), record_id(&body.caller, space, &key_values).filter(|_| !dry_run));
    let replayed = match id {
        Some(id) => recorded(&app, id).await?,
        None => None,
    };
    // What stays may name the value, so it is not recorded. A dry run finds it again.
    let (is_dry_run, progress) = if replayed.is_some() { (true, None) } else { (dry_run, progress) };
    let request = willow_node::EraseRequest { space, selection, is_dry_run, is_urgent: now, limit_ms: CALL_MS };
    let erased = app.backend.erase(request, progress.unwrap_or_default()).await.map_err(|error| match error {
        EraseError::Propose(error) => refusal::propose_error(error, true).into(),
        EraseError::Read(error) => refusal::read_error(error),
    })?;
    let kept = erased.kept.into_iter().map(kept).collect();
    if let Some(replayed) = replayed {
        return Ok(reply::json(&Erasure { kept, ..replayed }));
    }
    let mut erasure = Erasure {
        erased: counts(erased.progress.counts),
        kept: Vec::new(),
        in_use: false,
        resume_token: Some(tokens.seal(&erased.progress)),
        waits_for: None,
        scrub: None,
    };
    match erased.state {
        EraseState::Running => {}
        EraseState::Waiting(space) => erasure.waits_for = Some(space.into()),
        EraseState::Done { scrub, is_in_use } => {
            (erasure.resume_token, erasure.scrub, erasure.in_use) = (None, scrub, is_in_use);
        }
    }
    if erasure.scrub.is_some() {
        let ErasedCounts { items, dead_letters, records, .. } = erasure.erased;
        let what =
            format!("erased a value of `{key}`; items: {items}, dead letters: {dead_letters}, records: {records}");
        add_entry(&app, (&name, space), AddEntry::Erased(what.into()), body.caller).await;
        if let Some(id) = id {
            record(&app, id, &erasure).await;
        }
    }
    Ok(reply::json(&Erasure { kept, ..erasure }))
}

/// The id under which a complete erasure is recorded, so that its retry spares newer data. A client may send the same request id with
/// each `resume_token`, and for several values.
fn record_id(caller: &Caller, space: SpaceNumber, key_values: &KeyValues) -> Option<RequestId> {
    Some(caller.request_id?.about(&[&space.0.to_le_bytes(), key_values.as_bytes()]))
}

async fn recorded(app: &App, id: RequestId) -> Result<Option<Erasure>, Failure> {
    let bytes = app.backend.node().recorded_response(id).await.map_err(refusal::read_error)?;
    bytes.map(|bytes| serde_json::from_slice(&bytes).map_err(|error| Failure::unexpected(&error))).transpose()
}

/// The erasure is complete, so its caller need not know if this fails, as it does during an upgrade.
async fn record(app: &App, id: RequestId, erasure: &Erasure) {
    let bytes = serde_json::to_vec(erasure).expect("it consists of numbers");
    if let Err(error) = app.backend.node().record_response(id, bytes.into()).await {
        tracing::warn!(%error, "the response to an erasure is not recorded");
    }
}

fn selection(key_values: &KeyValues) -> Result<Selection, Failure> {
    let mut pairs = key_values.iter().filter_map(|(key, value)| Some((Key::new(key).ok()?, value.to_value())));
    match (pairs.next(), pairs.next()) {
        (Some((key, value)), None) => Ok(Selection { key, value }),
        _ => {
            let detail = "an erasure takes exactly one pair, such as tenant=acme; send one request for each value";
            Err(Problem::new(ErrorCode::InvalidKeyValues, detail).at("key_values").into())
        }
    }
}

fn counts(counts: Counts) -> ErasedCounts {
    let Counts {
        items,
        dead_letters,
        records,
        channels,
        item_groups,
        schedules,
        limit_usage,
        other,
        unreadable_records,
    } = counts;
    ErasedCounts {
        items,
        dead_letters,
        records,
        channels,
        item_groups,
        schedules,
        limit_usage,
        other,
        unreadable_records,
    }
}

fn kept(Kept { kind, name }: Kept) -> KeptResource {
    let kind = match kind {
        KeptKind::Rule => "rule",
        KeptKind::Override => "override",
        KeptKind::Pause => "pause",
        KeptKind::Taint => "taint",
        KeptKind::DeclaredSchedule => "declared_schedule",
        KeptKind::Lock => "lock",
        KeptKind::IsolatedValue => "isolated_value",
    };
    KeptResource { kind: kind.to_owned(), name: name.into() }
}
