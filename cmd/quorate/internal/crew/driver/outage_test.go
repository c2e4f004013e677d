//go:build unix

package driver

import (
	"context"
	"testing"
)

func TestStreamReportsNoResponse(t *testing.T) {
	claudeError := func(text string) string {
		return printLines(claudeInit,
			`{"type":"assistant","message":{"model":"<synthetic>","content":[{"type":"text","text":"`+text+`"}]}}`,
			`{"type":"result","subtype":"success","is_error":true,"result":"`+text+`"}`) + "exit 1"
	}
	const codexError = `{"type":"turn.failed","error":{"message":"stream disconnected"}}`
	for _, c := range []struct {
		agent, script string
		want          bool
	}{
		{"claude", claudeError("API Error: 529 Overloaded"), true},
		{"claude", claudeError("Unable to connect to API"), true},
		{"claude", claudeError("Failed to authenticate: OAuth session expired and could not be refreshed"), true},
		{"claude", "exit 1", true},
		{"claude", claudeResponseLines("a", "") + claudeError("API Error: 529 Overloaded"), false},
		{"claude", claudeError("Usage limit reached"), false},
		{"codex", printLines(codexError), true},
		{"codex", printLines(`{"type":"item.completed","item":{"type":"reasoning"}}`, codexError), false},
	} {
		a := newStandInAgent(t, c.agent, c.script)
		if out := a.Run(t.Context(), a.turn); out.NoResponse != c.want {
			t.Errorf("%s: got %+v, want NoResponse = %t", c.script, out, c.want)
		}
	}
}

func TestACPReportsNoResponse(t *testing.T) {
	const fail = `fail '{"code":500,"message":"overloaded"}'`
	const think = `up agent_thought_chunk '"content":{"type":"text","text":"Hm."}'; `
	for script, want := range map[string]bool{
		"exit 1":                 true,
		"begin; " + fail:         true,
		"begin; say A; " + fail:  false,
		"begin; " + think + fail: false,
		"begin; end refusal":     false,
	} {
		if out := mockAgent(t, script).Run(t.Context(), Turn{Dir: t.TempDir()}); out.NoResponse != want {
			t.Errorf("%s: got %+v, want NoResponse = %t", script, out, want)
		}
	}
}

func TestStoppedTurnIsFreeIfItsRequestsFailed(t *testing.T) {
	const retry = `{"type":"system","subtype":"api_retry","error_status":529,"error":"overloaded"}`
	for line, want := range map[string]bool{retry: true, claudeInit: false} {
		a := newStandInAgent(t, "claude", printLines(line)+"exec tail -f /dev/null")
		ctx, stop := context.WithCancel(t.Context())
		a.turn.Observe = func(Event) { stop() }
		if out := a.Run(ctx, a.turn); out.Usage.Known != want {
			t.Errorf("stopped after %s: got %+v, want Known = %t", line, out.Usage, want)
		}
		stop()
	}
}
