package problem

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var tokenMissing = declare(entry{
	code: "token_missing", status: 401, layer: 2, retry: api.RetryNo,
	means: "The cluster wants to know who asks, and the request has no token.",
	hint:  "send Authorization: Bearer TOKEN, or set QUORATE_TOKEN; quorate token create makes one",
})

func TokenMissing() *api.Error { return tokenMissing.says("the request has no token") }

var tokenRefused = declare(entry{
	code: "token_refused", status: 401, layer: 2, retry: api.RetryNo,
	means: "The token is not one of this cluster's: it was revoked, its time is over, it belongs to another cluster, or it lost a letter.",
	hint:  "ask whoever runs the cluster for another one",
})

// TokenRefused never shows the token.
func TokenRefused(why string) *api.Error { return tokenRefused.says("%s", why) }

var issuerSilent = declare(entry{
	code: "issuer_silent", status: 503, layer: 2, retry: api.RetryLater,
	means: "The company's login can't be asked: the issuer does not answer, or the node can't read the client's secret.",
	hint:  "check --oidc-issuer and --oidc-secret at the node; a token works all the same",
})

func IssuerSilent(host string, err error) *api.Error {
	return issuerSilent.says("%s can't be asked who you are: %v", host, err)
}

var issuerRefused = declare(entry{
	code: "issuer_refused", status: 403, layer: 2, retry: api.RetryNo,
	means: "The company's login does not say who signs in.",
	hint:  "sign in again; if it stays so, compare client, secret and redirect address with what the issuer has",
})

func IssuerRefused(host, why string) *api.Error {
	return issuerRefused.says("%s does not say who you are: %s", host, why)
}

var notAsked = declare(entry{
	code: "sign_in_not_asked", status: 400, layer: 2, retry: api.RetryNo,
	means: "An answer of the company's login came to a browser that did not ask for it, asked too long ago, or has had it.",
	hint:  "sign in again",
})

func NotAsked() *api.Error {
	return notAsked.says("this browser did not ask to sign in, or did so too long ago")
}

var noGroup = declare(entry{
	code: "no_group", status: 403, layer: 2, retry: api.RetryNo,
	means: "The company's login knows who it is, and no group of theirs may do anything here.",
	hint:  "ask whoever runs the cluster for a group that --oidc-group names",
})

func NoGroup(who string) *api.Error {
	return noGroup.says("%s is in no group that this cluster knows", who)
}

var tooManyWrongTokens = declare(entry{
	code: "too_many_wrong_tokens", status: 429, layer: 2, retry: api.RetryLater,
	means: "One address sends wrong tokens, many a second.",
	hint:  "stop the program that does, or give it a token",
})

func TooManyWrongTokens(host string) *api.Error {
	return tooManyWrongTokens.says("%s sent too many wrong tokens in this second", host)
}

var roleMissing = declare(entry{
	code: "role_missing", status: 403, layer: 2, retry: api.RetryNo,
	means:  "The caller's token has no role that may do this.",
	varies: "The hint names the roles that may.",
})

// RoleMissing is about an operation, and the roles that may do it.
func RoleMissing(who, operation string, roles []string) *api.Error {
	return roleMissing.says("%s may not %s", who, strings.ReplaceAll(operation, "_", " ")).WithHint("a token needs one of these roles: %s", strings.Join(roles, ", "))
}

var fleetNotYours = declare(entry{
	code: "fleet_not_yours", status: 403, layer: 2, retry: api.RetryNo,
	means: "The caller's token is good for one fleet, and this is about another, or about all.",
	hint:  "use a token of that fleet, or one without a fleet",
})

// FleetNotYours is about a caller who may speak for the fleet mine.
func FleetNotYours(mine, what string) *api.Error {
	return fleetNotYours.says("the token is good for fleet %s, and this is about %s", mine, what)
}

var agentNotYours = declare(entry{
	code: "agent_not_yours", status: 403, layer: 2, retry: api.RetryNo,
	means:  "The caller's token may not speak for that agent.",
	varies: "The hint has the patterns that the agent's ID has to fit.",
})

func AgentNotYours(who, agentID string, patterns []string) *api.Error {
	return agentNotYours.says("%s may not speak for agent %.256q", who, agentID).WithHint("its token is for agents %s", strings.Join(patterns, ", "))
}

var tokenNotFound = declare(entry{
	code: "token_not_found", status: 404, layer: 2, retry: api.RetryNo,
	means: "The cluster has no token of that ID.",
	hint:  "quorate token list has the IDs",
})

func NoToken(id string) *api.Error { return tokenNotFound.says("there is no token %q", id) }

// RefusedToken says what the ledger refuses about tokens.
func RefusedToken(id string, o ledger.Outcome) *api.Error {
	if o.Code == ledger.NotFound {
		return NoToken(id)
	}
	return RefusedChange(o)
}

var invalidToken = declare(entry{
	code: "invalid_token", status: 422, layer: 2, retry: api.RetryNo,
	means:  "There can't be a token as the request describes it.",
	noHint: inDetail,
})

// InvalidToken is about what a new token is to be.
func InvalidToken(format string, args ...any) *api.Error { return invalidToken.says(format, args...) }

var tlsWanted = declare(entry{
	code: "tls_wanted", status: 400, layer: 2, retry: api.RetryNo,
	means: "The API speaks TLS, and the client does not.",
	hint:  "begin the address with https://; quorate login keeps it, and how to know the cluster",
})

func TLSWanted() *api.Error { return tlsWanted.says("this address speaks TLS only") }

var noClusterKey = declare(entry{
	code: "no_cluster_key", status: 409, layer: 2, retry: api.RetryNo,
	means: "The cluster was made without a key, so there is none to change.",
	hint:  "start its nodes again with --cluster-key, one after the other",
})

func NoClusterKey() *api.Error { return noClusterKey.says("this cluster has no key") }

var invalidClusterKey = declare(entry{
	code: "invalid_cluster_key", status: 422, layer: 2, retry: api.RetryNo,
	means: "The new cluster key is malformed, or the cluster has used it before.",
	hint:  "create a new key with quorate keygen",
})

// InvalidClusterKey rejects the new key of a rotation.
func InvalidClusterKey(reason string) *api.Error {
	return invalidClusterKey.says("cluster_key: %s", reason)
}

var keyChanges = declare(entry{
	code: "key_is_changing", status: 409, layer: 2, retry: api.RetryLater,
	means: "A new cluster key is on its way, and the members sign with it already.",
	hint:  "wait until quorate doctor says nothing of it",
})

// RefusedKey says what the ledger refuses about a new key.
func RefusedKey(o ledger.Outcome) *api.Error {
	if o.Code == ledger.BadState {
		return keyChanges.says("%s", o.Detail)
	}
	return RefusedChange(o)
}

// NoNewKey is why a node does not follow a change of the key yet.
func NoNewKey(authority string) error {
	return fmt.Errorf("no member that answers has the key of %s", authority)
}

var notInvited = declare(entry{
	code: "not_invited", status: 409, layer: 2, retry: api.RetryNo,
	means: "An invitation is for a node that was admitted and has not come.",
	hint:  "quorate node add admits a node, and prints an invitation",
})

func NotInvited(nodeID string) *api.Error {
	return notInvited.says("node %q is not expected: it was not admitted, or is there already", nodeID)
}

var identityNotFound = declare(entry{
	code: "identity_not_found", status: 404, layer: 2, retry: api.RetryNo,
	means: "The cluster has no key of that agent.",
	hint:  "enter its public key: POST /v1/identity/register",
})

func NoIdentity(agentID string) *api.Error {
	return identityNotFound.says("agent %s has no identity", agentID)
}

var identityConflict = declare(entry{
	code: "identity_conflict", status: 409, layer: 2, retry: api.RetryNo,
	means: "The agent has another key, or its identity is suspended or revoked.",
	hint:  "an agent replaces its key by rotation; a revoked ID never returns, so use another",
})

// RefusedIdentity says what the ledger refuses about an agent's identity.
func RefusedIdentity(agentID string, o ledger.Outcome) *api.Error {
	switch o.Code {
	case ledger.NotFound:
		return NoIdentity(agentID)
	case ledger.Exists, ledger.BadState:
		return identityConflict.says("%s", o.Detail)
	}
	return RefusedChange(o)
}

var badKey = declare(entry{
	code: "invalid_public_key", status: 422, layer: 2, retry: api.RetryNo,
	means: "A public key is not one of Ed25519.",
	hint:  "send its 32 bytes as 64 hexadecimal digits",
})

func BadKey(field string) *api.Error { return badKey.says("%s is no Ed25519 key", field) }

var notSigned = declare(entry{
	code: "signature_required", status: 403, layer: 2, retry: api.RetryNo,
	means: "An agent's key is changed by its own signature, or by a caller that the cluster knows.",
	hint:  "sign the message as docs/security.md says, within a minute; or use a token of an administrator or for this agent",
})

func NotSigned(what string) *api.Error {
	return notSigned.says("the %s has no signature of the agent's key, or one of another message or time", what)
}
