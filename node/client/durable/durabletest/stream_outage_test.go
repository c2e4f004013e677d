package durabletest_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/url"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

func TestStreamInAnOutageAfterItsFirstText(t *testing.T) {
	const recovered, paid = 15, 6
	request := func(err error) error { return &url.Error{Op: "Get", URL: "http://search.invalid", Err: err} }
	busy := errors.New("busy")
	reset := &net.OpError{Op: "read", Err: syscall.ECONNRESET}
	config := durable.Config{IsOutage: func(err error) (bool, bool) { return true, errors.Is(err, busy) }}
	for name, test := range map[string]struct {
		failure error
		want    int32
	}{
		"refused":          {request(&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}), recovered},
		"unresolved":       {request(&net.DNSError{Name: "search.invalid"}), recovered},
		"connect timeout":  {request(&net.OpError{Op: "dial", Err: context.DeadlineExceeded}), recovered},
		"503":              {responseError(503, ""), recovered},
		"429":              {responseError(429, ""), recovered},
		"marked":           {client.Outage(errors.New("status 503")), recovered},
		"IsOutage":         {busy, recovered},
		"reset":            {reset, paid},
		"closed":           {request(io.EOF), paid},
		"timeout":          {request(context.DeadlineExceeded), paid},
		"marked cut":       {client.Outage(io.ErrUnexpectedEOF), paid},
		"IsOutage and cut": {errors.Join(busy, reset), paid},
		"404":              {responseError(404, ""), paid},
	} {
		var calls atomic.Int32
		write := func(_ context.Context, heading string, w io.Writer) error {
			_, err := io.WriteString(w, heading)
			if calls.Add(1) < recovered {
				return test.failure
			}
			return err
		}
		text, err := start(t, configuredApp(t, config), func(ctx context.Context) (any, error) {
			return durable.Stream(ctx, "answer", write, "Searching")
		}).Result()
		if calls.Load() != test.want || (text == "Searching") != (test.want == recovered) {
			t.Errorf("%s: got %v and %v after %d calls, want %d calls", name, text, err, calls.Load(), test.want)
		}
	}
}
