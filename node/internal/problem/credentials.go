package problem

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var noKeyForSecrets = declare(entry{
	code: "cluster_key_needed", status: 409, layer: 2, retry: api.RetryNo,
	meaning: "Secrets are encrypted with the cluster key, and this cluster has no key.",
	hint:    "create a key with quorate keygen, then restart the nodes one at a time with --cluster-key",
})

func NoKeyForSecrets() *api.Error {
	return noKeyForSecrets.errorf("this cluster has no key to encrypt secrets with")
}

var credentialNotFound = declare(entry{
	code: "credential_not_found", status: 404, layer: 2, retry: api.RetryNo,
	meaning: "No credential has this name.",
	hint:    "run quorate credential list to see the names",
})

func NoCredential(name string) *api.Error {
	return credentialNotFound.errorf("there is no credential %.80q", name)
}

var invalidCredential = declare(entry{
	code: "invalid_credential", status: 422, layer: 2, retry: api.RetryNo,
	meaning: "The credential definition is invalid.",
	noHint:  inDetail,
})

// InvalidCredential rejects a credential definition. The message must not contain the secret.
func InvalidCredential(format string, args ...any) *api.Error {
	return invalidCredential.errorf(format, args...)
}

var unreadSecret = declare(entry{
	code: "malformed_credential", status: 400, layer: 2, retry: api.RetryNo,
	meaning: "The request body is malformed. The error does not quote it because it contains a secret.",
	hint:    "see GET /openapi.json for the fields and their types",
})

func MalformedCredential() *api.Error {
	return unreadSecret.errorf("the body is not valid JSON, or has an unknown field or a field of the wrong type")
}

var credentialSealed = declare(entry{
	code: "credential_sealed", status: 409, layer: 2, retry: api.RetryNo,
	meaning: "The secret is encrypted with a cluster key that the node does not have. This can happen after a restore with a different key.",
	hint:    "store the credential again, or start the nodes with the original cluster key",
})

func CredentialUndecryptable(name string) *api.Error {
	return credentialSealed.errorf("cannot decrypt credential %s: it was encrypted with a different cluster key", name)
}

// RefusedCredential converts the ledger's rejection of a credential command to an API error.
func RefusedCredential(name string, o ledger.Outcome) *api.Error {
	switch o.Code {
	case ledger.NotFound:
		return NoCredential(name)
	case ledger.Exists:
		return revisionConflict.errorf("credential %.80q: %s", name, o.Detail)
	case ledger.BadState:
		return keyChanges.errorf("%s", o.Detail)
	}
	return RefusedChange(o)
}

var unclearPath = declare(entry{
	code: "unclear_path", status: 400, layer: 2, retry: api.RetryNo,
	meaning: "The proxy path is ambiguous or does not name a credential.",
	hint:    "use /v1/proxy/NAME/PATH, without .. segments or encoded slashes",
})

func AmbiguousPath(why string) *api.Error { return unclearPath.errorf("invalid proxy path: %s", why) }

var callNotAllowed = declare(entry{
	code: "call_not_allowed", status: 403, layer: 2, retry: api.RetryNo,
	meaning: "The credential does not allow this method and path.",
	varies:  "The hint lists the credential's allow rules.",
})

func CallNotAllowed(name, method, path, rules string) *api.Error {
	return callNotAllowed.errorf("credential %s does not allow %.16s %.256s", name, method, path).WithHint("it allows %s", rules)
}

var notEntitled = declare(entry{
	code: "credential_not_yours", status: 403, layer: 2, retry: api.RetryNo,
	meaning: "The credential requires a registered agent or one that holds a task, and the token does not act as such an agent.",
	varies:  "The hint names the unmet condition.",
})

// NotEntitled rejects a caller that does not currently meet a credential's conditions.
func NotEntitled(who, name, missing string) *api.Error {
	return notEntitled.errorf("%s may not use credential %s now", who, name).WithHint("%s", missing)
}

var upstreamFailed = declare(entry{
	code: "upstream_failed", status: 502, layer: 2, retry: api.RetryLater,
	meaning: "The credential's origin is unreachable, or closed the connection before responding. It may have received the call.",
	hint:    "retry if the call is safe to repeat",
})

func UpstreamFailed(origin string, why error) *api.Error {
	return upstreamFailed.errorf("%s did not respond: %v", origin, why)
}

var upstreamTimeout = declare(entry{
	code: "upstream_timeout", status: 504, layer: 2, retry: api.RetryLater,
	meaning: "The credential's origin accepted the call but did not respond in time.",
	hint:    "retry if the call is safe to repeat; see docs/limits.md for the timeouts",
})

func UpstreamTimeout(origin, within string) *api.Error {
	return upstreamTimeout.errorf("%s sent no data for %s", origin, within)
}

var upstreamAddress = declare(entry{
	code: "upstream_address_refused", status: 502, layer: 2, retry: api.RetryNo,
	meaning: "The origin's host name resolves to a private or local address. The proxy sends secrets to such an address only if the origin is an IP address.",
	hint:    "if this is intended, store the credential with the IP address as its origin",
})

func UpstreamAddress(why error) *api.Error { return upstreamAddress.errorf("%v", why) }

var upstreamRedirect = declare(entry{
	code: "upstream_redirect_refused", status: 502, layer: 2, retry: api.RetryNo,
	meaning: "The credential's origin redirected to a different origin. The proxy sends a secret only to its own origin.",
	hint:    "if agents need the redirect target, store a credential for it",
})

// UpstreamRedirect rejects a redirect to another origin. It includes only the target's host,
// because the full URL may contain a secret.
func UpstreamRedirect(origin, host string) *api.Error {
	return upstreamRedirect.errorf("%s redirected to a different origin, %.256q", origin, host)
}

var callTooLarge = declare(entry{
	code: "call_too_large", status: 413, layer: 2, retry: api.RetryNo,
	meaning: "The body of the proxied call exceeds the size limit.",
	hint:    "send it in parts; see docs/limits.md for the limit",
})

func CallTooLarge(limit int64) *api.Error {
	return callTooLarge.errorf("the body exceeds %d bytes", limit)
}

var callsFull = declare(entry{
	code: "calls_full", status: 503, layer: 2, retry: api.RetryLater,
	meaning: "The node cannot write audit records for proxied calls, so it rejects new calls.",
	hint:    "retry later; run quorate doctor to find out why the control shard is not accepting writes",
})

func CallsFull() *api.Error {
	return callsFull.errorf("too many calls are waiting for their audit records to be written")
}
