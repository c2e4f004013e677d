package problem

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var (
	tokenMissing = declare(entry{
		code: "token_missing", status: 401, layer: 2, retry: api.RetryNo,
		meaning: "The cluster requires authentication, and the request has no token.",
		hint:    "send Authorization: Bearer TOKEN or set QUORATE_TOKEN; create a token with quorate token create",
	})
	tokenRefused = declare(entry{
		code: "token_refused", status: 401, layer: 2, retry: api.RetryNo,
		meaning: "The token is revoked, expired, malformed or from another cluster.",
		hint:    "ask a cluster administrator for a new token",
	})
	TicketRefused = declare(entry{
		code: "ticket_refused", status: 401, layer: 2, retry: api.RetryNo,
		meaning: "The ticket has expired, was altered, is for another task, lacks the scope, or its creator's token was revoked.",
		hint:    "create a new ticket with `quorate task ticket` or POST /v1/tasks/{id}/tickets",
	})
	issuerSilent = declare(entry{
		code: "issuer_silent", status: 503, layer: 2, retry: api.RetryLater,
		meaning: "Single sign-on is unavailable: the OIDC issuer is not responding, or the node cannot read the client secret.",
		hint:    "check the node's --oidc-issuer and --oidc-secret, or sign in with a token",
	})
	issuerRefused = declare(entry{
		code: "issuer_refused", status: 403, layer: 2, retry: api.RetryNo,
		meaning: "The OIDC issuer did not confirm the user's identity.",
		hint:    "sign in again; if that fails, check that the client ID, secret and redirect URL match the issuer's settings",
	})
	SignInNotAsked = declare(entry{
		code: "sign_in_not_asked", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The OIDC callback does not match a pending sign-in from this browser. The sign-in may have expired or already completed.",
		hint:    "sign in again",
	})
	NoGroup = declare(entry{
		code: "no_group", status: 403, layer: 2, retry: api.RetryNo,
		meaning: "The user signed in with OIDC, but none of their groups has a role in this cluster.",
		hint:    "ask an administrator to add you to a group listed in --oidc-group",
	})
	TooManyWrongTokens = declare(entry{
		code: "too_many_wrong_tokens", status: 429, layer: 2, retry: api.RetryLater,
		meaning: "The client address exceeded the rate limit for invalid tokens.",
		hint:    "stop the program that sends them, or give it a valid token",
	})
	RoleMissing = declare(entry{
		code: "role_missing", status: 403, layer: 2, retry: api.RetryNo,
		meaning: "The token does not have a role that permits this operation.",
		varies:  "The hint lists the roles that permit it.",
	})
	fleetNotYours = declare(entry{
		code: "fleet_not_yours", status: 403, layer: 2, retry: api.RetryNo,
		meaning: "The token is restricted to one fleet, but the request targets another fleet or all fleets.",
		hint:    "use a token for that fleet, or one with no fleet restriction",
	})
	agentNotYours = declare(entry{
		code: "agent_not_yours", status: 403, layer: 2, retry: api.RetryNo,
		meaning: "The token is not allowed to act as this agent. `caller` is the token's name.",
		varies:  "The hint lists the agent ID patterns that the token allows.",
	})
	tokenNotFound = declare(entry{
		code: "token_not_found", status: 404, layer: 2, retry: api.RetryNo,
		meaning: "No token has this ID.",
		hint:    "run quorate token list to see the IDs",
	})
	InvalidToken = declare(entry{
		code: "invalid_token", status: 422, layer: 2, retry: api.RetryNo,
		meaning: "The request to create a token is invalid.",
		noHint:  inDetail,
	})
	TLSWanted = declare(entry{
		code: "tls_wanted", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The client sent plain HTTP to an address that requires TLS.",
		hint:    "use an https:// address; quorate login saves the address and the CA fingerprint",
	})
	noClusterKey = declare(entry{
		code: "no_cluster_key", status: 409, layer: 2, retry: api.RetryNo,
		meaning: "The cluster has no cluster key to rotate.",
		hint:    "restart the nodes one at a time with --cluster-key",
	})
	invalidClusterKey = declare(entry{
		code: "invalid_cluster_key", status: 422, layer: 2, retry: api.RetryNo,
		meaning: "The new cluster key is malformed, or the cluster has used it before.",
		hint:    "create a new key with quorate keygen",
	})
	keyIsChanging = declare(entry{
		code: "key_is_changing", status: 409, layer: 2, retry: api.RetryLater,
		meaning: "A cluster key rotation is in progress, and the members already sign with the new key.",
		hint:    "wait until quorate doctor no longer reports the rotation",
	})
	notInvited = declare(entry{
		code: "not_invited", status: 409, layer: 2, retry: api.RetryNo,
		meaning: "An invitation can be created only for a node that has been admitted and has not joined yet.",
		hint:    "run quorate node add to admit a node and print an invitation",
	})
	identityNotFound = declare(entry{
		code: "identity_not_found", status: 404, layer: 2, retry: api.RetryNo,
		meaning: "The agent has no registered public key.",
		hint:    "register its public key with POST /v1/identity/register",
	})
	identityConflict = declare(entry{
		code: "identity_conflict", status: 409, layer: 2, retry: api.RetryNo,
		meaning: "The agent is registered with a different key, or its identity is suspended or revoked.",
		hint:    "rotate the key to replace it; if the identity is revoked, use a new agent ID",
	})
	invalidPublicKey = declare(entry{
		code: "invalid_public_key", status: 422, layer: 2, retry: api.RetryNo,
		meaning: "The public key is not a valid Ed25519 key.",
		hint:    "send the 32-byte key as 64 hexadecimal digits",
	})
	signatureRequired = declare(entry{
		code: "signature_required", status: 403, layer: 2, retry: api.RetryNo,
		meaning: "Changing an agent's key requires a signature by that key or an authenticated caller.",
		hint:    "sign the message as described in docs/reference/signing-keys.md and send it within a minute, or use a token for an administrator or for this agent",
	})
)

func TokenMissing() *api.Error { return tokenMissing.Errorf("the request has no token") }

// TokenRefused rejects a token. The reason must not contain the token.
func TokenRefused(why string) *api.Error { return tokenRefused.Errorf("%s", why) }

func IssuerUnavailable(host string, err error) *api.Error {
	return issuerSilent.Errorf("cannot authenticate with OIDC issuer %s: %v", host, err)
}

func IssuerRefused(host, why string) *api.Error {
	return issuerRefused.Errorf("OIDC issuer %s did not confirm your identity: %s", host, why)
}

// FleetNotYours rejects a request outside mine, the fleet that the token is restricted to.
func FleetNotYours(mine, what string) *api.Error {
	return fleetNotYours.Errorf("the token is restricted to fleet %s, but the request targets %s", mine, what)
}

func AgentNotYours(who, agentID string, patterns []string) *api.Error {
	e := agentNotYours.Errorf("%s may not act as agent %.256q", who, agentID).WithHint("the token is restricted to agents %s", strings.Join(patterns, ", "))
	e.Caller = who
	return e
}

func NoToken(id string) *api.Error { return tokenNotFound.Errorf("there is no token %q", id) }

func NoClusterKey() *api.Error { return noClusterKey.Errorf("this cluster has no key") }

// InvalidClusterKey rejects the new key of a rotation.
func InvalidClusterKey(reason string) *api.Error {
	return invalidClusterKey.Errorf("cluster_key: %s", reason)
}

// RefusedKey converts the ledger's rejection of a key rotation to an API error.
func RefusedKey(o ledger.Outcome) *api.Error {
	if o.Code == ledger.BadState {
		return keyIsChanging.Errorf("%s", o.Detail)
	}
	return RefusedChange(o)
}

// NoNewKey reports that the node could not fetch the new cluster key from any member.
func NoNewKey(authority string) error {
	return fmt.Errorf("no reachable member has the key for CA %s", authority)
}

func NotInvited(nodeID string) *api.Error {
	return notInvited.Errorf("node %q has not been admitted, or has already joined", nodeID)
}

func NoIdentity(agentID string) *api.Error {
	return identityNotFound.Errorf("agent %s has no identity", agentID)
}

// RefusedIdentity converts the ledger's rejection of an identity command to an API error.
func RefusedIdentity(agentID string, o ledger.Outcome) *api.Error {
	switch o.Code {
	case ledger.NotFound:
		return NoIdentity(agentID)
	case ledger.Exists, ledger.BadState:
		return identityConflict.Errorf("%s", o.Detail)
	}
	return RefusedChange(o)
}

func BadKey(field string) *api.Error {
	return invalidPublicKey.Errorf("%s is not an Ed25519 public key", field)
}

func NotSigned(what string) *api.Error {
	return signatureRequired.Errorf("the %s is not signed with the agent's key, or the signature covers a different message or time", what)
}

// ErasedInPart reports that an erasure has left descendants which the caller may not access. It names none of them.
func ErasedInPart(task string) *api.Error {
	return fleetNotYours.Errorf("task %s was erased, but not its descendants in other fleets", task).
		WithHint("ask a cluster administrator to repeat the erasure")
}
