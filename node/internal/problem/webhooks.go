package problem

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var (
	invalidWebhook = declare(entry{
		code: "invalid_webhook", status: 422, layer: 2, retry: api.RetryNo,
		meaning: "The webhook or push notification configuration has a missing or invalid field.",
		noHint:  inDetail,
	})
	noWebhook = declare(entry{
		code: "no_webhook", status: 404, layer: 2, retry: api.RetryNo,
		meaning: "The webhook does not exist, or the host is not on the allowlist.",
		hint:    "run `quorate webhook list` to see the webhooks and allowed hosts",
	})
	hostNotListed = declare(entry{
		code: "host_not_listed", status: 403, layer: 2, retry: api.RetryNo,
		meaning: "The host is not on the webhook allowlist. A private address must be listed explicitly.",
		varies:  "The hint gives the command that adds the host.",
	})
	outletsFull = declare(entry{
		code: "outlets_full", status: 429, layer: 2, retry: api.RetryLater,
		meaning: "The cluster has reached its limit of push subscriptions for unfinished tasks.",
		hint:    "poll or stream the tasks instead",
	})
)

func InvalidWebhook(format string, args ...any) *api.Error {
	return invalidWebhook.errorf(format, args...)
}

func NoWebhook(name string) *api.Error { return noWebhook.errorf("there is no webhook %.80s", name) }

func HostNotListed(host string) *api.Error {
	return hostNotListed.errorf("host %.256s is not on the webhook allowlist", host).WithHint("ask an administrator to run quorate webhook allow %.256s", host)
}

// SecretUndecryptable reports a webhook secret that the cluster key cannot decrypt.
func SecretUndecryptable(name string) *api.Error {
	return InvalidWebhook("the cluster key cannot decrypt the secret of %s; set a new secret", name)
}

// RefusedWebhook converts the ledger's rejection of a webhook or push subscription command to an API
// error.
func RefusedWebhook(what string, o ledger.Outcome) *api.Error {
	switch o.Code {
	case ledger.NotFound:
		return noWebhook.errorf("there is no %.300s", what)
	case ledger.MailboxFull:
		return outletsFull.errorf("%s", o.Detail)
	}
	return RefusedChange(o)
}
