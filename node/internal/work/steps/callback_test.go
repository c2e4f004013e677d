package steps

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
)

func FuzzCallbackTicket(f *testing.F) {
	id := ledger.NewTaskID(3, 1000, 9)
	for _, name := range []string{"", "encode", "a/é~2", "\x00hidden", strings.Repeat("n", api.MaxCallbackNameBytes)} {
		f.Add(name)
		f.Add(newCallbackTicket(id, name).text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if got, ok := parseCallbackTicket(text); ok && (got.text != text || CheckName(got.name+task.CallbackSuffix) != nil) {
			t.Errorf("%q is parsed as %+v, which names no valid step", text, got)
		}
		want := newCallbackTicket(id, text)
		quoted := text + " " + want.text + " " + want.text[:len(want.text)-10]
		if got := string(RedactCallbackTickets([]byte(quoted))); !strings.HasSuffix(got, " [redacted] [redacted]") {
			t.Errorf("%q is redacted as %q, want neither the whole nor the truncated ticket", quoted, got)
		}
		valid := checkName(text, api.MaxCallbackNameBytes) == nil
		if got, ok := parseCallbackTicket(want.text); ok != valid || ok && got != want {
			t.Errorf("the ticket of step %q is parsed as %+v, %v; want %+v, %v", text, got, ok, want, valid)
		}
	})
}

func TestCallbackConstantsMatchTheLedger(t *testing.T) {
	if api.CallbackStepSuffix != task.CallbackSuffix || api.MaxUnreadCallbacks != task.MaxUnreadCallbacks {
		t.Errorf("the API has %q and %d, but the ledger %q and %d", api.CallbackStepSuffix, api.MaxUnreadCallbacks, task.CallbackSuffix, task.MaxUnreadCallbacks)
	}
}

func TestTicketChecksLimitEachClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var checks ticketChecks
		var releases []func()
		for _, client := range strings.Repeat("a", maxTicketChecks) + "b" {
			release, ok := checks.acquire(t.Context(), string(client))
			if !ok {
				t.Fatalf("check %d was refused below the limit", len(releases)+1)
			}
			releases = append(releases, release)
		}
		began := time.Now()
		if _, ok := checks.acquire(t.Context(), "a"); ok || time.Since(began) != ticketCheckTimeout {
			t.Errorf("a check above the limit returns %v after %v, want false after %v", ok, time.Since(began), ticketCheckTimeout)
		}
		for _, release := range releases {
			release()
		}
		if len(checks.clients) != 0 {
			t.Errorf("%d idle clients are remembered, want none", len(checks.clients))
		}
	})
}
