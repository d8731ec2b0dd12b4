package willow

import "context"

// Access are the calls for access control: identities, and what they may do.
type Access struct{ client *Client }

// Access returns the calls for access control.
func (c *Client) Access() Access { return Access{c} }

// List returns who may do what: all identities, and all issuers of signed tokens.
func (a Access) List(ctx context.Context) (*AccessList, error) {
	return sendIdempotent[AccessList](ctx, a.client, newCall("GET /v1/access"))
}

// Can says whether you, or another identity, may do something, and why.
func (a Access) Can(ctx context.Context, request CanRequest) (*CanReply, error) {
	return sendIdempotent[CanReply](ctx, a.client, newCall("POST /v1/access/can").json(request))
}

// CreateIdentity adds an identity. Only this response has its token. The first identity must be an administrator. From
// then on, every call needs a proof.
func (a Access) CreateIdentity(ctx context.Context, request CreateIdentityRequest) (*IdentityWithToken, error) {
	return change[IdentityWithToken](ctx, a.client, newCall("POST /v1/access/identities").json(request), "")
}

// UpdateIdentity changes an identity. What the request leaves out stays as it is.
func (a Access) UpdateIdentity(ctx context.Context, identity string, request UpdateIdentityRequest) (*Identity, error) {
	call := newCall("PATCH /v1/access/identities/{identity}", identity).json(request)
	return change[Identity](ctx, a.client, call, "")
}

// DeleteIdentity deletes an identity.
func (a Access) DeleteIdentity(ctx context.Context, identity string) (*DeletedIdentity, error) {
	return change[DeletedIdentity](ctx, a.client, newCall("DELETE /v1/access/identities/{identity}", identity), "")
}

// CreateToken gives an identity a new token. Only this response has it. The old one stays valid for a while.
func (a Access) CreateToken(ctx context.Context, identity string, request CreateTokenRequest) (*IdentityWithToken, error) {
	call := newCall("POST /v1/access/identities/{identity}/tokens", identity).json(request)
	return change[IdentityWithToken](ctx, a.client, call, "")
}

// PutIssuer adds or replaces an issuer of signed tokens (JWT).
func (a Access) PutIssuer(ctx context.Context, issuer string, request PutIssuerRequest) error {
	_, err := change[struct{}](ctx, a.client, newCall("PUT /v1/access/issuers/{issuer}", issuer).json(request), "")
	return err
}

// DeleteIssuer deletes an issuer. Its tokens then prove nothing any more.
func (a Access) DeleteIssuer(ctx context.Context, issuer string) error {
	_, err := change[struct{}](ctx, a.client, newCall("DELETE /v1/access/issuers/{issuer}", issuer), "")
	return err
}

// PutProvider adds or replaces a provider at which people log in (OpenID Connect).
func (a Access) PutProvider(ctx context.Context, provider string, request PutProviderRequest) (*Provider, error) {
	return change[Provider](ctx, a.client, newCall("PUT /v1/access/providers/{provider}", provider).json(request), "")
}

// DeleteProvider deletes a provider. All logins from there end at once.
func (a Access) DeleteProvider(ctx context.Context, provider string) error {
	_, err := change[struct{}](ctx, a.client, newCall("DELETE /v1/access/providers/{provider}", provider), "")
	return err
}

// ListProviders returns the providers at which people can log in. It needs no token.
func (a Access) ListProviders(ctx context.Context) (*ProviderList, error) {
	return sendIdempotent[ProviderList](ctx, a.client, newCall("GET /v1/access/providers"))
}

// BeginLogin begins a login. Send the browser to the URL in the response.
func (a Access) BeginLogin(ctx context.Context, request BeginLoginRequest) (*BeginLoginReply, error) {
	return sendIdempotent[BeginLoginReply](ctx, a.client, newCall("POST /v1/access/login/begin").json(request))
}

// FinishLogin finishes a login with the response of the provider, and returns a token for the person.
func (a Access) FinishLogin(ctx context.Context, request FinishLoginRequest) (*Login, error) {
	return change[Login](ctx, a.client, newCall("POST /v1/access/login/finish").json(request), "")
}

// LogOut ends the login whose token this client has.
func (a Access) LogOut(ctx context.Context) (*LogOutReply, error) {
	return change[LogOutReply](ctx, a.client, newCall("POST /v1/access/logout"), "")
}
