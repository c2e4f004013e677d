package members

import (
	"testing"
	"time"
)

// A replica is stuck if it has made no progress for a minute.
func TestStuck(t *testing.T) {
	now := time.Unix(1_790_000_000, 0)
	l := laggards{of: map[replicaOf]lagging{
		{1, 7}: {match: 5, since: now.Add(-stuckAfter)},
		{1, 8}: {match: 5, since: now.Add(-stuckAfter + time.Second)},
		{2, 9}: {match: 5, since: now.Add(-time.Hour)},
	}}
	if ids := l.Stuck(1, now); len(ids) != 1 || ids[0] != 7 {
		t.Error(ids)
	}
}
