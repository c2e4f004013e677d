package causes

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/outage"
)

// Bounds of a reset time that is waited out. A shorter one is left to ordinary retries.
const (
	MinReset = time.Second
	MaxReset = time.Minute
)

// Marked is an error that a handler has declared to be an outage.
type Marked struct{ Err error }

func (m Marked) Error() string { return m.Err.Error() }
func (m Marked) Unwrap() error { return m.Err }

// Class describes a failed call. It is zero for an ordinary error.
type Class struct {
	Outage bool
	// Reset is the Retry-After of an outage or a rate limit, if that exceeds [MinReset].
	Reset time.Duration
	// RateLimited is true for a 429 response with a Reset.
	RateLimited bool
	// TimedOut is true if a request may have been sent, and got no response in time.
	TimedOut bool
	// Paid is true for such a timeout of a model call. It is no outage, because each repetition may be charged.
	Paid bool
	// Rejected is true if the service has refused the request as too large or invalid, so that another try is futile.
	Rejected bool
}

// modelPath matches the endpoints that generate text or embeddings. The Go clients of OpenAI and Anthropic have no error
// type for a timeout.
var modelPath = regexp.MustCompile(`(/completions|/v1/(responses|messages|embeddings)|:(generateContent|streamGenerateContent|rawPredict|streamRawPredict))/?(\?|$)`)

// Classify returns the class of an error. It does not consider the marks Permanent, Release and InDoubt.
func Classify(err error) (c Class) {
	_, marked := errors.AsType[Marked](err)
	fault := clientFault(err)
	for e := range All(err) {
		if resp := responseOf(e); resp != nil {
			c = classifyResponse(resp, e)
			c.Outage = c.Outage || marked || fault == outage.ConnectionFailed // AWS throttles with status 400
			c.Rejected = !c.Outage && isRejected(resp.StatusCode, e)
			return c
		}
	}
	if marked || errors.Is(err, ErrSaved) || isWrongLogin(err) {
		return Class{Outage: marked}
	}
	fault = cmp.Or(outage.OfError(err), fault)
	request, isRequest := errors.AsType[*url.Error](err)
	c.TimedOut = fault == outage.ResponseTimeout
	isModelCall := isRequest && modelPath.MatchString(request.URL) || isBedrockCall(err)
	c.Paid = c.TimedOut && isModelCall
	c.Outage = fault != outage.NoFault && !c.Paid
	return c
}

// IsClientError reports whether the request itself was at fault. The proxy refuses a call for its budget with status 429.
func IsClientError(err error) bool {
	for e := range All(err) {
		if resp := responseOf(e); resp != nil {
			status := resp.StatusCode
			return status < http.StatusInternalServerError && status != http.StatusTooManyRequests && !Classify(err).Outage
		}
	}
	return false
}

func classifyResponse(resp *http.Response, err error) (c Class) {
	body, now := bodyOf(err), time.Now()
	_, c.Outage = outage.OfResponse(resp.StatusCode, resp.Header, body, now)
	// The proxy reports an exhausted budget as a 429 that is no outage.
	limited := resp.StatusCode == http.StatusTooManyRequests && outage.OfStatus(resp.StatusCode, body)
	reset, _ := outage.RetryAfter(resp.Header, now)
	if reset > MinReset && (c.Outage || limited) {
		c.Reset = reset
		c.RateLimited = limited
	}
	return c
}

// responseOf returns the error response that err itself describes, or nil. The errors of the OpenAI, Anthropic and
// GitHub clients have the field Response, and those of the AWS clients have the method HTTPStatusCode.
func responseOf(err error) *http.Response {
	v := reflect.Indirect(reflect.ValueOf(err))
	if v.Kind() != reflect.Struct {
		return nil
	}
	resp, _ := field[*http.Response](v, "Response")
	if resp == nil {
		status, _ := field[int](v, "StatusCode")
		if aws, ok := err.(interface{ HTTPStatusCode() int }); ok {
			status = aws.HTTPStatusCode()
		}
		resp = &http.Response{StatusCode: status}
	}
	if resp.StatusCode < http.StatusBadRequest {
		return nil
	}
	return resp
}

func field[T any](v reflect.Value, name string) (none T, ok bool) {
	f, ok := v.Type().FieldByName(name)
	if !ok {
		return none, false
	}
	value, err := v.FieldByIndexErr(f.Index)
	if err != nil || !value.CanInterface() {
		return none, false
	}
	return reflect.TypeAssert[T](value)
}

// bodyOf returns as much of a response's body as its error has kept.
func bodyOf(err error) []byte {
	if model, ok := err.(interface{ RawJSON() string }); ok && model.RawJSON() != "" {
		return []byte(model.RawJSON())
	}
	return fmt.Append(nil, err)
}

// MayReport reports whether a settlement under this lease may be sent as an outage.
func MayReport(s *api.Settlement, l *api.Lease) bool {
	failed := s.Verdict == api.VerdictFail || s.Verdict == api.VerdictUnknown
	repeatable := s.NotDone || l.Guarantee != "best_effort"
	return failed && repeatable && !s.NoRetry && l.LedgerFormat >= api.OutageFormat
}

// MayHaveHappened reports whether a failed attempt may have had its effect. The cluster then retries an outage only after
// a verifier or a person has denied that.
func MayHaveHappened(s *api.Settlement, l *api.Lease) bool {
	return api.ExactlyOnce(l.Guarantee) && !s.NotDone
}

// Report adds the class of a handler's error to its settlement.
func (c Class) Report(s *api.Settlement, l *api.Lease) {
	s.Outage = c.Outage && MayReport(s, l)
	if s.Outage && !MayHaveHappened(s, l) { // it would delay the verifier
		s.RetryAfterSeconds = max(s.RetryAfterSeconds, min(c.Reset, MaxReset).Seconds())
	}
}
