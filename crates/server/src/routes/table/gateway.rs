//! Checks in the protocols of proxies.

use crate::{
    access::LimitsCheck,
    routes::gateway::{envoy, forward_auth},
};

endpoints! { "limiter"
    /// Check a request for a proxy
    ///
    /// Forward-auth for nginx, Caddy and Traefik: counts one request under all its rate limits, and responds with 200, or
    /// with 429 and `Retry-After`. Each query parameter is a key value, typed as on the command line: `?tenant=7`.
    /// Options start with `_`. `_header.tenant=X-Tenant` takes a value from a header, `_default.tenant=anonymous` applies
    /// if that header is missing, and `_cost.tokens=50` is a cost. `_cost_header.tokens=X-Tokens` takes it from a header,
    /// and `_used=true` reports usage that has happened. Headers that the URL does not name have no effect, except for
    /// `Authorization`. Programs use `POST` instead.
    get "/v1/limiter/check" forward_auth::forward_auth {
        allowed: LimitsCheck, effect: Changes, time: Short, reply: ForwardAuth, batched: false,
        parameters: [], body: [],
        answers: [200 "The request is allowed" String],
        errors: [],
    }
}

/// Envoy's rate limit service. It is not part of the REST API, so the table and the API document do not list it.
pub(crate) static SHOULD_RATE_LIMIT: super::Endpoint = super::Endpoint {
    method: http::Method::POST,
    path: "/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit",
    signature: crate::access::Signature::of::<LimitsCheck, _, _>(&envoy::should_rate_limit),
    effect: super::Effect::Changes,
    time: super::Time::Short,
    reply: super::Reply::Grpc,
    #[cfg(test)]
    is_batched: false,
    has_optional_body: false,
    #[cfg(test)]
    errors: &[],
    respond: |context| crate::extract::Handler::respond(envoy::should_rate_limit, context),
};
