//! One method for each call of the API, in the same groups as the paths of the API.

use http::Method;
use serde::{Serialize, de::DeserializeOwned};
use willow_api::{
    Costs, Id, Page, Revision, changes, channel, item, keys::SessionId, limiter, lock, page::Query, path::segment,
    queue, space,
};

use crate::{Client, Error, Events, Pages, SignalReport, transport::Call};

/// Declares a handle for a group of calls.
macro_rules! handle {
    ($(#[$meta:meta])* $name:ident { $($field:ident),* }) => {
        $(#[$meta])*
        ///
        /// See [`Error`] for how each method can fail.
        #[derive(Clone, Debug)]
        pub struct $name {
            pub(crate) client: Client,
            $(pub(crate) $field: String,)*
        }
    };
}

handle!(/// Locks.
    Locks {});
handle!(/// Sessions.
    Sessions {});
handle!(/// Limiter rules, and explain.
    Rules {});
handle!(/// Overrides of one rule.
    Overrides { rule });
handle!(/// Counters.
    Counters {});
handle!(/// Holds.
    Holds {});
handle!(/// Queues.
    Queues {});
handle!(/// One queue.
    QueueHandle { queue });
handle!(/// Items of one queue.
    Items { queue, states, with_data });
handle!(/// Channels of one queue.
    Channels { queue });
handle!(/// Dead letters of one queue.
    DeadLetters { queue, with_data });
handle!(/// Schedules of recurring items in one queue.
    Schedules { queue });

impl Client {
    /// Locks.
    #[must_use]
    pub fn locks(&self) -> Locks {
        Locks { client: self.clone() }
    }

    /// Sessions.
    #[must_use]
    pub fn sessions(&self) -> Sessions {
        Sessions { client: self.clone() }
    }

    /// Limiter rules, and explain.
    #[must_use]
    pub fn rules(&self) -> Rules {
        Rules { client: self.clone() }
    }

    /// Overrides of a rule, by its name or id.
    #[must_use]
    pub fn overrides(&self, rule: &str) -> Overrides {
        Overrides { client: self.clone(), rule: segment(rule) }
    }

    /// Counters.
    #[must_use]
    pub fn counters(&self) -> Counters {
        Counters { client: self.clone() }
    }

    /// Holds.
    #[must_use]
    pub fn holds(&self) -> Holds {
        Holds { client: self.clone() }
    }

    /// Queues.
    #[must_use]
    pub fn queues(&self) -> Queues {
        Queues { client: self.clone() }
    }

    /// One queue, by its name or id.
    #[must_use]
    pub fn queue(&self, queue: &str) -> QueueHandle {
        QueueHandle { client: self.clone(), queue: segment(queue) }
    }

    /// Who has changed rules, queues and other settings.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn changes(&self, request: &changes::QueryChangesRequest) -> Result<changes::Changes, Error> {
        self.ask("/v1/changes/query".to_owned(), request).await
    }

    async fn get<T: DeserializeOwned>(&self, path: String) -> Result<T, Error> {
        self.read(Call::new(Method::GET, path)).await
    }

    /// Sends a read with a body.
    async fn ask<B: Serialize, T: DeserializeOwned>(&self, path: String, body: &B) -> Result<T, Error> {
        self.read(Call::new(Method::POST, path).json(body)?).await
    }

    /// Gets one page. A round-robin query moves a cursor, so retrying it would skip results.
    async fn query<T: DeserializeOwned>(&self, path: String, query: &Query) -> Result<Page<T>, Error> {
        let call = Call::new(Method::POST, path).json(query)?;
        if matches!(query.pick, Some(willow_query::Pick::RoundRobin { .. })) {
            return self.change(call, None).await;
        }
        self.read(call).await
    }

    fn pages<T: DeserializeOwned + Send + 'static>(&self, path: String, query: Query) -> Pages<T> {
        let client = self.clone();
        Pages::new(query, move |query| {
            let (client, path) = (client.clone(), path.clone());
            async move { client.query(path, &query).await }
        })
    }
}

fn if_match(mut call: Call, revision: Option<Revision>) -> Call {
    call.if_match = revision.map(|Revision(revision)| revision);
    call
}

/// Declares methods that change something, and whose request has a `request_id`.
macro_rules! change {
    ($($(#[$meta:meta])* $method:ident $verb:ident ($self:ident $(, $arg:ident : $type:ty)*) $path:expr, $body:ty => $reply:ty;)+) => {
        $(
            $(#[$meta])*
            ///
            /// # Errors
            /// See [`Error`].
            pub async fn $method(&$self $(, $arg: $type)*, request: &$body) -> Result<$reply, Error> {
                let call = Call::new(Method::$verb, $path).json(request)?;
                $self.client.change(call, request.request_id.as_deref()).await
            }
        )+
    };
}

/// Declares `query` and `query_all`.
macro_rules! queries {
    (($self:ident) $path:expr => $view:ty) => {
        /// One page of the matches.
        ///
        /// # Errors
        /// See [`Error`].
        pub async fn query(&$self, query: &Query) -> Result<Page<$view>, Error> {
            $self.client.query($path, query).await
        }

        /// All matches, page by page.
        #[must_use]
        pub fn query_all(&$self, query: Query) -> Pages<$view> {
            $self.client.pages($path, query)
        }
    };
}

mod access;
mod apps;
mod bulk;
mod chains;
mod check;
mod cluster;
mod ended;
mod ensure;
mod facets;
mod finished;
mod forecast;
mod in_use;
mod item_groups;
mod items;
mod jobs;
mod login;
mod maps;
mod partitions;
mod result;
mod scrub;
mod spaces;
pub use apps::{Apps, Workers};
pub use chains::LockHistory;
pub use ended::History;
pub use finished::FinishedItems;
pub use in_use::{Buckets, Consumers};
pub use item_groups::{GroupResults, ItemGroupHandle, ItemGroups};
pub use jobs::Jobs;
pub use maps::Maps;

impl Locks {
    /// Acquires one lock, or several at once.
    ///
    /// # Errors
    /// See [`Error`]. `LOCK_HELD` names the holders.
    pub async fn acquire(&self, request: &lock::AcquireRequest) -> Result<lock::AcquireReply, Error> {
        let call = Call::new(Method::POST, "/v1/locks".into()).json(request)?.waits_ms(request.wait_ms).within();
        self.client.change(call, request.request_id.as_deref()).await
    }

    change! {
        /// Releases the lock.
        release POST (self, lock: Id) format!("/v1/locks/{lock}/release"), lock::HeldLockRequest => lock::ReleaseReply;
        /// Turns an exclusive lock into a shared one.
        downgrade POST (self, lock: Id) format!("/v1/locks/{lock}/downgrade"), lock::HeldLockRequest => lock::Grant;
    }

    /// Follows the locks that match the query. It can have only conditions for key values.
    #[must_use]
    pub fn follow(&self, query: &Query) -> Events<lock::Lock> {
        Events::new(&self.client, "/v1/locks/events", query)
    }

    /// Renews the lease of the session that holds the lock.
    ///
    /// # Errors
    /// `LOCK_NOT_HELD`, `LOCK_NOT_FOUND` or `STALE_TOKEN` if the lock was taken away, `SESSION_EXPIRED` if the lease
    /// has ended.
    pub async fn heartbeat(&self, lock: Id, request: &lock::HeldLockRequest) -> Result<lock::RenewedReply, Error> {
        // A retried heartbeat does no harm, so it needs no request id and no record.
        self.client.ask(format!("/v1/locks/{lock}/heartbeat"), request).await
    }

    /// Checks whether the token is held now.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn validate(&self, lock: Id, request: &lock::ValidateRequest) -> Result<lock::ValidateReply, Error> {
        self.client.ask(format!("/v1/locks/{lock}/validate"), request).await
    }

    /// One lock.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn get(&self, lock: Id) -> Result<lock::Lock, Error> {
        self.client.get(format!("/v1/locks/{lock}")).await
    }

    /// Takes the lock away from all its holders. The audit log shows the caller and the reason.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn force_release(
        &self,
        lock: Id,
        by: Option<&str>,
        reason: Option<&str>,
    ) -> Result<lock::ForceReleaseReply, Error> {
        let given = [("by", by), ("reason", reason)];
        let given = given.iter().filter_map(|(name, value)| Some(format!("{name}={}", segment((*value)?))));
        let query = given.collect::<Vec<_>>().join("&");
        let path = if query.is_empty() { format!("/v1/locks/{lock}") } else { format!("/v1/locks/{lock}?{query}") };
        self.client.change(Call::new(Method::DELETE, path), None).await
    }

    queries!((self) "/v1/locks/query".into() => lock::Lock);
}

fn on_session(path: &str, session: SessionId) -> Result<Call, Error> {
    Call::new(Method::POST, path.into()).json(&lock::SessionRequest { session, request_id: None })
}

impl Sessions {
    change! {
        /// Starts a session.
        create POST (self) "/v1/sessions".into(), lock::CreateSessionRequest => lock::Session;
    }

    /// Renews the lease.
    ///
    /// # Errors
    /// See [`Error`]. `SESSION_EXPIRED` if the lease has ended.
    pub async fn heartbeat(&self, session: SessionId) -> Result<lock::RenewedReply, Error> {
        // A retried heartbeat does no harm, so it needs no request id and no record.
        self.client.read(on_session("/v1/sessions/heartbeat", session)?).await
    }

    /// Ends the session and releases everything that it holds.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn end(&self, session: SessionId) -> Result<lock::EndSessionReply, Error> {
        self.client.change(on_session("/v1/sessions/end", session)?, None).await
    }
}

impl Rules {
    change! {
        /// Adds a rule.
        create POST (self) "/v1/limiter/rules".into(), limiter::CreateRuleRequest => limiter::Rule;
        /// Returns one bucket of an adaptive rule, or all of them, to the configured limit, and closes their circuit breakers.
        reset POST (self, rule: &str) format!("/v1/limiter/rules/{}/reset", segment(rule)), limiter::ResetRuleRequest => limiter::Rule;
    }

    /// Changes a rule. With `revision`, only if the rule still has this revision.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn update(
        &self,
        rule: &str,
        request: &limiter::UpdateRuleRequest,
        revision: Option<Revision>,
    ) -> Result<limiter::Rule, Error> {
        let call = Call::new(Method::PUT, format!("/v1/limiter/rules/{}", segment(rule))).json(request)?;
        self.client.change(if_match(call, revision), request.request_id.as_deref()).await
    }

    /// Removes a rule and its overrides.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn delete(&self, rule: &str, revision: Option<Revision>) -> Result<(), Error> {
        let call = Call::new(Method::DELETE, format!("/v1/limiter/rules/{}", segment(rule)));
        self.client.change::<serde::de::IgnoredAny>(if_match(call, revision), None).await.map(drop)
    }

    /// One rule.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn get(&self, rule: &str) -> Result<limiter::Rule, Error> {
        self.client.get(format!("/v1/limiter/rules/{}", segment(rule))).await
    }

    /// Explains whether an increment would pass, and why.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn explain(&self, request: &limiter::ExplainRequest) -> Result<limiter::Explanation, Error> {
        self.client.ask("/v1/limiter/explain".into(), request).await
    }

    queries!((self) "/v1/limiter/rules/query".into() => limiter::Rule);
}

impl Overrides {
    change! {
        /// Adds an override.
        create POST (self) format!("/v1/limiter/rules/{}/overrides", self.rule), limiter::CreateOverrideRequest => limiter::Override;
    }

    /// Changes an override. With `revision`, only if the override still has this revision.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn update(
        &self,
        name: &str,
        request: &limiter::UpdateOverrideRequest,
        revision: Option<Revision>,
    ) -> Result<limiter::Override, Error> {
        let call = Call::new(Method::PUT, self.path(name)).json(request)?;
        self.client.change(if_match(call, revision), request.request_id.as_deref()).await
    }

    /// Removes an override.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn delete(&self, name: &str, revision: Option<Revision>) -> Result<(), Error> {
        let call = Call::new(Method::DELETE, self.path(name));
        self.client.change::<serde::de::IgnoredAny>(if_match(call, revision), None).await.map(drop)
    }

    /// One override.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn get(&self, name: &str) -> Result<limiter::Override, Error> {
        self.client.get(self.path(name)).await
    }

    queries!((self) format!("/v1/limiter/rules/{}/overrides/query", self.rule) => limiter::Override);

    fn path(&self, name: &str) -> String {
        format!("/v1/limiter/rules/{}/overrides/{}", self.rule, segment(name))
    }
}

impl Counters {
    /// Adds to a counter, if every limit allows it.
    ///
    /// # Errors
    /// See [`Error`]. `LIMIT_REACHED` names every rule that refuses.
    pub async fn increment(&self, request: &limiter::IncrementRequest) -> Result<limiter::IncrementReply, Error> {
        let path = "/v1/limiter/counters/increment".into();
        let call = Call::new(Method::POST, path).json(request)?.waits_ms(request.wait_ms).within();
        self.client.change(call, request.request_id.as_deref()).await
    }

    change! {
        /// Subtracts from a counter.
        decrement POST (self) "/v1/limiter/counters/decrement".into(), limiter::DecrementRequest => limiter::Counter;
        /// Sets a counter without checking any limit.
        set PUT (self) "/v1/limiter/counters".into(), limiter::SetCounterRequest => limiter::Counter;
    }

    /// One counter.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn get(&self, counter: Id) -> Result<limiter::Counter, Error> {
        self.client.get(format!("/v1/limiter/counters/{counter}")).await
    }

    queries!((self) "/v1/limiter/counters/query".into() => limiter::Counter);
}

impl Holds {
    change! {
        /// Renews a hold's lease.
        heartbeat POST (self) "/v1/limiter/holds/heartbeat".into(), limiter::HeartbeatHoldRequest => lock::RenewedReply;
    }

    /// Releases a hold.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn release(&self, hold: Id) -> Result<limiter::ReleaseHoldReply, Error> {
        self.release_with_usage(hold, Costs::new()).await
    }

    /// Releases a hold, and corrects its rate limits by what the work has really used.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn release_with_usage(&self, hold: Id, used: Costs) -> Result<limiter::ReleaseHoldReply, Error> {
        self.release_with(hold, None, used).await
    }

    /// The same, and reports that a downstream service is overloaded or down.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn release_with_signal(
        &self,
        hold: Id,
        report: SignalReport,
        used: Costs,
    ) -> Result<limiter::ReleaseHoldReply, Error> {
        self.release_with(hold, Some(report), used).await
    }

    async fn release_with(
        &self,
        hold: Id,
        report: Option<SignalReport>,
        used: Costs,
    ) -> Result<limiter::ReleaseHoldReply, Error> {
        let retry_after_ms = report.as_ref().and_then(SignalReport::retry_after_ms);
        let (signal, signal_rule) = report.map_or((None, None), |report| (Some(report.signal), report.rule));
        let request = limiter::ReleaseHoldRequest { hold, used, request_id: None, signal, retry_after_ms, signal_rule };
        self.client.change(Call::new(Method::POST, "/v1/limiter/holds/release".into()).json(&request)?, None).await
    }
}

impl Queues {
    change! {
        /// Adds a queue.
        create POST (self) "/v1/queues".into(), queue::CreateQueueRequest => queue::Queue;
    }

    queries!((self) "/v1/queues/query".into() => queue::Queue);
}

impl QueueHandle {
    /// The queue.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn get(&self) -> Result<queue::Queue, Error> {
        self.client.get(format!("/v1/queues/{}", self.queue)).await
    }

    /// The taints that the queue has for queries.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn query_taints(&self) -> Result<channel::QueryTaintsReply, Error> {
        self.client.get(format!("/v1/queues/{}/taints", self.queue)).await
    }

    /// Changes the settings in the request, and keeps the others. With `revision`, only if the queue still has this
    /// revision.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn update(
        &self,
        request: &queue::PatchQueueRequest,
        revision: Option<Revision>,
    ) -> Result<queue::Queue, Error> {
        let call = Call::new(Method::PATCH, format!("/v1/queues/{}", self.queue)).json(request)?;
        self.client.change(if_match(call, revision), request.request_id.as_deref()).await
    }

    /// Replaces all settings. Those that the request leaves out get their defaults. With `revision`, only if the queue
    /// still has this revision.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn replace_settings(
        &self,
        request: &queue::UpdateQueueRequest,
        revision: Option<Revision>,
    ) -> Result<queue::Queue, Error> {
        let call = Call::new(Method::PUT, format!("/v1/queues/{}", self.queue)).json(request)?;
        self.client.change(if_match(call, revision), request.request_id.as_deref()).await
    }

    /// Deletes the queue with everything in it. Callers no longer see it at once; its rows are removed in the
    /// background.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn delete(&self, revision: Option<Revision>) -> Result<queue::DeletingReply, Error> {
        let call = Call::new(Method::DELETE, format!("/v1/queues/{}", self.queue));
        self.client.change(if_match(call, revision), None).await
    }

    change! {
        /// Gives the queue nodes of its own, in a new space. It can be used as before. It has arrived when `moving_to` is
        /// gone from [`Client::space`].
        isolate POST (self) format!("/v1/queues/{}/isolate", self.queue), space::IsolateQueueRequest => space::Space;
        /// Stops delivering items, in the whole queue or for those that match a query.
        pause POST (self) format!("/v1/queues/{}/pause", self.queue), queue::QueueActionRequest => queue::PauseReply;
        /// Ends the pause or drain that has the same query.
        resume POST (self) format!("/v1/queues/{}/resume", self.queue), queue::QueueActionRequest => queue::DoneReply;
        /// Stops accepting new items.
        drain POST (self) format!("/v1/queues/{}/drain", self.queue), queue::QueueActionRequest => queue::PauseReply;
        /// Replaces the taints for all channels that match a query, also for those that are created later.
        taint PUT (self) format!("/v1/queues/{}/taints", self.queue), channel::TaintChannelsRequest => channel::TaintChannelsReply;
        /// Removes waiting and delayed items.
        purge POST (self) format!("/v1/queues/{}/purge", self.queue), queue::RemoveItemsRequest => queue::RemovedReply;
        /// Removes items, and stops the work on those that consumers have.
        cancel POST (self) format!("/v1/queues/{}/cancel", self.queue), queue::RemoveItemsRequest => queue::RemovedReply;
        /// Moves items to the front of the queue, or makes delayed ones due now.
        reschedule POST (self) format!("/v1/queues/{}/reschedule", self.queue), queue::RescheduleRequest => queue::RescheduleReply;
        /// Changes when waiting and delayed items are due, or their priority.
        change_items POST (self) format!("/v1/queues/{}/items/change", self.queue), item::ChangeItemsRequest => queue::RescheduleReply;
    }

    /// Calls for the queue's items.
    #[must_use]
    pub fn items(&self) -> Items {
        Items {
            client: self.client.clone(),
            queue: self.queue.clone(),
            states: String::new(),
            with_data: String::new(),
        }
    }

    /// Calls for the queue's channels.
    #[must_use]
    pub fn channels(&self) -> Channels {
        Channels { client: self.client.clone(), queue: self.queue.clone() }
    }

    /// Calls for the schedules of recurring items.
    #[must_use]
    pub fn schedules(&self) -> Schedules {
        Schedules { client: self.client.clone(), queue: self.queue.clone() }
    }

    /// Calls for the queue's dead letters.
    #[must_use]
    pub fn dead_letters(&self) -> DeadLetters {
        DeadLetters { client: self.client.clone(), queue: self.queue.clone(), with_data: String::new() }
    }
}
