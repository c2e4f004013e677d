package route

import (
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/peer"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/raftstore"
)

// A delete succeeds if its response was lost and the retry finds nothing. Not found on the first
// attempt is an error.
func TestRemovalsAreRepeated(t *testing.T) {
	gone := CommandResult{Outcome: ledger.Outcome{Code: ledger.NotFound}}
	for _, x := range []struct {
		name   string
		before error
		c      ledger.Command
		want   ledger.Code
	}{
		{"the connection broke", peer.ErrCallLost, &ledger.AgentDeregister{ID: "a"}, ledger.OK},
		{"the leader changed", raftstore.ErrUnknown, &ledger.TokenRemove{}, ledger.OK},
		{"it was never proposed", problem.ErrNotLeader, &ledger.AgentDeregister{ID: "a"}, ledger.NotFound},
		{"another command", peer.ErrCallLost, &ledger.Cancel{}, ledger.NotFound},
	} {
		if got := gone.afterRetry(x.before, x.c); got.Err != nil || got.Outcome.Code != x.want {
			t.Errorf("%s: %+v", x.name, got)
		}
	}
}

func TestFullLeaderLeavesAnOutcomeUnknown(t *testing.T) {
	full := CommandResult{Err: problem.DiskFull()}
	for before, want := range map[error]string{
		problem.ErrNotLeader: "disk_full",
		peer.ErrCallLost:     problem.UnknownOutcome("").Code,
	} {
		if got := problem.From(full.afterRetry(before, &ledger.Submit{}).Err); got.Code != want {
			t.Errorf("after %v: got %v, want %s", before, got, want)
		}
	}
}
