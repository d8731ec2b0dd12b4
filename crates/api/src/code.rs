//! The error codes. Each has a status, a title and a page, and says whether a retry helps.

use serde::{Deserialize, Serialize};
#[cfg(feature = "schema")]
use utoipa::{
    PartialSchema, ToSchema,
    openapi::{ObjectBuilder, RefOr, Schema, Type},
};

/// What can happen if a refused request is sent again, unchanged. The client uses this to decide on retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Retry {
    /// It will be refused again.
    Never,
    /// It may succeed later, for example when a lock is released. Only the caller knows whether to wait for that.
    ByCaller,
    /// It will probably succeed in a moment.
    Soon,
    /// It may succeed at another server of the cluster now, and at this one later.
    ElsewhereOrLater,
    /// It may succeed at another server of the cluster, but never at this one.
    Elsewhere,
    /// This server is shutting down. The request may succeed at another one now, and at this one after its restart.
    Restart,
    /// It may succeed as soon as the cluster has elected a leader. This takes a few seconds at most.
    Election,
}

/// One row for each code: its name, its status, whether a retry helps, and its title.
macro_rules! error_codes {
    ($($variant:ident $name:literal $status:literal $retry:ident $title:literal;)+) => {
        /// A stable error code. Its page says what it means and what to do.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[non_exhaustive]
        pub enum ErrorCode {
            $(#[doc = $title] #[serde(rename = $name)] $variant,)+
            /// A code that this version of the client does not know. The server never sends it.
            #[serde(other, rename = "UNKNOWN")]
            Unknown,
        }

        impl ErrorCode {
            /// Every code that a server can send.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// Its name in the API.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $name,)+ Self::Unknown => "UNKNOWN" }
            }

            /// The HTTP status that carries it.
            #[must_use]
            pub const fn status(self) -> u16 {
                match self { $(Self::$variant => $status,)+ Self::Unknown => 500 }
            }

            /// What can happen if the same call is sent again.
            #[must_use]
            pub const fn retry(self) -> Retry {
                match self { $(Self::$variant => Retry::$retry,)+ Self::Unknown => Retry::Never }
            }

            /// Whether the same call may succeed later, at the same server.
            #[must_use]
            pub const fn is_retryable(self) -> bool {
                !matches!(self.retry(), Retry::Never | Retry::Elsewhere)
            }

            /// What it means, in a few words.
            #[must_use]
            pub const fn title(self) -> &'static str {
                match self { $(Self::$variant => $title,)+ Self::Unknown => "Unknown error" }
            }

            /// Its page in Markdown. It says what the code means, what to do, and which facts come with it.
            #[must_use]
            pub const fn page(self) -> &'static str {
                match self {
                    $(Self::$variant => include_str!(concat!("../../../docs/errors/", $name, ".md")),)+
                    Self::Unknown => "",
                }
            }

            /// The path of its page, which is the `type` of a problem.
            #[must_use]
            pub const fn path(self) -> &'static str {
                match self { $(Self::$variant => concat!("/docs/errors/", $name),)+ Self::Unknown => "about:blank" }
            }
        }
    };
}

error_codes! {
    // The request itself.
    InvalidJson "INVALID_JSON" 400 Never "The body is not valid JSON";
    InvalidField "INVALID_FIELD" 400 Never "A field of the body is missing, unknown or of the wrong type";
    OutOfBounds "OUT_OF_BOUNDS" 400 Never "A value is out of bounds";
    JsonTooDeep "JSON_TOO_DEEP" 400 Never "The JSON is nested too deeply";
    InvalidKeyValues "INVALID_KEY_VALUES" 400 Never "The key values are not valid";
    ReservedKey "RESERVED_KEY" 403 Never "A key is reserved";
    InvalidName "INVALID_NAME" 400 Never "The name is not valid";
    InvalidId "INVALID_ID" 400 Never "An id in the path is not valid";
    InvalidParameter "INVALID_PARAMETER" 400 Never "A query parameter or header is not valid";
    InvalidQuery "INVALID_QUERY" 400 Never "The query is not valid";
    PageTokenMismatch "PAGE_TOKEN_MISMATCH" 400 Never "The page token belongs to another query";
    RequestIdMismatch "REQUEST_ID_MISMATCH" 400 Never "Idempotency-Key and request_id differ";
    RequestIdReused "REQUEST_ID_REUSED" 422 Never "The request id was used for another request";
    RouteNotFound "ROUTE_NOT_FOUND" 404 Never "The API has no such path";
    MethodNotAllowed "METHOD_NOT_ALLOWED" 405 Never "The path does not support this method";
    RequestTimeout "REQUEST_TIMEOUT" 408 ByCaller "The request timed out";
    BodyTooLarge "BODY_TOO_LARGE" 413 Never "The body is too large";
    Unauthenticated "UNAUTHENTICATED" 401 Never "Authentication is required";
    Forbidden "FORBIDDEN" 403 Never "Permission denied";
    HttpsRequired "HTTPS_REQUIRED" 400 Never "The server accepts only HTTPS";
    HostNotAllowed "HOST_NOT_ALLOWED" 403 Never "The server does not accept this host name";
    OriginNotAllowed "ORIGIN_NOT_ALLOWED" 403 Never "Cross-origin requests are not allowed";
    UnsupportedMediaType "UNSUPPORTED_MEDIA_TYPE" 415 Never "The body is not declared as JSON";
    RevisionMismatch "REVISION_MISMATCH" 412 Never "The resource has changed since it was read";
    AlreadyExists "ALREADY_EXISTS" 409 Never "The name or the key values are already in use";
    KeyValuesImmutable "KEY_VALUES_IMMUTABLE" 409 Never "Key values are immutable";
    StillWaiting "STILL_WAITING" 202 Soon "The request is still waiting, and keeps its position";
    WaitCancelled "WAIT_CANCELLED" 409 Never "The wait was cancelled";
    // Locker.
    LockHeld "LOCK_HELD" 409 ByCaller "The lock is held";
    LockNotFound "LOCK_NOT_FOUND" 404 Never "The lock has no holders or waiters";
    LockNotHeld "LOCK_NOT_HELD" 409 Never "The session does not hold the lock";
    StaleToken "STALE_TOKEN" 409 Never "The fencing token is stale";
    LockModeMismatch "LOCK_MODE_MISMATCH" 409 ByCaller "The lock is in use in another mode";
    LockUpgradeDeadlock "LOCK_UPGRADE_DEADLOCK" 409 Never "The lock upgrade would deadlock";
    DuplicateLock "DUPLICATE_LOCK" 400 Never "The request names a lock twice";
    TooManyLocks "TOO_MANY_LOCKS" 409 Never "The session holds the maximum number of locks";
    SessionExpired "SESSION_EXPIRED" 410 Never "The session has expired or never existed";
    // Limiter.
    LimitReached "LIMIT_REACHED" 409 ByCaller "A limit is reached";
    RuleNotFound "RULE_NOT_FOUND" 404 Never "There is no such rule";
    OverrideNotFound "OVERRIDE_NOT_FOUND" 404 Never "There is no such override";
    CounterNotFound "COUNTER_NOT_FOUND" 404 Never "There is no such counter";
    HoldNotFound "HOLD_NOT_FOUND" 404 Never "There is no such hold";
    OverrideNotNarrower "OVERRIDE_NOT_NARROWER" 400 Never "The override is not narrower than its rule";
    CounterUnderflow "COUNTER_UNDERFLOW" 409 Never "The decrement exceeds the available amount";
    CounterOverflow "COUNTER_OVERFLOW" 409 Never "The counter would exceed 64 bits";
    TooManyRules "TOO_MANY_RULES" 409 Never "The maximum number of rules or overrides is reached";
    // Queue.
    TooManyQueues "TOO_MANY_QUEUES" 409 Never "The maximum number of queues is reached";
    QueueNotFound "QUEUE_NOT_FOUND" 404 Never "There is no such queue";
    QueueDeleting "QUEUE_DELETING" 409 ByCaller "The queue is being deleted";
    QueueFull "QUEUE_FULL" 429 Soon "The queue is full";
    BacklogFull "BACKLOG_FULL" 429 Soon "The backlog limit is reached";
    QueueDraining "QUEUE_DRAINING" 409 Never "The queue is draining";
    ChannelNotFound "CHANNEL_NOT_FOUND" 404 Never "There is no such channel";
    AppNotFound "APP_NOT_FOUND" 404 Never "There is no such app";
    ItemGroupNotFound "ITEM_GROUP_NOT_FOUND" 404 Never "There is no such item group";
    ItemGroupConflict "ITEM_GROUP_CONFLICT" 409 Never "The state of the item group does not allow this";
    QueueHasDependencies "QUEUE_HAS_DEPENDENCIES" 409 Never "The queue is tied to item groups or other queues";
    ScheduleNotFound "SCHEDULE_NOT_FOUND" 404 Never "There is no such schedule";
    TooManySchedules "TOO_MANY_SCHEDULES" 409 Never "The queue has too many schedules";
    AlreadyAdded "ALREADY_ADDED" 409 Never "The item was already added";
    EarlierItemRefused "EARLIER_ITEM_REFUSED" 409 ByCaller "An earlier item of the request was refused";
    PositionPassed "POSITION_PASSED" 409 Never "The source has passed the position of this item";
    TooManySources "TOO_MANY_SOURCES" 409 Never "The queue has items of too many sources";
    IdempotencyKeyReused "IDEMPOTENCY_KEY_REUSED" 409 Never "The idempotency key was used for another item";
    ItemNotFound "ITEM_NOT_FOUND" 404 Never "There is no such item";
    StaleLease "STALE_LEASE" 409 Never "The lease token is stale";
    ItemCancelled "ITEM_CANCELLED" 409 Never "The work on the item was cancelled";
    PauseNotFound "PAUSE_NOT_FOUND" 404 Never "There is no such pause";
    RulesAreShared "RULES_ARE_SHARED" 409 Never "The queue shares rules with other queues or counters";
    TooManyPauses "TOO_MANY_PAUSES" 409 Never "The queue has the maximum number of pauses";
    TaintNotFound "TAINT_NOT_FOUND" 404 Never "There are no taints for this query";
    TooManyTaints "TOO_MANY_TAINTS" 409 Never "The queue has taints for too many queries";
    TooMuchMetadata "TOO_MUCH_METADATA" 409 Never "The channel has the maximum amount of metadata";
    // The cluster.
    SpaceNotFound "SPACE_NOT_FOUND" 404 Never "There is no such space";
    SpaceDeleting "SPACE_DELETING" 409 ByCaller "The space is being deleted";
    TooManySpaces "TOO_MANY_SPACES" 409 Never "The maximum number of spaces is reached";
    NodeNotFound "NODE_NOT_FOUND" 404 Never "There is no such node";
    GroupNotFound "GROUP_NOT_FOUND" 404 Never "There is no such group";
    LastNode "LAST_NODE" 409 Never "The last node cannot be removed";
    CannotLead "CANNOT_LEAD" 409 Never "The node cannot lead";
    CannotRestart "CANNOT_RESTART" 409 Never "The group cannot be restarted";
    ChangePending "CHANGE_PENDING" 409 ByCaller "The change has not finished yet";
    NodeRemoved "NODE_REMOVED" 503 Elsewhere "The node was removed from the cluster";
    ClusterReplaced "CLUSTER_REPLACED" 503 Elsewhere "A restored cluster has replaced this one";
    // Stored backups.
    BackupNotFound "BACKUP_NOT_FOUND" 404 Never "There is no such backup";
    BackupUnreadable "BACKUP_UNREADABLE" 409 Never "The backup cannot be read";
    BackupStorageFailed "BACKUP_STORAGE_FAILED" 503 ByCaller "The storage of the backups has failed";
    // Partitioned spaces.
    PartitionKeyMissing "PARTITION_KEY_MISSING" 400 Never "The resource lacks the partition key of its space";
    AcrossPartitions "ACROSS_PARTITIONS" 400 Never "The request needs several values of the partition key in one step";
    PartitionConflict "PARTITION_CONFLICT" 409 Never "The partitioning of the space does not allow this";
    // Access control.
    IdentityNotFound "IDENTITY_NOT_FOUND" 404 Never "There is no such identity or issuer";
    InvalidGrant "INVALID_GRANT" 400 Never "The grant is not valid";
    NoAdministrator "NO_ADMINISTRATOR" 409 Never "There would be no administrator";
    // The service.
    RightsChanged "RIGHTS_CHANGED" 503 Soon "Your permissions have just changed";
    QuotaReached "QUOTA_REACHED" 429 Soon "You have reached your quota";
    TooManyWaiters "TOO_MANY_WAITERS" 429 Soon "Too many requests are waiting";
    Overloaded "OVERLOADED" 503 Soon "The server is overloaded";
    ShuttingDown "SHUTTING_DOWN" 503 Restart "The server is shutting down";
    DiskFull "DISK_FULL" 503 ElsewhereOrLater "The disk is full";
    MemoryFull "MEMORY_FULL" 503 ByCaller "The memory limit is reached";
    StorageFailed "STORAGE_FAILED" 503 ElsewhereOrLater "The log cannot be written";
    NotLeader "NOT_LEADER" 503 Election "Another node is the leader";
    NoQuorum "NO_QUORUM" 503 Election "The node cannot reach a majority";
    NoLeader "NO_LEADER" 503 Election "No leader is known";
    OutcomeUnknown "OUTCOME_UNKNOWN" 503 Election "The outcome of the request is unknown";
    Internal "INTERNAL" 500 Never "Internal error";
}

/// The derived schema would have the names of the variants, not those of the API.
#[cfg(feature = "schema")]
impl PartialSchema for ErrorCode {
    fn schema() -> RefOr<Schema> {
        ObjectBuilder::new()
            .schema_type(Type::String)
            .description(Some("A stable error code. Its page says what it means and what to do."))
            .enum_values(Some(Self::ALL.iter().map(|code| code.as_str())))
            .into()
    }
}

#[cfg(feature = "schema")]
impl ToSchema for ErrorCode {
    fn name() -> std::borrow::Cow<'static, str> {
        "ErrorCode".into()
    }
}

impl std::fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_reads_back_and_has_an_error_status() {
        for code in ErrorCode::ALL {
            let json = serde_json::to_string(code).unwrap();
            assert_eq!(json, format!("\"{code}\""));
            assert_eq!(serde_json::from_str::<ErrorCode>(&json).unwrap(), *code);
            assert!((400..=503).contains(&code.status()) || *code == ErrorCode::StillWaiting, "{code}");
            assert_eq!(code.path(), format!("/docs/errors/{code}"));
            assert!(code.page().starts_with(&format!("# {code}\n")), "{code}");
            assert!(code.page().contains("\n## What to do\n"), "{code}");
        }
    }

    #[test]
    fn no_page_is_left_of_a_code_that_is_gone() {
        let pages = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/errors")).unwrap();
        let mut names: Vec<String> =
            pages.map(|page| page.unwrap().file_name().into_string().unwrap().replace(".md", "")).collect();
        names.sort();
        let mut codes: Vec<String> = ErrorCode::ALL.iter().map(ToString::to_string).collect();
        codes.sort();
        assert_eq!(names, codes);
    }

    #[test]
    fn a_code_of_a_newer_server_is_unknown() {
        assert_eq!(serde_json::from_str::<ErrorCode>("\"FROM_THE_FUTURE\"").unwrap(), ErrorCode::Unknown);
    }
}
