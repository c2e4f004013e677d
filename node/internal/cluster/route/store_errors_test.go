package route

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/raftstore"
)

// Package problem recognizes the store's errors by their methods, so the compiler cannot check that
// the two packages agree. The test is here because this package imports both.
func TestStoreErrorsBecomeAPIErrors(t *testing.T) {
	for _, c := range []struct {
		err        error
		text, code string
		damaged    bool
	}{
		{raftstore.ErrStopped, "store stopped", "node_stopping", false},
		{raftstore.ErrCorrupt, "corrupt", "internal", true},
		{errors.New("store stopped"), "store stopped", "internal", false},
		{errors.New("corrupt"), "corrupt", "internal", false},
	} {
		if c.err.Error() != c.text {
			t.Errorf("%T: the text is %q, want %q", c.err, c.err, c.text)
		}
		for _, err := range []error{c.err, fmt.Errorf("shard 1: %w", c.err), errors.Join(raftstore.ErrUnknown, c.err)} {
			got := problem.From(err)
			if string(got.Code) != c.code || strings.Contains(got.Hint, "damaged") != c.damaged {
				t.Errorf("%T in %q: code %s with hint %q, want code %s and a hint about damage: %t", c.err, err, got.Code, got.Hint, c.code, c.damaged)
			}
		}
	}
}
