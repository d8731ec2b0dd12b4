//! People log in at a provider.

#[cfg(test)]
use willow_api::{
    login::{
        BeginLoginReply, BeginLoginRequest, FinishLoginRequest, LogOutReply, Login, Provider, ProviderList,
        PutProviderRequest,
    },
    queue::DoneReply,
};

use crate::{
    access::{AccessManage, Nothing, Public},
    routes::login,
};

endpoints! { "access"
    /// Add or replace a provider
    ///
    /// People can then log in there with their accounts (OpenID Connect). They get the grants of all identities whose `claims` they
    /// have, such as `{"issuer": "acme", "claims": {"groups": "platform"}}`. Providers and issuers share their names.
    put "/v1/access/providers/{provider}" login::put_provider {
        allowed: AccessManage, effect: Changes, time: Long, reply: Small, batched: false,
        parameters: [], body: [PutProviderRequest],
        answers: [200 "Stored" Provider],
        errors: [InvalidName, ChangePending],
    }

    /// Delete a provider
    ///
    /// All logins from this provider are revoked immediately.
    delete "/v1/access/providers/{provider}" login::delete_provider {
        allowed: AccessManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "Deleted" DoneReply],
        errors: [IdentityNotFound],
    }

    /// List login providers
    get "/v1/access/providers" login::list_providers {
        allowed: Public, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "The names of all providers" ProviderList],
        errors: [],
    }

    /// Start a login
    ///
    /// Returns the page of the provider to which you send the browser. The server keeps no state, so any node can
    /// finish the login.
    post "/v1/access/login/begin" login::begin_login {
        allowed: Public, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [], body: [BeginLoginRequest],
        answers: [200 "The login URL" BeginLoginReply],
        errors: [IdentityNotFound],
    }

    /// Finish a login
    ///
    /// Checks the authorization response with which the browser was redirected, asks the provider who the person is,
    /// and returns a token for them. An authorization response can be used only once, so after an error, start again.
    post "/v1/access/login/finish" login::finish_login {
        allowed: Public, effect: Changes, time: Long, reply: Small, batched: false,
        parameters: [], body: [FinishLoginRequest],
        answers: [200 "Logged in" Login],
        errors: [IdentityNotFound, AlreadyExists],
    }

    /// Log out
    ///
    /// Ends the login whose token authenticates this request. Other logins of the same person stay valid.
    post "/v1/access/logout" login::log_out {
        allowed: Nothing, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "Whether a login has ended" LogOutReply],
        errors: [],
    }
}
