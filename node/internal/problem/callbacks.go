package problem

import "github.com/quorate/quorate/node/api"

// Errors of callbacks.
var (
	callbackNotFound = declare(entry{
		code: "callback_not_found", status: 404, layer: 4, retry: api.RetryNo,
		meaning: "The ticket of a callback URL is wrong, or its task no longer has it.",
		hint:    "use the whole URL; a continuation, or a retry that repeats the callback, ends the earlier URL",
	})
	InvalidCallback = declare(entry{
		code: "invalid_callback", status: 400, layer: 4, retry: api.RetryNo,
		meaning: "The body of a callback is not UTF-8, or is not JSON although its content type says so.",
		hint:    "send JSON, UTF-8 text or an empty body, without compression",
	})
	CallbackBusy = declare(entry{
		code: "callback_busy", status: 429, layer: 4, retry: api.RetryLater,
		meaning: "The task has too many unread signals or steps, its fleet has reached a quota, or the client has sent too many wrong tickets.",
		hint:    "repeat the call later",
	})
	CallbackUnavailable = declare(entry{
		code: "callback_unavailable", status: 503, layer: 4, retry: api.RetryLater,
		meaning: "The cluster could not verify the ticket or store the signal, as during an election or with a full disk.",
		hint:    "repeat the call with the same body, which is delivered once; if the error lasts, run `quorate doctor`",
	})
)

// NoCallback reports a wrong ticket. It does not reveal which part is wrong.
func NoCallback() *api.Error { return callbackNotFound.Errorf("there is no callback with this ticket") }
