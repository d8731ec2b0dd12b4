//! Resolves the path of a request to its space and its endpoint.

use http::{Request, Uri, uri::PathAndQuery};

use crate::{
    extract::RawBody,
    routes::{
        gateway::envoy,
        table::{self, Endpoint, Reply, SHOULD_RATE_LIMIT},
    },
    space::SpaceName,
};

/// The ends of paths such as `/v1/spaces/{space}/isolate`, which are calls about a space, not in it.
const ABOUT_A_SPACE: [&str; 2] = ["isolate", "erase"];

/// A request, and what its path means.
#[derive(Debug)]
pub(crate) struct Routed {
    pub(crate) request: Request<RawBody>,
    /// The space in the path, and the path without it.
    pub(super) in_space: Option<(SpaceName, Uri)>,
    pub(crate) endpoint: Option<&'static Endpoint>,
}

impl Routed {
    pub(crate) fn new(request: Request<RawBody>) -> Self {
        let (in_space, endpoint) = resolve(&request);
        Self { request, in_space, endpoint }
    }

    pub(super) fn has_reply(&self, reply: Reply) -> bool {
        self.endpoint.is_some_and(|endpoint| endpoint.reply == reply)
    }
}

/// The space and the endpoint of a request, as in [`Routed`].
pub(super) fn resolve<B>(request: &Request<B>) -> (Option<(SpaceName, Uri)>, Option<&'static Endpoint>) {
    if request.uri().path() == SHOULD_RATE_LIMIT.path && request.method() == SHOULD_RATE_LIMIT.method {
        // gRPC fixes the path, so the space is in the metadata.
        let in_space = envoy::space(request.headers()).map(|space| (space, request.uri().clone()));
        return (in_space, Some(&SHOULD_RATE_LIMIT));
    }
    let in_space = split(request.uri());
    let path = in_space.as_ref().map_or_else(|| request.uri(), |(_, uri)| uri).path();
    let endpoint = table::find(request.method(), path);
    (in_space, endpoint)
}

/// The space of a path, if there is one, and the path without it. The rest of the path may start with `/v1` or not. So
/// the URL of a space can also be the base URL of a client that adds `/v1` itself.
fn split(uri: &Uri) -> Option<(SpaceName, Uri)> {
    let (name, rest) = uri.path().strip_prefix("/v1/spaces/")?.split_once('/')?;
    if name.is_empty() || rest.is_empty() || ABOUT_A_SPACE.contains(&rest) {
        return None;
    }
    let has_no_version = table::parts_of_spaces().contains(rest.split('/').next().unwrap_or_default());
    let (version, query) = (if has_no_version { "/v1" } else { "" }, uri.query());
    let path = format!("{version}/{rest}{}{}", if query.is_some() { "?" } else { "" }, query.unwrap_or_default());
    let name = SpaceName::from(name);
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(PathAndQuery::try_from(path).ok()?);
    Some((name, Uri::from_parts(parts).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_space_is_a_base_url_for_every_path() {
        let cases = [
            ("/v1/spaces/a/locks", Some("a"), "/v1/locks"),
            ("/v1/spaces/a/queues/query/items?x=1&y", Some("a"), "/v1/queues/query/items?x=1&y"),
            ("/v1/spaces/a/v1/locks/query", Some("a"), "/v1/locks/query"),
            ("/v1/spaces/a/v1/cluster", Some("a"), "/v1/cluster"),
            ("/v1/spaces/a/livez", Some("a"), "/livez"),
            ("/v1/spaces/a/isolate", None, "/v1/spaces/a/isolate"),
            ("/v1/spaces/a/erase", None, "/v1/spaces/a/erase"),
            ("http://host:1/v1/spaces/a/locks", Some("a"), "http://host:1/v1/locks"),
            ("/v1/spaces/a", None, "/v1/spaces/a"),
            ("/v1/spaces/a/", None, "/v1/spaces/a/"),
            ("/v1/spaces//locks", None, "/v1/spaces//locks"),
            ("/v1/spaces", None, "/v1/spaces"),
            ("/v1/locks", None, "/v1/locks"),
        ];
        for (path, name, rest) in cases {
            let uri: Uri = path.parse().unwrap();
            let (space, uri) = split(&uri).map_or((None, uri), |(space, uri)| (Some(space), uri));
            assert_eq!(space, name.map(SpaceName::from), "{path}");
            assert_eq!(uri.to_string(), rest, "{path}");
        }
    }
}
