package execagent

import (
	"fmt"
	"os/exec"
	"reflect"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

func TestExplicitOutcomes(t *testing.T) {
	write := func(s string) string { return "echo '" + s + `' >"$QUORATE_OUTCOME_FILE"; ` }
	notDone := write(`{"verdict":"fail","not_done":true}`)
	for _, c := range []struct {
		script string
		want   api.Settlement
	}{
		{write(`{"verdict":"release","retry_after_seconds":9}`), api.Settlement{Verdict: "release", RetryAfterSeconds: 9}},
		{notDone + "exit 28", api.Settlement{Verdict: "fail", NotDone: true}},
		{notDone + "kill -9 $$", api.Settlement{Verdict: "unknown"}},
		{write(`{"verdict":"fail","notdone":true}`), api.Settlement{Verdict: "unknown"}},
		{write(`{"verdict":"complete"}`), api.Settlement{Verdict: "unknown"}},
		{write(fmt.Sprintf("%*s", MaxOutcomeBytes, `{"verdict":"fail"}`)), api.Settlement{Verdict: "unknown"}},
		{`mkfifo "$QUORATE_OUTCOME_FILE"`, api.Settlement{Verdict: "unknown"}},
		{"exit 28", api.Settlement{Verdict: "unknown"}},
		{"exit 7", api.Settlement{Verdict: "fail", NotDone: true}},
		{"exit 143", api.Settlement{Verdict: "fail"}},
	} {
		cl := newCluster(t)
		l := cl.give()
		cl.run(c.script, func(cfg *Config) { cfg.ExitCodes = ExitCodes{Unknown: []int{28}, NotDone: []int{7}} })
		got := next(t, cl.settled, "verdict")
		if c.want.TaskID, c.want.Epoch, c.want.Error = l.TaskID, l.Epoch, got.Error; !reflect.DeepEqual(got, c.want) {
			t.Errorf("%.80s: got %+v, want %+v", c.script, got, c.want)
		}
	}
}

// The lease and the time limit each override a grace period of an hour.
func TestCommandIsKilledAtItsDeadline(t *testing.T) {
	for name, change := range map[string]func(*api.Lease){
		"lease":      func(l *api.Lease) { l.LeaseSeconds = 2 },
		"time limit": func(l *api.Lease) { l.LeaseSeconds, l.AttemptTimeoutSeconds = 3600, 1 },
	} {
		c := newCluster(t)
		c.noRenewals.Store(true)
		script, up, gone := family(t, "trap '' TERM; wait; wait; wait")
		c.give(change)
		c.run(script, func(cfg *Config) { cfg.Grace = time.Hour })
		next(t, up, "command")
		next(t, gone, "end of the process group at its "+name)
	}
}

// The guard needs no help from this process, which may be frozen.
func TestGuardKillsAtTheLatestDeadline(t *testing.T) {
	g, err := newGuard()
	if err != nil {
		t.Fatal(err)
	}
	defer g.end()
	p, err := start(exec.Command("sleep", "1000"), g)
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	g.killAfter(700 * time.Millisecond)
	g.killAfter(time.Second)
	if next(t, p.ended, "end of the command"); time.Since(began) < time.Second {
		t.Errorf("killed after %v, by a timer that had been replaced", time.Since(began))
	}
}

func FuzzParseOutcome(f *testing.F) {
	f.Add([]byte(`{"verdict":"release","not_done":true,"retry_after_seconds":1.5,"error":"later"}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		if o, err := parseOutcome(b); err == nil && (o.Verdict == api.VerdictComplete || o.Verdict == "" || o.RetryAfterSeconds < 0) {
			t.Errorf("accepted %+v", o)
		}
	})
}
