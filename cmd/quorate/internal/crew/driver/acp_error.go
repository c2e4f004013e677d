package driver

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"time"

	acp "github.com/coder/acp-go-sdk"
)

// acpAuthRequired is ACP's error code for a missing login.
const acpAuthRequired = -32000

// acpErrorStatus classifies an error by its JSON-RPC code, which may be an HTTP status, and its text. ACP
// has no code for a usage limit, and agents pass a rejected key on as an internal error.
func acpErrorStatus(code int, text string) Status {
	status := errorStatus(0, text) // Gemini CLI uses the code 500 for an error without a status
	switch {
	case code == http.StatusTooManyRequests || status == Limited:
		return Limited
	case code == acpAuthRequired || code == http.StatusUnauthorized:
		return Unauthorized
	}
	return status
}

// acpCause classifies the error of a failed turn.
func acpCause(err error) Cause {
	e, ok := errors.AsType[*acp.RequestError](err)
	switch {
	case !ok:
		return OtherError
	case e.Code == http.StatusInternalServerError: // Gemini CLI's code for an error without a status
		return RequestFailed
	}
	return requestCause(e.Code)
}

// acpLimit is a usage limit that was observed outside the protocol.
type acpLimit struct {
	reason   string
	resetsAt time.Time
}

func (l *acpLimit) Error() string { return l.reason }

// classifyACPError returns the status of a turn that ended with an error.
func classifyACPError(err error, stderr string, prompted bool) (status Status, reason string, resetsAt time.Time) {
	if l, ok := errors.AsType[*acpLimit](err); ok {
		return Limited, l.reason, l.resetsAt
	}
	reason = err.Error()
	if e, ok := errors.AsType[*acp.RequestError](err); ok {
		text := e.Message + " " + string(e.Data) // data has errorKind, codexErrorInfo or details
		reason = strings.Replace(reason, e.Error(), shortLine(text), 1)
		if status = acpErrorStatus(e.Code, text); status == Limited {
			return Limited, reason, resetTime(text, time.Now())
		}
	} else if last := errorLine(stderr); errors.Is(err, errACPExited) && last != "" {
		if reason += ": " + last; !prompted && acpErrorStatus(0, last) == Unauthorized {
			status = Unauthorized
		}
	}
	if errors.Is(err, errNotResumed) {
		status = Forgotten
	}
	return status, reason, time.Time{}
}

// claudeACPReset returns the end of the limit that Claude Code's adapter reports in an update, if any.
func claudeACPReset(meta acp.Meta) (at time.Time, ok bool) {
	var limit struct {
		Status   string
		ResetsAt int64
	}
	if json.Unmarshal(meta["_claude/rateLimit"], &limit) != nil || limit.Status != "" && limit.Status != "rejected" {
		return at, false
	}
	at = plausibleReset(time.Unix(limit.ResetsAt, 0), time.Now())
	return at, !at.IsZero()
}
