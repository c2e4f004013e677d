package client

import (
	"context"
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"
)

// The dialer is a mock, so the test opens no connection.
func TestRefusalAtDefaultAddressIsExplained(t *testing.T) {
	for name, tc := range map[string]struct {
		urls      []string
		cause     error
		explained bool
	}{
		"default":         {nil, syscall.ECONNREFUSED, true},
		"another failure": {nil, syscall.EMFILE, false},
		"given address":   {[]string{"node.invalid"}, syscall.ECONNREFUSED, false},
	} {
		dial := func(context.Context, string, string) (net.Conn, error) {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: tc.cause}
		}
		c, err := New(Config{URLs: tc.urls, Patience: time.Nanosecond, Dial: dial})
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.Cluster(t.Context())
		if !errors.Is(err, ErrNoAnswer) || !errors.Is(err, tc.cause) || !undelivered(err) {
			t.Fatalf("%s: got %v, want an undelivered request that wraps its cause", name, err)
		}
		if strings.Contains(err.Error(), "`quorate dev`") != tc.explained {
			t.Errorf("%s: got %v, want explained = %t", name, err, tc.explained)
		}
	}
}
