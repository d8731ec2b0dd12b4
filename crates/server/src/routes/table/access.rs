//! Access control.

#[cfg(test)]
use willow_api::{
    access::{
        AccessList, CanReply, CanRequest, CreateIdentityRequest, CreateTokenRequest, DeletedIdentity, Identity,
        IdentityWithToken, PutIssuerRequest, UpdateIdentityRequest,
    },
    queue::DoneReply,
};

use crate::{
    access::{AccessManage, Nothing},
    routes::access,
};

endpoints! { "access"
    /// List identities and grants
    ///
    /// Shows all identities with their grants, and when their tokens were used, but never the tokens.
    get "/v1/access" access::list_access {
        allowed: AccessManage, effect: Reads, time: Long, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "All identities and issuers" AccessList],
        errors: [],
    }

    /// Create an identity
    ///
    /// Adds an identity that can call the server, and returns a token. Only this response has the token. With the first
    /// identity, access control is enabled: from then on, every request requires authentication. So the first one must
    /// be an administrator.
    post "/v1/access/identities" access::create_identity {
        allowed: AccessManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [CreateIdentityRequest],
        answers: [201 "Created" IdentityWithToken],
        errors: [InvalidName, InvalidGrant, InvalidQuery, AlreadyExists, NoAdministrator],
    }

    /// Change an identity
    ///
    /// Revoked permissions take effect immediately at every server that can be reached.
    patch "/v1/access/identities/{identity}" access::update_identity {
        allowed: AccessManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [UpdateIdentityRequest],
        answers: [200 "Changed" Identity],
        errors: [InvalidGrant, InvalidQuery, IdentityNotFound, NoAdministrator],
    }

    /// Delete an identity
    delete "/v1/access/identities/{identity}" access::delete_identity {
        allowed: AccessManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "Deleted" DeletedIdentity],
        errors: [IdentityNotFound, NoAdministrator],
    }

    /// Rotate the token of an identity
    ///
    /// Only this response has the token. The old one is valid for another hour, so that you can replace it everywhere.
    post "/v1/access/identities/{identity}/tokens" access::create_token {
        allowed: AccessManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [Option<CreateTokenRequest>],
        answers: [201 "The new token" IdentityWithToken],
        errors: [IdentityNotFound, InvalidGrant],
    }

    /// Add or replace an issuer
    ///
    /// Adds an issuer of signed tokens (JWT), such as a CI system or Kubernetes. Identities with matching `claims` can
    /// then use these tokens.
    put "/v1/access/issuers/{issuer}" access::put_issuer {
        allowed: AccessManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [PutIssuerRequest],
        answers: [200 "Stored" DoneReply],
        errors: [InvalidName],
    }

    /// Delete an issuer
    delete "/v1/access/issuers/{issuer}" access::delete_issuer {
        allowed: AccessManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "Deleted" DoneReply],
        errors: [IdentityNotFound],
    }

    /// Check a permission
    ///
    /// Reports whether you, or another identity, may do something, and which grants decide this.
    post "/v1/access/can" access::can {
        allowed: Nothing, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [], body: [CanRequest],
        answers: [200 "The decision, and its reason" CanReply],
        errors: [InvalidGrant, InvalidKeyValues, IdentityNotFound],
    }
}
