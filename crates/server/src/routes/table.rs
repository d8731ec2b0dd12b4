//! The table of all calls of the API. A row has everything that the server, the API document and the clients have to
//! know about a call:
//!
//! ```text
//!  row ─┬─► router.rs        where the handler is found
//!       ├─► admission        on which path and threads it runs, and which bounds apply
//!       ├─► admission/record whether the audit log has it
//!       ├─► admission/routed whether it exists in each space
//!       └─► openapi          the API document ─► the clients
//! ```
//! The comment of a row is its text in the API document: first the title, then the description. The compiler refuses a row
//! without one of its parts, and a row that allows others than its handler does.

use std::{collections::BTreeSet, sync::LazyLock};

use axum::response::Response;
use http::Method;
#[cfg(test)]
use willow_api::ErrorCode;
use willow_core::access::Permission;

use crate::{
    access::{Callers, Signature},
    backend::BoxFuture,
    extract::RequestContext,
};

/// One call of the API.
#[derive(Debug)]
pub(crate) struct Endpoint {
    pub(crate) method: Method,
    /// Parts in braces stand for any text.
    pub(crate) path: &'static str,
    /// Who may make the call, and whether it exists in each space.
    pub(crate) signature: Signature,
    pub(crate) effect: Effect,
    pub(crate) time: Time,
    pub(crate) reply: Reply,
    /// Whether clients batch it in `POST /v1/calls` by themselves. They do for the frequent endpoints among those that a
    /// batch accepts. Clients read this from the API document.
    #[cfg(test)]
    pub(crate) is_batched: bool,
    /// Whether the call can be made without its body. This means the same as `{}`.
    pub(crate) has_optional_body: bool,
    /// The errors that this call can have. Those that all calls of its kind can have are added in `openapi`.
    #[cfg(test)]
    pub(crate) errors: &'static [ErrorCode],
    /// Gives a call to the handler.
    pub(crate) respond: fn(Box<RequestContext>) -> BoxFuture<'static, Response>,
}

/// The rows of one part of the API.
struct Part {
    endpoints: &'static [Endpoint],
    /// Makes their part of the API document.
    #[cfg(test)]
    document: fn() -> utoipa::openapi::OpenApi,
}

/// What a call changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Nothing.
    Reads,
    /// Nothing. Workers keep it open beside their other calls, so it has quotas of its own. Otherwise, it would crowd out their heartbeats.
    Watches,
    /// Nothing, except that a round robin moves its cursor.
    Queries,
    /// It renews a lease. A retry does no harm.
    Renews,
    /// Something. With the same request id, a retry gets the first response.
    Changes,
    /// The same, and the caller can say which revision to change.
    Edits,
    /// It may give the caller something that others then cannot have. If the client does not get the response, the
    /// server takes it back.
    Grants,
    /// It ends a request, and gives back what this was granted. So callers may do it even if they have used up their quota.
    Cancels,
    /// Whatever the calls inside of it do. Each of them has its own request id, and counts under the quota.
    Batches,
}

/// How long a call keeps a thread busy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Time {
    /// Some tenths of a millisecond at most, unless its body is large.
    Short,
    /// Longer, even if its body is small. So it does not run on the threads of short calls.
    Long,
}

/// What an endpoint responds with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    /// Nearly always some kilobytes at most.
    Small,
    /// Perhaps megabytes. They need memory until the client has read them, so the server bounds them.
    Large,
    /// The same, but only if the body has the field `next`.
    LargeWithNext,
    /// A file, piece by piece.
    File,
    /// Events, for as long as the client stays.
    Events,
    /// A status and headers, which a proxy may pass on to the public.
    ForwardAuth,
    /// A gRPC message and trailers.
    Grpc,
}

impl Effect {
    /// Whether it changes nothing that a retry could change again.
    pub(crate) fn is_read(self) -> bool {
        matches!(self, Self::Reads | Self::Watches | Self::Queries)
    }

    /// Whether it counts under the quota of its caller.
    pub(crate) fn counts_under_quota(self) -> bool {
        !matches!(self, Self::Cancels | Self::Batches)
    }
}

impl Endpoint {
    /// Whether the call asks how the server is. Such calls are served even when others are not.
    pub(crate) fn is_probe(&self) -> bool {
        !self.path.starts_with("/v1/") && self.reply != Reply::Grpc
    }

    /// Whether a plain request for it can do without hyper: the length of its response is known before it is sent.
    pub(crate) fn may_use_fast_path(&self) -> bool {
        !matches!(self.reply, Reply::File | Reply::Events | Reply::Grpc)
    }

    /// Whether it may be served together with the requests before and behind it on a connection. The handlers of such calls read
    /// nothing before they propose their command.
    pub(crate) fn may_overlap(&self) -> bool {
        use Permission::{ItemsAdd, ItemsTake, LimitsUse, LocksUse};
        let is_work = matches!(self.signature.callers, Callers::With(ItemsAdd | ItemsTake | LimitsUse | LocksUse));
        is_work && self.time == Time::Short && !self.effect.is_read()
    }

    /// Whether it may come inside of `POST /v1/calls`.
    pub(crate) fn is_allowed_in_batch(&self) -> bool {
        let is_light = self.time == Time::Short && self.reply == Reply::Small && self.effect != Effect::Batches;
        is_light && self.method == Method::POST && self.signature.is_in_space
    }

    /// Its position in [`all`].
    pub(crate) fn number(&self) -> usize {
        let mut before = 0;
        for Part { endpoints, .. } in PARTS {
            match endpoints.element_offset(self) {
                Some(at) => return before + at,
                None => before += endpoints.len(),
            }
        }
        unreachable!("all rows are in the table")
    }

    /// Whether the call manages something, so that the audit log must have it.
    pub(crate) fn is_audited(&self) -> bool {
        use Permission::{
            AccessManage, ClusterBackup, ClusterManage, LimitsManage, LocksForce, QueuesManage, SpacesManage,
        };
        let manages = matches!(
            self.signature.callers,
            Callers::With(
                AccessManage | ClusterBackup | ClusterManage | LimitsManage | LocksForce | QueuesManage | SpacesManage
            )
        );
        manages && self.method != Method::GET
    }
}

/// The Rust name of a method.
macro_rules! method {
    (get) => {
        Method::GET
    };
    (post) => {
        Method::POST
    };
    (put) => {
        Method::PUT
    };
    (patch) => {
        Method::PATCH
    };
    (delete) => {
        Method::DELETE
    };
}

/// Whether this type starts with `Option`.
macro_rules! is_optional {
    (Option $($rest:tt)+) => {
        true
    };
    ($($rest:tt)*) => {
        false
    };
}

/// Reads the rows of one part of the API. `body`, `parameters` and `answers` are for the document, as in `utoipa::path`. The
/// arguments in the path are not listed, because `openapi` knows them by their names.
macro_rules! endpoints {
    ($tag:literal $(
        $(#[$($about:tt)+])+
        $method:ident $path:tt $module:ident::$handler:ident {
            allowed: $allowed:ident, effect: $effect:ident, time: $time:ident, reply: $reply:ident,
            batched: $batched:literal,
            parameters: [$($parameters:tt)*], body: [$($($body:tt)+)?],
            answers: $([$status:tt $description:tt $($answer:tt)+])+,
            errors: [$($error:ident),* $(,)?],
        }
    )+) => {
        /// What the API document says about each call. Only the macro of utoipa reads these functions.
        #[cfg(test)]
        mod documented {
            #![allow(dead_code, unused_imports, reason = "they only carry the attributes")]
            use super::*;

            $(
                $(#[$($about)+])+
                #[utoipa::path($method, path = $path, tag = $tag, params($($parameters)*), $(request_body = $($body)+,)?
                    responses($((status = $status, description = $description, body = $($answer)+)),+))]
                fn $handler() {}
            )+

            #[derive(utoipa::OpenApi)]
            #[openapi(paths($($handler),+))]
            pub(super) struct Document;
        }

        pub(super) static PART: super::Part = super::Part {
            endpoints: ENDPOINTS,
            #[cfg(test)]
            document: <documented::Document as utoipa::OpenApi>::openapi,
        };

        static ENDPOINTS: &[super::Endpoint] = {
            use http::Method;

            use super::{Effect, Endpoint, Reply, Time};
            use crate::access::Signature;

            &[$(Endpoint {
                method: method!($method),
                path: $path,
                signature: Signature::of::<$allowed, _, _>(&$module::$handler),
                effect: Effect::$effect,
                time: Time::$time,
                reply: Reply::$reply,
                #[cfg(test)]
                is_batched: $batched,
                has_optional_body: is_optional!($($($body)+)?),
                #[cfg(test)]
                errors: &[$(willow_api::ErrorCode::$error),*],
                respond: |context| crate::extract::Handler::respond($module::$handler, context),
            }),+]
        };
    };
}

mod access;
mod apps;
mod backups;
mod forecast;
mod gateway;
mod item_groups;
mod items;
mod jobs;
mod limiter;
mod locks;
mod login;
mod operations;
mod partitions;
mod queues;
mod spaces;

pub(crate) use gateway::SHOULD_RATE_LIMIT;

static PARTS: [&Part; 15] = [
    &locks::PART,
    &limiter::PART,
    &gateway::PART,
    &queues::PART,
    &items::PART,
    &jobs::PART,
    &item_groups::PART,
    &apps::PART,
    &forecast::PART,
    &spaces::PART,
    &partitions::PART,
    &access::PART,
    &login::PART,
    &operations::PART,
    &backups::PART,
];

/// All rows.
pub(crate) fn all() -> impl Iterator<Item = &'static Endpoint> {
    PARTS.iter().flat_map(|part| part.endpoints)
}

/// What the rows say in the API document.
#[cfg(test)]
pub(crate) fn document() -> utoipa::openapi::OpenApi {
    PARTS.iter().fold(utoipa::openapi::OpenApi::default(), |document, part| document.merge_from((part.document)()))
}

/// Finds the row of a request. `path` does not name a space.
pub(crate) fn find(method: &Method, path: &str) -> Option<&'static Endpoint> {
    // HEAD is served like GET, without the body.
    let method = if method == Method::HEAD { &Method::GET } else { method };
    at(path).iter().find(|endpoint| endpoint.method == *method).copied()
}

/// The rows of a path, whatever their method.
pub(crate) fn at(path: &str) -> &'static [&'static Endpoint] {
    static PATHS: LazyLock<Segment> = LazyLock::new(|| all().fold(Segment::default(), Segment::with));
    PATHS.find(path.as_bytes()).unwrap_or_default()
}

/// What follows `/v1/` in the paths that exist in each space, up to the next slash.
pub(crate) fn parts_of_spaces() -> &'static BTreeSet<&'static str> {
    static PARTS: LazyLock<BTreeSet<&str>> = LazyLock::new(|| {
        let in_space = all().filter(|endpoint| endpoint.signature.is_in_space);
        in_space.filter_map(|endpoint| endpoint.path.split('/').nth(2)).collect()
    });
    &PARTS
}

/// A part of a path between slashes, and what can follow it.
#[derive(Debug, Default)]
struct Segment {
    /// The calls whose path ends here.
    endpoints: Vec<&'static Endpoint>,
    next: Vec<(&'static str, Self)>,
    /// Follows any other text.
    next_argument: Option<Box<Self>>,
}

impl Segment {
    fn with(mut self, endpoint: &'static Endpoint) -> Self {
        let mut segment = &mut self;
        for name in endpoint.path.split('/').skip(1) {
            segment = match name.starts_with('{') {
                true => segment.next_argument.get_or_insert_default(),
                false => segment.named(name),
            };
        }
        segment.endpoints.push(endpoint);
        self
    }

    fn named(&mut self, name: &'static str) -> &mut Self {
        let at = self.next.iter().position(|(known, _)| *known == name).unwrap_or(self.next.len());
        if at == self.next.len() {
            self.next.push((name, Self::default()));
        }
        &mut self.next[at].1
    }

    /// Finds the rest of a path, which is empty or starts with a slash. Names come before arguments.
    fn find(&self, rest: &[u8]) -> Option<&[&'static Endpoint]> {
        if rest.is_empty() {
            return Some(&*self.endpoints).filter(|found| !found.is_empty());
        }
        let rest = rest.strip_prefix(b"/")?;
        let (name, rest) = rest.split_at(memchr::memchr(b'/', rest).unwrap_or(rest.len()));
        let by_name =
            self.next.iter().find(|(known, _)| known.as_bytes() == name).and_then(|(_, next)| next.find(rest));
        by_name.or_else(|| self.next_argument.as_ref().filter(|_| !name.is_empty())?.find(rest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every row must have all facts. If they had a default, a row could leave some out, and this would not compile.
    const _: fn() = || {
        trait HasNoDefault<Reason> {
            fn check() {}
        }
        impl<T: ?Sized> HasNoDefault<()> for T {}
        impl<T: Default> HasNoDefault<bool> for T {}
        <Endpoint as HasNoDefault<_>>::check();
    };

    fn found(method: &Method, path: &str) -> Option<&'static str> {
        find(method, path).map(|endpoint| endpoint.path)
    }

    #[test]
    fn every_row_is_found_by_its_own_path() {
        for (number, endpoint) in all().enumerate() {
            assert_eq!(endpoint.number(), number);
            let path = endpoint.path.replace(['{', '}'], "");
            let same = find(&endpoint.method, &path).is_some_and(|found| std::ptr::eq(found, endpoint));
            assert!(same, "{} {}", endpoint.method, endpoint.path);
        }
    }

    #[test]
    fn names_come_before_arguments() {
        assert_eq!(found(&Method::POST, "/v1/queues/query"), Some("/v1/queues/query"));
        assert_eq!(found(&Method::HEAD, "/v1/queues/a"), Some("/v1/queues/{queue}"));
        // A queue can be called like a call.
        assert_eq!(found(&Method::POST, "/v1/queues/query/items/query"), Some("/v1/queues/{queue}/items/query"));
        for missing in
            ["/v1/queues/", "/v1/queues/a/", "/v1", "/", "", "v1/locks", "/v1/locks/a/b", "/v1/queues//items"]
        {
            assert_eq!(found(&Method::POST, missing), None, "{missing}");
        }
        assert_eq!(found(&Method::GET, "/v1/queues/query"), None, "the router answers that this needs POST");
    }

    /// An auditor who reads the audit log must find every change by those who manage something.
    #[test]
    fn the_audit_log_has_changes_and_not_reads() {
        for (method, path, is_audited) in [
            (Method::DELETE, "/v1/locks/a", true),
            (Method::POST, "/v1/cluster/backup", true),
            (Method::GET, "/v1/access", false),
            (Method::POST, "/v1/locks", false),
            (Method::POST, "/v1/queues/query", false),
        ] {
            let endpoint = find(&method, path).unwrap();
            assert_eq!(endpoint.is_audited(), is_audited, "{method} {path}");
        }
    }

    #[test]
    fn the_server_accepts_every_batched_route_in_a_batch() {
        for endpoint in all().filter(|endpoint| endpoint.is_batched) {
            assert!(endpoint.is_allowed_in_batch(), "{} {}", endpoint.method, endpoint.path);
        }
    }

    #[test]
    fn what_searches_takes_long() {
        for endpoint in all().filter(|endpoint| endpoint.path.ends_with("/query") || endpoint.path.ends_with("/facets"))
        {
            assert_eq!(endpoint.time, Time::Long, "{}", endpoint.path);
        }
    }
}
