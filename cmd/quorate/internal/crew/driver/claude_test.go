//go:build unix

package driver

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/proc"
)

const (
	claudeInit    = `{"type":"system","subtype":"init","session_id":"c1","model":"m"}`
	claudeSuccess = `{"type":"result","subtype":"success","is_error":false,"result":"Fixed the rate limit.","total_cost_usd":0.5}`
	claudeBadKey  = `{"type":"system","subtype":"api_retry","retry_delay_ms":500,"error_status":401,"error":"authentication_failed"}`
	sleepForever  = "sleep 1000\n"
)

// claudeResponseLines returns a response of 1000 input and 100 output tokens.
func claudeResponseLines(id, content string) string {
	message := `{"id":"` + id + `","model":"m","usage":{"input_tokens":1000,"output_tokens":1},"content":[%s]}`
	return printLines(`{"type":"stream_event","event":{"type":"message_start","message":`+fmt.Sprintf(message, "")+`}}`,
		`{"type":"assistant","message":`+fmt.Sprintf(message, content)+`}`,
		`{"type":"stream_event","event":{"type":"message_delta","usage":{"output_tokens":100}}}`)
}

type endingCase struct {
	script string
	status Status
	reason string
	reset  time.Duration
}

func checkEndings(t *testing.T, name string, cases map[string]endingCase) {
	for title, c := range cases {
		a := newStandInAgent(t, name, c.script)
		a.turn.Conversation = "c1"
		before := time.Now().Truncate(time.Second)
		out := a.Run(t.Context(), a.turn)
		if out.Status != c.status || !strings.Contains(out.Reason, c.reason) || (out.Reason == "") != (c.status == Finished) {
			t.Errorf("%s: %+v", title, out)
		}
		if c.reset == 0 && !out.ResetsAt.IsZero() || c.reset != 0 && (out.ResetsAt.Before(before.Add(c.reset)) || out.ResetsAt.After(time.Now().Add(c.reset))) {
			t.Errorf("%s: resets at %v, want in %v", title, out.ResetsAt, c.reset)
		}
	}
}

func TestClaudeEndings(t *testing.T) {
	failure := func(fields string) string {
		return printLines(`{"type":"result","subtype":"success","is_error":true,`+fields+`}`) + "exit 1"
	}
	const rejected = `echo '{"type":"rate_limit_event","rate_limit_info":{"status":"rejected","resetsAt":'$(($(date +%s)+7200))'}}'` + "\n"
	checkEndings(t, "claude", map[string]endingCase{
		"noise":            {printLines("warning", "[1]", `{"type":"new"}`, `{"type":"assistant","message":7}`, `{"type":`, claudeSuccess), Finished, "", 0},
		"no line break":    {"printf '%s' '" + claudeSuccess + "'", Finished, "", 0},
		"recovered":        {printLines(claudeBadKey) + rejected + printLines(claudeSuccess), Finished, "", 0},
		"no result":        {printLines(claudeInit), Failed, "without a result", 0},
		"work after it":    {printLines(claudeSuccess) + claudeResponseLines("a", ""), Failed, "without a result", 0},
		"crash after it":   {printLines(claudeSuccess) + "exit 3", Failed, "exit status 3", 0},
		"crash":            {"echo out of memory >&2; kill -9 $$", Failed, "out of memory", 0},
		"malformed flag":   {printLines(`{"type":"result","subtype":"success","is_error":"true"}`), Failed, "", 0},
		"empty result":     {printLines(`{"type":"result"}`), Failed, "neither", 0},
		"server error":     {failure(`"api_error_status":500,"result":"the rate limiter crashed"`), Failed, "crashed", 0},
		"turns":            {printLines(`{"type":"result","subtype":"error_max_turns","is_error":false}`), Failed, "error_max_turns", 0},
		"cap":              {printLines(`{"type":"result","subtype":"error_max_budget_usd","is_error":true}`) + "exit 1", Capped, "cap", 0},
		"limit":            {failure(`"api_error_status":429`), Limited, "", 0},
		"subscription":     {rejected + failure(`"api_error_status":429,"result":"Out of usage"`), Limited, "Out of usage", 2 * time.Hour},
		"limit in prose":   {failure(`"result":"You've hit your weekly limit, resets in 3h"`), Limited, "weekly", 3 * time.Hour},
		"limit on stderr":  {"echo 'Usage limit reached. Try again in 5 minutes' >&2; exit 1", Limited, "Usage", 5 * time.Minute},
		"sleeps on limit":  {printLines(`{"type":"system","subtype":"api_retry","retry_delay_ms":7200000,"error_status":429}`) + sleepForever, Limited, "429", 2 * time.Hour},
		"retried in vain":  {printLines(`{"type":"system","subtype":"api_retry","retry_delay_ms":5,"error_status":429}`) + failure(`"api_error_status":429`), Limited, "429", 0},
		"killed":           {"echo MCP server: Unauthorized >&2; kill -9 $$", Failed, "killed", 0},
		"retries bad key":  {printLines(claudeBadKey, claudeBadKey, claudeBadKey) + sleepForever, Unauthorized, "401", 0},
		"logged out":       {failure(`"result":"Not logged in · Please run /login"`), Unauthorized, "/login", 0},
		"forgotten":        {failure(`"errors":["No conversation found with session ID: c1"]`), Forgotten, "c1", 0},
		"forgotten, plain": {"echo No conversation found with session ID: c1 >&2; exit 1", Forgotten, "c1", 0},
	})
}

func TestClaudeReportsItsWork(t *testing.T) {
	const ask = `{"type":"tool_use","name":"AskUserQuestion","input":{"questions":[{"question":"Which?","options":[{"label":"EUR"},{"label":"USD"}]}]}}`
	var denials []string
	for i := range maxDenials + 1 {
		denials = append(denials, fmt.Sprintf(`{"tool_name":"Bash","tool_input":{"command":"make\n%d"}}`, i))
	}
	a := newStandInAgent(t, "claude", "cat ~/edit\n"+claudeResponseLines("b", ask)+printLines(
		`{"type":"result","subtype":"success","is_error":false,"total_cost_usd":2,"result":"`+strings.Repeat(`\u00e9`, 100_000)+` End.","permission_denials":[`+strings.Join(denials, ",")+`]}`))
	a.write(t, "edit", claudeInit+"\n"+`{"type":"assistant","message":{"content":[{"type":"tool_use","name":"Edit","input":{"file_path":"`+a.turn.Dir+`/src/cart.js"}}]}}`+"\n")
	var seen []string
	a.turn.Observe = func(e Event) {
		if e.Usage != nil {
			seen = append(seen, fmt.Sprint(e.Usage.USD, e.Usage.Known))
		} else if e.Log == "" {
			seen = append(seen, e.Conversation+e.Activity)
		}
	}
	out := a.Run(t.Context(), a.turn)
	if want := []string{"c1", "Edit src/cart.js", "1.001 true", "AskUserQuestion", "1.1 true"}; !slices.Equal(seen, want) {
		t.Errorf("events = %q, want %q", seen, want)
	}
	if out.Status != Finished || out.Question != "Which? (EUR / USD)" || len(out.Denied) != maxDenials || out.Denied[0] != "Bash make 0" || out.Usage.USD != 2 {
		t.Errorf("status %v, question %q, denied %q, usage %+v", out.Status, out.Question, out.Denied, out.Usage)
	}
	if want := strings.Repeat("é", (MaxMessage-5)/2) + " End."; out.Message != want {
		t.Errorf("the message has %d bytes, want %d", len(out.Message), len(want))
	}
}

func TestClaudeChargesEachTurnOnce(t *testing.T) {
	response := claudeResponseLines("a", "")
	result := func(total any) string {
		return printLines(fmt.Sprintf(`{"type":"result","is_error":false,"total_cost_usd":%v}`, total))
	}
	for title, c := range map[string]struct {
		meter, script string
		want          Usage
	}{
		"resumed":             {"5 0", response + result(6.2), Usage{1.2, true, "6.2 0"}},
		"counts from zero":    {"5 0", response + result(5), Usage{5, true, "5 0"}},
		"crashed":             {"5 0", response + response + claudeResponseLines("b", ""), Usage{2.2, true, "5 2.2"}},
		"after a saved crash": {"5 2.2", response + result(8.3), Usage{1.1, true, "8.3 0"}},
		"after a lost crash":  {"5 2.2", response + result(6.1), Usage{1.1, true, "6.1 0"}},
		"two results":         {"5 0", response + result(6) + claudeResponseLines("b", "") + result(7), Usage{2, true, "7 0"}},
		"rejected":            {"5 0", printLines(`{"type":"result","is_error":true,"api_error_status":429,"total_cost_usd":5}`), Usage{0, true, "5 0"}},
		"malformed cost":      {"junk", result(`"free"`), Usage{0, false, "0 0"}},
		"negative cost":       {"5 0", response + result(-1), Usage{1.1, true, "5 1.1"}},
		"unknown model":       {"5 0", strings.ReplaceAll(response, `"m"`, `"x"`), Usage{0, false, "5 0"}},
		"no output":           {"5 0", "exit 1", Usage{0, false, "5 0"}},
	} {
		a := newStandInAgent(t, "claude", c.script)
		a.turn.Conversation, a.turn.Meter = "c1", c.meter
		if got := a.Run(t.Context(), a.turn).Usage; got != c.want {
			t.Errorf("%s: %+v, want %+v", title, got, c.want)
		}
	}
}

func TestClaudeThatDoesNotExit(t *testing.T) {
	s := newClaudeStream(t.Context(), Turn{}, nil)
	s.parse([]byte(claudeSuccess))
	if out := s.conclude(proc.ErrSilent, s.total(), ""); out.Status != Finished {
		t.Errorf("silent after its result: %+v", out)
	}
	synctest.Test(t, func(t *testing.T) {
		s, stopped := newClaudeStream(t.Context(), Turn{}, nil), false
		s.stop = func() { stopped = true }
		s.parse([]byte(`{"type":"rate_limit_event","rate_limit_info":{"status":"rejected"}}`))
		for _, want := range []bool{false, true} {
			time.Sleep(limitWait * 2 / 3) // virtual time
			if s.poll(); stopped != want {
				t.Errorf("stopped = %v, want %v", stopped, want)
			}
		}
		s.parse([]byte(`{"type":"result","is_error":true,"api_error_status":500}`))
		if out := s.conclude(errGaveUp, s.total(), ""); out.Status != Limited {
			t.Errorf("silent after a limit: %+v", out)
		}
	})
}

func TestClaudeIsStopped(t *testing.T) {
	a := newStandInAgent(t, "claude", printLines(claudeInit)+claudeResponseLines("a", "")+sleepForever)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	a.turn.Observe = func(e Event) {
		if e.Usage != nil && e.Usage.USD >= 1.1 {
			cancel()
		}
	}
	if out := a.Run(ctx, a.turn); out.Status != Failed || out.Conversation != "c1" || out.Usage != (Usage{1.1, true, "0 1.1"}) {
		t.Errorf("cancelled: %+v", out)
	}
	a = newStandInAgent(t, "claude", sleepForever)
	a.turn.Silence = 10 * time.Millisecond
	if out := a.Run(t.Context(), a.turn); out.Status != Failed || !strings.Contains(out.Reason, "no output for 10ms") {
		t.Errorf("silent: %+v", out)
	}
}
