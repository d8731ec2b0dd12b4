//! Every example in the document is exactly what its type reads and writes.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::{
    any::type_name,
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use utoipa::{PartialSchema, ToSchema};
use willow_api::{
    access, calls, cause, chain, changes, channel, cluster, facets, history, item, job, limiter, lock, lock_history,
    login, overview, page, partition, problem, query_text, queue, request, schedule, space,
};

/// The example of a type's schema.
#[track_caller]
fn example<T: PartialSchema>(name: &str) -> Value {
    let schema = serde_json::to_value(T::schema()).unwrap();
    let example = schema.get("example").or_else(|| schema["examples"].get(0));
    example.unwrap_or_else(|| panic!("{name} has no example")).clone()
}

/// The types by their names in the document. If two had the same name, one would stand there for both.
static TYPES: Mutex<BTreeMap<String, &str>> = Mutex::new(BTreeMap::new());

#[track_caller]
fn check<T: ToSchema + Serialize + DeserializeOwned>() {
    let name = type_name::<T>();
    let other = TYPES.lock().unwrap_or_else(PoisonError::into_inner).insert(T::name().into_owned(), name);
    assert!(other.is_none_or(|other| other == name), "{other:?} and {name} have the same name in the document");
    let example = example::<T>(name);
    let read: T = serde_json::from_value(example.clone()).unwrap_or_else(|error| panic!("{name}: {error}"));
    assert_eq!(serde_json::to_value(read).unwrap(), example, "{name}");
}

macro_rules! check {
    ($($type:ty),+ $(,)?) => { $(check::<$type>();)+ };
}

#[test]
fn requests() {
    check!(
        willow_api::app::ApplyRequest,
        willow_api::app::Declaration,
        willow_api::app::RegisterWorkerRequest,
        willow_api::app::ResetRequest,
        willow_api::item_group::EnqueueMapRequest,
        lock::AcquireRequest,
        lock::HeldLockRequest,
        lock::ValidateRequest,
        lock::CreateSessionRequest,
        lock::SessionRequest,
        limiter::CreateRuleRequest,
        limiter::UpdateRuleRequest,
        limiter::CreateOverrideRequest,
        limiter::UpdateOverrideRequest,
        limiter::IncrementRequest,
        limiter::DecrementRequest,
        limiter::SetCounterRequest,
        limiter::HeartbeatHoldRequest,
        limiter::ReleaseHoldRequest,
        limiter::ExplainRequest,
        queue::CreateQueueRequest,
        queue::UpdateQueueRequest,
        queue::PatchQueueRequest,
        queue::QueueActionRequest,
        queue::RemoveItemsRequest,
        queue::RescheduleRequest,
        queue::DeadLetterActionRequest,
        willow_api::forecast::ItemStartsRequest,
        willow_api::forecast::WhatIfRequest,
        item::ChangeItemsRequest,
        item::CorrectItemRequest,
        item::EnqueueRequest,
        item::EnqueueBatchRequest,
        item::NewItem,
        item::ItemSource,
        item::ResolveSourcesRequest,
        item::SentItem,
        item::DequeueRequest,
        item::LeaseRequest,
        item::AckBatchRequest,
        item::WatchRequest,
        item::NackRequest,
        item::ExtendRequest,
        item::SettleRequest,
        channel::PatchMetadataRequest,
        channel::PrepareChannelRequest,
        channel::TaintChannelsRequest,
        schedule::SetScheduleRequest,
        schedule::ScheduleActionRequest,
        history::CountHistoryRequest,
        facets::FacetsRequest,
        request::CancelRequest,
        query_text::ParseQueryRequest,
        changes::QueryChangesRequest,
        space::CreateSpaceRequest,
        space::IsolateSpaceRequest,
        space::IsolateQueueRequest,
        partition::SetPartitionsRequest,
        partition::IsolateValueRequest,
        partition::RejoinValueRequest,
        access::CreateIdentityRequest,
        access::UpdateIdentityRequest,
        access::CreateTokenRequest,
        access::PutIssuerRequest,
        login::PutProviderRequest,
        login::BeginLoginRequest,
        login::FinishLoginRequest,
        access::CanRequest,
    );
}

#[test]
fn erasures() {
    check!(
        willow_api::erasure::EraseRequest,
        willow_api::erasure::Erasure,
        willow_api::erasure::ErasedCounts,
        willow_api::erasure::KeptResource,
        willow_api::scrub::NodeScrub,
        willow_api::scrub::Scrub,
    );
}

#[test]
fn checks() {
    check!(willow_api::check::CheckRequest, willow_api::check::CheckEntry, willow_api::check::CheckReply);
}

#[test]
fn calls_in_one_request() {
    check!(calls::CallsRequest, calls::InnerCall, calls::CallsReply, calls::InnerAnswer);
}

#[test]
fn replies() {
    check!(
        lock::AcquireReply,
        lock::Lock,
        lock::Grant,
        lock::ReleaseReply,
        lock::RenewedReply,
        lock::ValidateReply,
        lock::ForceReleaseReply,
        lock::Session,
        lock::EndSessionReply,
        limiter::Rule,
        limiter::Override,
        limiter::IncrementReply,
        limiter::Counter,
        limiter::ReleaseHoldReply,
        limiter::Explanation,
        queue::Queue,
        queue::DeletingReply,
        queue::RemovedReply,
        queue::RescheduleReply,
        queue::RedriveReply,
        queue::BulkOperation,
        queue::DoneReply,
        queue::PauseReply,
        item::EnqueueReply,
        item::EnqueueBatchReply,
        item::DequeueReply,
        item::AckBatchReply,
        item::WatchReply,
        item::NackReply,
        item::SettleReply,
        item::CancelReply,
        item::ItemResult,
        item::Item,
    );
}

#[test]
fn replies_about_channels_and_operations() {
    check!(
        channel::Channel,
        channel::PatchMetadataReply,
        channel::TaintChannelsReply,
        channel::QueryTaintsReply,
        channel::ChannelExplanation,
        channel::ItemsAhead,
        channel::ItemExplanation,
        limiter::LimitHolder,
        limiter::Bucket,
        limiter::ListedHold,
        lock::ListedSession,
        queue::WaitingConsumer,
        overview::Overview,
        cause::Cause,
        chain::Chain,
        chain::Deadlocks,
        lock_history::PastHolder,
        history::HistoryEntry,
        history::HistoryCounts,
        history::Activity,
        willow_api::forecast::ItemStart,
        willow_api::forecast::ItemStarts,
        willow_api::forecast::WhatIfReply,
        facets::FacetsReply,
        query_text::ParseQueryReply,
        request::CancelReply,
        cluster::Cluster,
        cluster::HealthReply,
        cluster::LeaderReply,
        willow_api::restore::RestoreEvent,
        willow_api::restore::RestoredSpace,
        cluster::LeavingReply,
        willow_api::backup::StoredBackups,
        cluster::RestartedGroup,
        cluster::TransferLeaderRequest,
        page::Plan,
        space::Space,
        space::Spaces,
        partition::Partitions,
        partition::Partition,
        partition::HashRange,
        partition::Scaling,
        partition::TransferAborts,
        partition::TopValues,
        partition::ValueLoad,
        problem::Problem,
    );
}

#[test]
fn jobs_and_statistics() {
    check!(job::Job, job::JobLogs, job::StatsRequest, job::QueueStats);
}

#[test]
fn replies_about_sources() {
    check!(item::ResolveSourcesReply, item::SourceResult);
}

#[test]
fn replies_about_logins() {
    check!(login::Provider, login::ProviderList, login::BeginLoginReply, login::Login, login::LogOutReply,);
}

#[test]
fn the_example_of_a_query_is_one() {
    let example = example::<page::QuerySchema>("Query");
    let input: willow_api::QueryInput = serde_json::from_value(example).unwrap();
    let query = input.check().unwrap();
    assert!(query.count && query.limit == 100 && query.order_by.len() == 1);
    let filter = self::example::<page::FilterSchema>("Filter");
    let input: willow_api::QueryInput = serde_json::from_value(filter).unwrap();
    assert!(input.check().is_ok());
}

/// Unknown fields of replies are ignored, so that an older client can talk to a newer server.
#[test]
fn replies_of_a_newer_server_are_read() {
    let mut reply = example::<lock::AcquireReply>("AcquireReply");
    reply["from_the_future"] = Value::Bool(true);
    assert!(serde_json::from_value::<lock::AcquireReply>(reply).is_ok());
    let mut request = example::<lock::AcquireRequest>("AcquireRequest");
    request["from_the_future"] = Value::Bool(true);
    assert!(serde_json::from_value::<lock::AcquireRequest>(request).is_err());
}

#[test]
fn item_groups_and_finished_items() {
    check!(
        item::FinishedItem,
        willow_api::item_group::CreateItemGroupRequest,
        willow_api::item_group::SealItemGroupRequest,
        willow_api::item_group::ItemGroupRequest,
        willow_api::item_group::GetItemGroupRequest,
        willow_api::item_group::ItemGroupResultsRequest,
        willow_api::item_group::ItemGroup,
        willow_api::item_group::ItemGroupResults,
    );
}
