package metering

import (
	"strings"
	"testing"
	"time"
)

func TestErrorEvents(t *testing.T) {
	const overloaded = `{"type":"error","error":{"type":"overloaded_error"}}`
	for _, x := range []struct {
		response          string
		unavailable, free bool
	}{
		{sse(overloaded), true, true},
		{sse(`{"message":{"usage":{"input_tokens":77,"output_tokens":1}}}`, overloaded), true, true},
		{sse(`{"response":{"error":null}}`, `{"type":"error","code":"server_error"}`), true, true},
		{sse(`{"type":"response.failed","response":{"error":{"code":"server_error"},"usage":null}}`), true, true},
		{sse(`{"type":"error","error":{"type":"invalid_request_error"}}`), false, true},
		{sse(`{"error":{"code":400}}`), false, true},
		{sse(`{"delta":{"text":"Hello"}}`, overloaded), false, false},
		{sse(`{"response":{"error":null}}`), false, false},
	} {
		m := quoted(testPrices, postMessages, strings.NewReader(`{"model":"m"}`))
		m.Respond(200, nil)
		unavailable := false
		for _, b := range []byte(x.response) {
			m.Feed([]byte{b}, false)
			unavailable = unavailable || m.Unavailable()
		}
		if c := m.Charge(true); unavailable != x.unavailable || (c.Nano == 0) != x.free {
			t.Errorf("got unavailable %v and %+v, want %+v", unavailable, c, x)
		}
	}
}

func TestDurationLimitsAnEstimate(t *testing.T) {
	for took, want := range map[time.Duration]uint64{0: 1, time.Second: maxOutputRate, time.Minute: unseenOut} {
		m := quoted(testPrices, postChat, strings.NewReader(`{"model":"m"}`))
		m.End(took)
		if got := m.Charge(true).Out; got != want {
			t.Errorf("after %v: got %d tokens, want %d", took, got, want)
		}
	}
}
