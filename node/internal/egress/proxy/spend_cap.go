package proxy

// Some model providers report a spend cap or an empty balance with status 400 or 402 instead of 429. The request is not at
// fault, so its task waits as in an outage. Other APIs use the same words for a declined payment, so this applies only to
// model calls. Only the status and the error's codes count: a provider may reword its message, or quote a prompt in it.

import (
	"encoding/json"
	"net/http"
	"regexp"
)

var spendCapCode = regexp.MustCompile(`^(billing_(error|not_active|hard_limit_reached)|insufficient_quota|budget_exceeded|credit_balance_\w+|\w*spend_limit_\w+)$`)

func mayBeSpendCap(status int) bool {
	return status == http.StatusBadRequest || status == http.StatusPaymentRequired
}

// isSpendCap reports whether a model provider's response says that the account cannot pay.
func isSpendCap(status int, body []byte) bool {
	var response struct {
		Error *struct {
			Type, Code string
			Details    struct {
				Code string `json:"error_code"`
			}
		}
	}
	if !mayBeSpendCap(status) {
		return false
	}
	_ = json.Unmarshal(body, &response) // a field of another type, such as a numeric code, stays empty
	e := response.Error
	if e == nil {
		return false
	}
	hasCode := spendCapCode.MatchString(e.Type) || spendCapCode.MatchString(e.Code) || spendCapCode.MatchString(e.Details.Code)
	return status == http.StatusPaymentRequired || hasCode
}
