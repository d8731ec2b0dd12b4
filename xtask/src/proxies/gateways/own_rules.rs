//! Rules that a user's proxy has besides the check. No configuration of the page may change their answers.

use super::gateway::Kind;
use crate::proxies::settings::replace;

/// An answer that a rule gives to a request without credentials.
pub(super) struct OwnAnswer {
    pub(super) line: &'static str,
    pub(super) status: &'static str,
    /// A part of the head or the body, in lower case.
    pub(super) contains: &'static str,
    /// Otherwise, only a request that passes the check gets it.
    pub(super) is_before_check: bool,
}

const PRIVATE: OwnAnswer =
    OwnAnswer { line: "GET /private", status: "401", contains: "www-authenticate: basic", is_before_check: true };
const DENIED: OwnAnswer = OwnAnswer { line: "GET /denied", status: "403", contains: "", is_before_check: true };
const LATE: OwnAnswer = OwnAnswer { line: "GET /late/", status: "403", contains: "", is_before_check: false };
/// Envoy does not check a route with a direct response.
const DIRECT: OwnAnswer = OwnAnswer { is_before_check: true, ..LATE };
const MISSING: OwnAnswer =
    OwnAnswer { line: "GET /late/missing", status: "404", contains: "our own page", is_before_check: false };

pub(super) fn answers(kind: Kind) -> &'static [OwnAnswer] {
    match kind {
        Kind::Nginx | Kind::Caddy => &[PRIVATE, DENIED, LATE, MISSING],
        Kind::Traefik => &[PRIVATE, DENIED, LATE],
        Kind::Envoy => &[DENIED, DIRECT],
        Kind::GrpcClient => &[],
    }
}

/// `satisfy any` would let a successful check stand in for the password. `/late/` is a directory without an index.
const NGINX: &str = r#"
    satisfy any;
    error_page 404 /own-page;
    location = /own-page { return 404 "our own page"; }
    location / {
      location /private { auth_basic staff; auth_basic_user_file /dev/null; proxy_pass http://127.0.0.1:3000; }
      location /denied { deny all; proxy_pass http://127.0.0.1:3000; }
      location /late/ { alias ./; }
"#;

const CADDY: &str = r#"
  bind 0.0.0.0
  basicauth /private {
    staff $2a$04$aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
  }
  handle /denied {
    error 403
  }
  error /late/ 403
  respond /late/missing "our own page" 404
"#;

const TRAEFIK_ROUTERS: &str = r#"
  routers:
    private: { entryPoints: [web], rule: "PathPrefix(`/private`)", middlewares: [staff, limit], service: app }
    denied: { entryPoints: [web], rule: "PathPrefix(`/denied`)", middlewares: [office, limit], service: app }
    late: { entryPoints: [web], rule: "PathPrefix(`/late/`)", middlewares: [limit, office], service: app }
"#;

const TRAEFIK_MIDDLEWARES: &str = r#"
  middlewares:
    staff: { basicAuth: { users: ["staff:{SHA}none"] } }
    office: { ipAllowList: { sourceRange: [192.0.2.0/24] } }
"#;

const ENVOY_FILTERS: &str = r#"
          http_filters:
          - name: envoy.filters.http.rbac
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC
              rules:
                action: DENY
                policies: { denied: { permissions: [{ url_path: { path: { exact: /denied } } }], principals: [{ any: true }] } }
"#;

const ENVOY_ROUTES: &str = " routes: [{ match: { path: /late/ }, direct_response: { status: 403 } }, ";

/// Adds the rules to a file of the page. They only concern their own paths.
pub(super) fn add(name: &str, text: &str) -> anyhow::Result<String> {
    let changes: &[(&str, &str)] = match name {
        "nginx.conf" => &[("\n    location / {\n", NGINX)],
        "Caddyfile" => &[("\n  bind 0.0.0.0\n", CADDY)],
        "routes.yml" => &[("\n  routers:\n", TRAEFIK_ROUTERS), ("\n  middlewares:\n", TRAEFIK_MIDDLEWARES)],
        "envoy.yaml" => &[("\n          http_filters:\n", ENVOY_FILTERS), (" routes: [", ENVOY_ROUTES)],
        _ => &[],
    };
    replace(text, changes)
}
