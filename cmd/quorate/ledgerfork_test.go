package main

import (
	"errors"
	"fmt"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// TestCompareLedgers checks that a shorter log must be a prefix of the longer one.
func TestCompareLedgers(t *testing.T) {
	// Each character is a record. The head at a given size is the prefix of that length.
	for _, x := range []struct {
		histories []string
		want      string
	}{
		{[]string{"abc", "abc", "abc"}, ""},
		{[]string{"ab", "abcd", "abc"}, ""},
		{[]string{"", "abcd"}, ""},
		{[]string{"abx", "abc"}, "ledgers_differ"},
		{[]string{"abx", "abcd", "ab"}, "ledgers_differ"},
		{[]string{"abcd", "abcd", "x"}, "ledgers_differ"},
		{[]string{"abcd", "?bc"}, "ledgers_differ"},
		{[]string{"!abc", "!ab"}, "ledgers_not_compared"},
	} {
		var all []api.LedgerVerification
		for i, h := range x.histories {
			all = append(all, api.LedgerVerification{NodeID: fmt.Sprint("n", i+1), OK: true, Heads: []api.LedgerHead{{Shard: 1, Size: uint64(len(h)), Hash: h}}})
		}
		err := compareLedgers(all, func(node int, shard uint32, size uint64) (api.LedgerHead, error) {
			h := x.histories[node]
			if h[0] == '!' {
				return api.LedgerHead{}, api.Errorf(410, 7, "records_archived", api.RetryNo, "gone")
			}
			return api.LedgerHead{Shard: shard, Size: size, Hash: h[:size]}, nil
		})
		got := ""
		if e := new(api.Error); errors.As(err, &e) {
			got = e.Code
		}
		if got != x.want {
			t.Errorf("%q: %v, want %q", x.histories, err, x.want)
		}
	}
}
