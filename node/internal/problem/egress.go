package problem

import (
	"math"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var (
	clusterKeyNeeded = declare(entry{
		code: "cluster_key_needed", status: 409, layer: 2, retry: api.RetryNo,
		meaning: "Secrets are encrypted with the cluster key, and this cluster has no key.",
		hint:    "create a key with quorate keygen, then restart the nodes one at a time with --cluster-key",
	})
	credentialNotFound = declare(entry{
		code: "credential_not_found", status: 404, layer: 2, retry: api.RetryNo,
		meaning: "No credential has this name.",
		hint:    "run quorate credential list to see the names",
	})
	// The detail must not contain the secret.
	InvalidCredential = declare(entry{
		code: "invalid_credential", status: 422, layer: 2, retry: api.RetryNo,
		meaning: "The credential definition is invalid.",
		noHint:  inDetail,
	})
	MalformedCredential = declare(entry{
		code: "malformed_credential", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The request body is malformed. The error does not quote it because it contains a secret.",
		hint:    "see GET /openapi.json for the fields and their types",
	})
	CredentialSealed = declare(entry{
		code: "credential_sealed", status: 409, layer: 2, retry: api.RetryNo,
		meaning: "The secret is encrypted with a cluster key that the node does not have. This can happen after a restore with a different key.",
		hint:    "store the credential again, or start the nodes with the original cluster key",
	})
	unclearPath = declare(entry{
		code: "unclear_path", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The proxy path is ambiguous or does not name a credential.",
		hint:    "use /v1/proxy/NAME/PATH, without .. segments; an encoded slash needs an allow rule that contains %2F",
	})
	CallNotAllowed = declare(entry{
		code: "call_not_allowed", status: 403, layer: 2, retry: api.RetryNo,
		meaning: "The credential does not allow this method, path, model or data class, or a limit per task cannot tell which task is calling.",
		varies:  "The hint lists the credential's allow rules.",
	})
	CredentialNotYours = declare(entry{
		code: "credential_not_yours", status: 403, layer: 2, retry: api.RetryNo,
		meaning: "The credential requires a registered agent or one that holds a task, and the token does not act as such an agent.",
		varies:  "The hint names the unmet condition.",
	})
	upstreamFailed = declare(entry{
		code: "upstream_failed", status: 502, layer: 2, retry: api.RetrySameKey,
		meaning: "The credential's origin is unreachable, or closed the connection before responding. It may have received the call.",
		hint:    "retry if the call is safe to repeat",
	})
	UpstreamTimeout = declare(entry{
		code: "upstream_timeout", status: 504, layer: 2, retry: api.RetrySameKey,
		meaning: "The credential's origin accepted the call, and then its connection timed out.",
		hint:    "retry if the call is safe to repeat",
	})
	UpstreamAddressRefused = declare(entry{
		code: "upstream_address_refused", status: 502, layer: 2, retry: api.RetryNo,
		meaning: "The origin's host name resolves to a private or local address, or only an egress proxy can resolve it, and it is not on the allowlist.",
		hint:    "if you trust the host, ask a cluster administrator to run quorate webhook allow HOST",
	})
	// The detail gives only the target's host, because the full URL may contain a secret.
	UpstreamRedirectRefused = declare(entry{
		code: "upstream_redirect_refused", status: 502, layer: 2, retry: api.RetryNo,
		meaning: "The credential's origin redirected to a different origin. The proxy sends a secret only to its own origin.",
		hint:    "to follow download redirects without the secret, add the allow rule 'REDIRECT https://HOST' to the credential",
	})
	callTooLarge = declare(entry{
		code: "call_too_large", status: 413, layer: 2, retry: api.RetryNo,
		meaning: "The body of the proxied call exceeds the size limit.",
		hint:    "send it in parts; see docs/reference/limits.md for the limit",
	})
	CallIncomplete = declare(entry{
		code: "call_incomplete", status: 400, layer: 2, retry: api.RetryLater,
		meaning: "The body of a model call ended early or stalled. Nothing was sent to the origin.",
		hint:    "send the request again",
	})
	CallNotBuffered = declare(entry{
		code: "call_not_buffered", status: 503, layer: 2, retry: api.RetryLater,
		meaning: "The node has no space to hold a large model request while it determines the cost. Nothing was sent to the origin.",
		hint:    "retry later or through another node, or free disk space in the node's data directory",
	})
	UpstreamUnreadable = declare(entry{
		code: "upstream_unreadable", status: 502, layer: 2, retry: api.RetryNo,
		meaning: "The origin's response has a content encoding that the proxy cannot decode, so it could contain the secret. The origin has processed the call.",
		hint:    "make the origin honor Accept-Encoding: identity, or use gzip, deflate, zstd or br",
	})
	CallsFull = declare(entry{
		code: "calls_full", status: 503, layer: 2, retry: api.RetryLater,
		meaning: "The node cannot write audit records for proxied calls, so it rejects new calls.",
		hint:    "retry later; run quorate doctor to find out why the control shard is not accepting writes",
	})
	upstreamBusy = declare(entry{
		code: "upstream_busy", status: 429, layer: 2, retry: api.RetryLater,
		meaning: "The credential's origin asked clients to back off, so calls for this model are held back until a probe call succeeds.",
		hint:    "retry later or use another model; quorate credential get shows the hold, and quorate credential put ends it",
	})
	budgetSpent = declare(entry{
		code: "budget_spent", status: 429, layer: 2, retry: api.RetryLater,
		meaning: "A budget that applies to the call is exhausted for the current minute, day or month. A limit per task never resets, so its error has `retry: no`.",
		hint:    "wait for the budget to reset, or ask an administrator to raise it; see quorate budget list",
	})
	BudgetBusy = declare(entry{
		code: "budget_busy", status: 429, layer: 2, retry: api.RetryLater,
		meaning: "The call timed out waiting for other calls, which hold a budget's concurrency slots or have reserved its remainder.",
		hint:    "retry later",
	})
	budgetNotFound = declare(entry{
		code: "budget_not_found", status: 404, layer: 2, retry: api.RetryNo,
		meaning: "No budget has this name.",
		hint:    "run quorate budget list to see the names",
	})
	ChargeNotFound = declare(entry{
		code: "charge_not_found", status: 404, layer: 2, retry: api.RetryNo,
		meaning: "No adjustable charge has this ID.",
		hint:    "see quorate budget charges",
	})
	InvalidBudget = declare(entry{
		code: "invalid_budget", status: 422, layer: 2, retry: api.RetryNo,
		meaning: "The budget definition is invalid.",
		noHint:  inDetail,
	})
	InvalidWebhook = declare(entry{
		code: "invalid_webhook", status: 422, layer: 2, retry: api.RetryNo,
		meaning: "The webhook or push notification configuration has a missing or invalid field.",
		noHint:  inDetail,
	})
	NoWebhook = declare(entry{
		code: "no_webhook", status: 404, layer: 2, retry: api.RetryNo,
		meaning: "The webhook does not exist, or the host is not on the allowlist.",
		hint:    "run `quorate webhook list` to see the webhooks and allowed hosts",
	})
	NoFailedEvent = declare(entry{
		code: "no_failed_event", status: 404, layer: 2, retry: api.RetryNo,
		meaning: "The webhook has no failed event with this ID. It may have been delivered. Only dead letters can be discarded.",
		hint:    "run `quorate webhook failed NAME` to see the events",
	})
	HostNotListed = declare(entry{
		code: "host_not_listed", status: 403, layer: 2, retry: api.RetryNo,
		meaning: "The host is not on the webhook allowlist. A private address must be listed explicitly.",
		varies:  "The hint gives the command that adds the host.",
	})
	nameTaken = declare(entry{
		code: "name_taken", status: 409, layer: 2, retry: api.RetryNo,
		meaning: "A credential, budget or token outside the token's fleet has this name. Names are unique in the cluster.",
		hint:    "choose another name, for example one that starts with the fleet's name",
	})
	managedByCluster = declare(entry{
		code: "managed_by_cluster", status: 403, layer: 2, retry: api.RetryNo,
		meaning: "A cluster administrator stored this object for the fleet, so the fleet's tokens cannot change or delete it.",
		hint:    "ask a cluster administrator to change it, or create your own under another name",
	})
	outletsFull = declare(entry{
		code: "outlets_full", status: 429, layer: 2, retry: api.RetryLater,
		meaning: "The cluster has reached its limit of push subscriptions for unfinished tasks.",
		hint:    "poll or stream the tasks instead",
	})
)

// NameTaken rejects a name that belongs to an object that the caller may not see.
func NameTaken(noun, name string) *api.Error {
	return nameTaken.Errorf("the %s name %.80q is in use outside this fleet", noun, name)
}

// ManagedByCluster rejects a fleet's change to an object that a cluster administrator stored for it.
func ManagedByCluster(noun, name string) *api.Error {
	return managedByCluster.Errorf("%s %.80q is managed by the cluster's administrators", noun, name)
}

func NoKeyForSecrets() *api.Error {
	return clusterKeyNeeded.Errorf("this cluster has no key to encrypt secrets with")
}

func NoCredential(name string) *api.Error {
	return credentialNotFound.Errorf("there is no credential %.80q", name)
}

func CredentialUndecryptable(name string) *api.Error {
	return CredentialSealed.Errorf("cannot decrypt credential %s: it was encrypted with a different cluster key", name)
}

// RefusedCredential converts the ledger's rejection of a credential command to an API error.
func RefusedCredential(name string, o ledger.Outcome) *api.Error {
	switch o.Code {
	case ledger.NotFound:
		return NoCredential(name)
	case ledger.Exists:
		return revisionConflict.Errorf("credential %.80q: %s", name, o.Detail)
	case ledger.BadState:
		return keyIsChanging.Errorf("%s", o.Detail)
	}
	return RefusedChange(o)
}

func AmbiguousPath(why string) *api.Error { return unclearPath.Errorf("invalid proxy path: %s", why) }

func UpstreamFailed(origin string, why error) *api.Error {
	return upstreamFailed.Errorf("%s did not respond: %v", origin, why)
}

func CallTooLarge(limit int64) *api.Error {
	return callTooLarge.Errorf("the body exceeds %d bytes", limit)
}

// UpstreamBusy rejects a call that is held back for another millis. hold describes the hold.
func UpstreamBusy(origin, hold string, millis int64) *api.Error {
	e := upstreamBusy.Errorf("%s asked clients to back off: %s", origin, hold)
	e.After = retryAfterMillis(millis)
	return e
}

// BudgetSpent reports an exhausted budget that resets at until. Both times are ledger time.
func BudgetSpent(name, limit string, until, now int64) *api.Error {
	e := budgetSpent.Errorf("budget %s is exhausted: the limit is %s; it resets at %s", name, limit, time.UnixMilli(until).UTC().Format(time.RFC3339))
	e.After = retryAfterMillis(until - now)
	return e
}

// CustomerBlocked reports a limit that an override has set to zero.
func CustomerBlocked(name, limit string, retryMillis int64) *api.Error {
	e := budgetSpent.Errorf("budget %s is exhausted: the limit is %s", name, limit).
		WithHint("raise or remove the override with quorate budget override")
	e.After = retryAfterMillis(retryMillis)
	return e
}

// TaskBudgetSpent reports an exhausted limit per task, which never resets.
func TaskBudgetSpent(name, limit, task string) *api.Error {
	e := budgetSpent.Errorf("budget %s is exhausted for task %s and its descendants: the limit is %s", name, task, limit).
		WithHint("raise the limit with quorate budget set, then run quorate task retry")
	e.Retry, e.Task = api.RetryNo, task
	return e
}

// BudgetStranded reports a budget whose remainder is held by a node that may have spent it.
func BudgetStranded(name, limit string, retryMillis int64) *api.Error {
	e := budgetSpent.Errorf("budget %s is exhausted: the limit is %s, and an unreachable node holds the remainder", name, limit).
		WithHint("start that node so that it returns what it did not spend, or raise the limit; see quorate budget list")
	e.After = retryAfterMillis(retryMillis)
	return e
}

// RefusedWebhook converts the ledger's rejection of a webhook or push subscription command to an API
// error.
func RefusedWebhook(what string, o ledger.Outcome) *api.Error {
	switch o.Code {
	case ledger.NotFound:
		return NoWebhook.Errorf("there is no %.300s", what)
	case ledger.Exists:
		return InvalidWebhook.Errorf("the name %.80s is in use by another fleet", what)
	case ledger.MailboxFull:
		return outletsFull.Errorf("%s", o.Detail)
	}
	return RefusedChange(o)
}

func NoBudget(name string) *api.Error { return budgetNotFound.Errorf("there is no budget %.80q", name) }

// retryAfterMillis limits a delay to what nodes and clients with a 32-bit int can decode, almost 25 days.
func retryAfterMillis(millis int64) int { return int(min(max(millis, 1000), math.MaxInt32)) }
