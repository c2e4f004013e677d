//go:build unix

package driver

import "testing"

func TestStreamReportsTheCause(t *testing.T) {
	const failed = `{"type":"result","subtype":"success","is_error":true,"result":"error"`
	const retry = `{"type":"system","subtype":"api_retry","error_status":529,"error":"overloaded"}`
	coded := func(code string) string {
		return printLines(`{"type":"assistant","error":"`+code+`","message":{"content":[{"type":"text","text":"error"}]}}`, failed+"}")
	}
	for _, c := range []struct {
		agent, script string
		want          Cause
	}{
		{"claude", printLines(failed + `,"api_error_status":529}`), Unavailable},
		{"claude", printLines(retry, failed+`,"api_error_status":400}`), OtherError},
		{"claude", printLines(failed + "}"), RequestFailed},
		{"claude", coded("server_error"), Unavailable},
		{"claude", coded("invalid_request"), OtherError},
		{"claude", printLines(`{"type":"result","subtype":"error_max_turns","is_error":true}`), OtherError},
		{"claude", printLines(retry), Unavailable},
		{"claude", printLines(retry) + claudeResponseLines("a", ""), OtherError},
		{"codex", printLines(`{"type":"turn.failed","error":{"message":"stream disconnected"}}`), RequestFailed},
		{"codex", "", OtherError},
	} {
		a := newStandInAgent(t, c.agent, c.script+"exit 1")
		if out := a.Run(t.Context(), a.turn); out.Status != Failed || out.Cause != c.want {
			t.Errorf("%s: got %+v, want a failure with cause %d", c.script, out, c.want)
		}
	}
}

func TestACPReportsTheCause(t *testing.T) {
	for code, want := range map[string]Cause{"503": Unavailable, "500": RequestFailed, "-32603": RequestFailed, "400": OtherError} {
		a := mockAgent(t, `begin; say A; fail '{"code":`+code+`,"message":"error"}'`)
		if out := a.Run(t.Context(), Turn{Dir: t.TempDir()}); out.Status != Failed || out.Cause != want {
			t.Errorf("code %s: got %+v, want a failure with cause %d", code, out, want)
		}
	}
}

func TestCommandReportsTheCause(t *testing.T) {
	for line, want := range map[string]Cause{"exit 69": Unavailable, "exit 1": OtherError} {
		if out := commandFor(t, line).Run(t.Context(), Turn{Dir: t.TempDir()}); out.Status != Failed || out.Cause != want {
			t.Errorf("%s: got %+v, want a failure with cause %d", line, out, want)
		}
	}
}
