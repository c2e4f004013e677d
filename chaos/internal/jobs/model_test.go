package jobs

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

func second(s int) time.Time { return time.Date(2030, 1, 1, 12, 0, s, 0, time.UTC) }

// granted returns a lease of ten seconds.
func granted(term, count uint64, attempt, at int, requests ...request) *lease {
	return &lease{agent: "porter", epoch: term<<epochTermShift | count, attempt: attempt, began: second(at), received: second(at), until: second(at + 10), requests: requests}
}

func sent(verb string, at int, a answer) request {
	return request{verb: verb, sent: second(at), answered: second(at), answer: a}
}

func TestRules(t *testing.T) {
	for _, c := range []struct {
		name, want string
		leases     []*lease
	}{
		{"an expiry", "", []*lease{granted(1, 1, 1, 0), granted(1, 2, 2, 11)}},
		{"a failover loses a young lease", "", []*lease{granted(1, 1, 1, 0), granted(2, 1, 1, 2)}},
		{"a failover loses an extended lease", "early", []*lease{granted(1, 1, 1, 0, sent(verbExtend, 1, accepted)), granted(2, 1, 1, 2)}},
		{"one leader grants twice", "early", []*lease{granted(1, 1, 1, 0), granted(1, 2, 2, 2)}},
		{"an epoch repeats", "epoch", []*lease{granted(1, 1, 1, 0), granted(1, 1, 1, 11)}},
		{"a replaced holder renews", "stale", []*lease{granted(1, 1, 1, 0, sent(verbRenew, 12, accepted)), granted(1, 2, 2, 11)}},
		{"a release uses an attempt", "attempts", []*lease{granted(1, 1, 1, 0, sent(api.VerdictRelease, 1, accepted)), granted(1, 2, 2, 2)}},
		{"a failure uses no attempt", "attempts", []*lease{granted(1, 1, 1, 0, sent(api.VerdictFail, 1, accepted)), granted(1, 2, 1, 2)}},
	} {
		var broken []string
		m := newModel(func(rule, _ string, _ ...any) { broken = append(broken, rule) })
		spec := api.TaskSpec{RetryPolicy: &api.RetryPolicy{MaxRetries: new(manyRetries)}}
		m.jobs = []*job{{spec: spec, leases: c.leases, restored: second(59)}} // the restore excuses the missing end
		m.check()
		if got := strings.Join(slices.Compact(broken), " "); got != c.want {
			t.Errorf("%s: got the violations %q, want %q", c.name, got, c.want)
		}
	}
}

func TestExpiryAfterASession(t *testing.T) {
	for _, c := range []struct {
		name      string
		connected bool
		election  period
		want      string
	}{
		{"an earlier election", true, period{second(3), second(4)}, "expiry"},
		{"an election after the disconnect", true, period{second(6), second(7)}, ""},
		{"a later election", true, period{second(9), second(10)}, "expiry"},
		{"a holder without a session", false, period{second(6), second(7)}, "expiry"},
	} {
		got := ""
		m := newModel(func(rule, _ string, _ ...any) { got += rule })
		l := granted(1, 1, 1, 5, sent(verbYield, 5, unanswered), sent(verbRenew, 8, accepted))
		l.connected = c.connected
		l.endsBy = second(8)
		m.calm = []period{{second(0), second(20)}}
		m.controlElections = []period{c.election}
		m.checkFence(&job{leases: []*lease{l}}, l, l.requests[1])
		if got != c.want {
			t.Errorf("%s: got the violations %q, want %q", c.name, got, c.want)
		}
	}
}
