package hook

import (
	"testing"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
)

func TestLimitSurvivesAKilledHook(t *testing.T) {
	for _, name := range []string{"HOME", "XDG_CACHE_HOME", "LocalAppData"} {
		t.Setenv(name, t.TempDir())
	}
	open := func(kind coding.Kind) *session {
		s, err := openSession(&logins.Agent{Name: "a"}, coding.Event{Kind: kind, Session: "one"})
		if err != nil {
			t.Fatal(err)
		}
		s.file.Close() // as a kill does: nothing is saved
		s.detectLimit()
		return s
	}
	open(coding.Start)
	open(coding.Limit)
	if !open(coding.End).Limited {
		t.Error("the limit was lost")
	}
	if open(coding.Edit).Limited {
		t.Error("the limit outlasted an edit")
	}
}

func FuzzTranscriptLimit(f *testing.F) {
	f.Add("cut off\"}\n{\"type\":\"user\"}")
	const limit, reply = "\n" + `{"type":"assistant","error":"rate_limit"}` + "\n", `{"type":"assistant"}`
	f.Fuzz(func(t *testing.T, earlier string) {
		if !endsAtLimit([]byte(earlier+limit)) || endsAtLimit([]byte(earlier+limit+reply)) {
			t.Errorf("the last reply did not decide after %q", earlier)
		}
	})
}
