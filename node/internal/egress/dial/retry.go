package dial

import (
	"net/http"
	"strconv"
	"time"
)

// MaxRetryAfter limits the delay that a server can ask for.
const MaxRetryAfter = 24 * time.Hour

// RetryAfter returns the delay in a response's Retry-After header, or in the Retry-After-Ms header of some
// model providers. It returns false if there is no valid one.
func RetryAfter(h http.Header, now time.Time) (time.Duration, bool) {
	if ms, err := strconv.ParseFloat(h.Get("Retry-After-Ms"), 64); err == nil && ms >= 0 {
		return time.Duration(min(ms/1000, MaxRetryAfter.Seconds()) * float64(time.Second)), true
	}
	text := h.Get("Retry-After")
	if s, err := strconv.ParseFloat(text, 64); err == nil && s >= 0 {
		return time.Duration(min(s, MaxRetryAfter.Seconds()) * float64(time.Second)), true
	}
	at, err := http.ParseTime(text)
	if err != nil {
		return 0, false
	}
	return min(max(at.Sub(now), 0), MaxRetryAfter), true
}
