//go:build unix

package driver

import (
	"bufio"
	"context"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// mockACP starts the shell script of a mock agent, which saves its input in the file "received".
// get reads a message, ok and fail answer the last request, and the others send updates.
const mockACP = `
get() { IFS= read -r line; printf '%s\n' "$line" >>received; }
n=0
req() { get; n=$((n+1)); }
ok() { printf '{"jsonrpc":"2.0","id":%s,"result":%s}\n' $n "$1"; }
fail() { printf '{"jsonrpc":"2.0","id":%s,"error":%s}\n' $n "$1"; }
up() { printf '{"jsonrpc":"2.0","method":"session/update","params":{"sessionId":"s1","update":{"sessionUpdate":"%s",%s}}}\n' "$1" "$2"; }
say() { up agent_message_chunk '"content":{"type":"text","text":"'"$1"'"}'; }
cost() { up usage_update '"used":9,"size":99,"cost":{"amount":'$1',"currency":"'${2:-USD}'"}'; }
hello() { req; ok '{"protocolVersion":1,"agentCapabilities":{"loadSession":true},"agentInfo":{"name":"'$1'","version":"1"}}'; }
begin() { hello $1; req; ok '{"sessionId":"s1"}'; req; }
end() { ok '{"stopReason":"'${1:-end_turn}'"}'; }
`

func mockAgent(t *testing.T, script string) Driver {
	t.Helper()
	d, err := New(Config{Name: "mock", ACP: mockACP + script, Price: func(_ context.Context, model string, n Tokens) (float64, bool) {
		return float64(n.In+10*n.Out) / 1000, model == "priced"
	}})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func receivedBy(t *testing.T, dir string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, "received"))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestACPEndings(t *testing.T) {
	const huge = `head -c 17000000 /dev/zero | tr '\0' x; echo '"}}'`
	for _, c := range []struct {
		script, resume string
		status         Status
		text           string // part of the reason, or the message of a finished turn
	}{
		{`begin; echo banner; echo '{"half'; echo 7; up future '"x":1'; say "Do"; say "ne."; end`, "", Finished, "Done."},
		{`begin; say Plan.; up tool_call '"toolCallId":"1","title":"t"'; say Done.; end | tr -d '\n'`, "", Finished, "Done."},
		{`begin; printf '{"method":"session/update","params":{"x":"'; ` + huge + `; say Done.; end`, "", Finished, "Done."},
		{`begin; echo '{"id":"a","method":"fs/write_text_file"}'; get; grep -q 32601 received && end`, "", Finished, ""},
		{`hello; req; yes "$(say Old.)" | head -n 3000; ok null; req; end`, "s1", Finished, ""},
		{`req; ok '{"protocolVersion":1,"agentCapabilities":{"sessionCapabilities":{"resume":{}}}}'; req; ok {}; req; grep -q session/resume received && end`,
			"s1", Finished, ""},
		{`begin; printf '{"id":3,"result":{"x":"'; ` + huge + `; get`, "", Failed, "exceeds"},
		{`begin; say "rate limit"; end max_tokens`, "", Failed, "max_tokens"},
		{`begin; end refusal`, "", Failed, "refusal"},
		{`begin; end cancelled`, "", Failed, "cancelled"},
		{`begin; ok {}`, "", Failed, ""},
		{`begin; say Done.`, "", Failed, "exited"},
		{`begin; echo 'out of memory' >&2; kill -9 $$`, "", Failed, "killed: out of memory"},
		{`req; ok '{"protocolVersion":2}'`, "", Failed, "version 2"},
		{`begin; fail '{"code":500,"message":"overloaded"}'`, "", Failed, "overloaded"},
		{`begin; fail '{"code":429,"message":"Try again later."}'`, "", Limited, "later"},
		{`begin; fail '{"code":-32603,"message":"Internal error","data":{"errorKind":"rate_limit"}}'`, "", Limited, ""},
		{`begin; fail '{"code":-32603,"message":"Internal error","data":{"codexErrorInfo":"usageLimitExceeded"}}'`, "", Limited, ""},
		{`begin; fail '{"code":-32603,"message":"Internal error: invalid x-api-key"}'`, "", Unauthorized, "log in"},
		{`begin; fail '{"code":400,"message":"API key not valid."}'`, "", Unauthorized, "log in"},
		{`hello; req; fail '{"code":-32000,"message":"No key."}'`, "", Unauthorized, "No key; log in"},
		{`hello; req; fail '{"code":-32603,"message":"service failure"}'; get`, "s1", Forgotten, "service failure"},
		{`req; ok '{"protocolVersion":1}'; get`, "s1", Forgotten, "neither"},
	} {
		dir := t.TempDir()
		out := mockAgent(t, c.script).Run(t.Context(), Turn{Dir: dir, Prompt: "Work", Conversation: c.resume})
		if out.Status != c.status || c.status == Finished && out.Message != c.text || c.status != Finished && !strings.Contains(out.Reason, c.text) {
			t.Errorf("%s: got %+v", c.script, out)
		}
		if sent := strings.Contains(receivedBy(t, dir), "session/prompt"); sent != (out.Conversation == "s1") || sent && c.status == Forgotten {
			t.Errorf("%s: sent the prompt: %v; conversation %q", c.script, sent, out.Conversation)
		}
	}
}

func TestACPCost(t *testing.T) {
	tokens := func(model string) string {
		return `ok '{"stopReason":"end_turn","usage":{"inputTokens":1000,"outputTokens":10,"totalTokens":1010,"cachedReadTokens":400,"thoughtTokens":20},` +
			`"_meta":{"quota":{"model_usage":[{"model":"` + model + `","token_count":{"input_tokens":1000,"output_tokens":10}}]}}}'`
	}
	for script, want := range map[string]Usage{
		`begin; cost 2.5; cost 3; end`:                     {1, true, "3"},
		`begin; cost 0.5; cost 3; end`:                     {3, true, "3"},
		`begin claude-agent-acp; cost 3; end`:              {3, true, "3"},
		`hello; req; cost 0; ok {}; req; cost 3; end`:      {3, true, "3"},
		`hello; req; cost 2; ok {}; req; end`:              {0, false, "2"},
		`begin; cost 3; cost 2.5; end`:                     {1, true, "3"},
		`begin; cost 3`:                                    {1, false, "3"},
		`begin; cost 3 EUR; end`:                           {0, false, "2"},
		`begin; cost -1; end`:                              {0, false, "2"},
		`begin; fail '{"code":429,"message":"no"}'`:        {0, true, "2"},
		`begin; say A; fail '{"code":429,"message":"no"}'`: {0, false, "2"},
		`begin gemini-cli; ` + tokens("priced"):            {0.9, true, "2"},
		`begin gemini-cli; ` + tokens("new"):               {0, false, "2"},
	} {
		got := mockAgent(t, script).Run(t.Context(), Turn{Dir: t.TempDir(), Conversation: "s1", Meter: "2"}).Usage
		if math.Abs(got.USD-want.USD) > costTolerance || got.Known != want.Known || got.Meter != want.Meter {
			t.Errorf("%s: got %+v, want %+v", script, got, want)
		}
	}
}

func TestACPReportsClaudeCodesResetTime(t *testing.T) {
	at := time.Now().Add(2 * time.Hour).Truncate(time.Second)
	script := `begin; up usage_update '"used":0,"size":9,"_meta":{"_claude/rateLimit":{"status":"rejected","resetsAt":'$AT'}}'
		fail '{"code":-32603,"message":"Internal error","data":{"errorKind":"rate_limit"}}'`
	out := mockAgent(t, script).Run(t.Context(), Turn{Dir: t.TempDir(), Env: withEnv(nil, "AT="+strconv.FormatInt(at.Unix(), 10))})
	if out.Status != Limited || !out.ResetsAt.Equal(at) {
		t.Errorf("got %+v", out)
	}
}

func TestACPTurnIsStopped(t *testing.T) {
	// The agent ends normally after the cancellation, as opencode does, or is killed first.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out := mockAgent(t, `begin; cost 1; get; end`).Run(ctx, Turn{Dir: t.TempDir(), Observe: func(e Event) {
		if e.Usage != nil {
			cancel()
		}
	}})
	if out.Status != Failed || out.Conversation != "s1" || out.Usage.USD != 1 {
		t.Errorf("after cancellation: %+v", out)
	}
	out = mockAgent(t, `sleep 600`).Run(t.Context(), Turn{Dir: t.TempDir(), Silence: 10 * time.Millisecond})
	if out.Status != Failed || !strings.Contains(out.Reason, "no output") {
		t.Errorf("after silence: %+v", out)
	}
}

func TestACPPromptIsNoSlashCommand(t *testing.T) {
	dir := t.TempDir()
	mockAgent(t, `begin; end`).Run(t.Context(), Turn{Dir: dir, Prompt: "/help returns 404"})
	if got := receivedBy(t, dir); !strings.Contains(got, `"Task: /help returns 404"`) {
		t.Errorf("received %s", got)
	}
}

func TestACPCheckSendsNoPrompt(t *testing.T) {
	dir := t.TempDir()
	if err := mockAgent(t, `hello; req; ok '{"sessionId":"s1"}'; get`).Check(t.Context(), dir, nil); err != nil {
		t.Error(err)
	}
	if got := receivedBy(t, dir); !strings.Contains(got, "session/new") || strings.Contains(got, "session/prompt") {
		t.Errorf("received %s", got)
	}
	for script, want := range map[string]string{
		`hello; req; fail '{"code":-32000,"message":"Authentication required"}'`: "not logged in",
		`echo 'unknown flag' >&2; exit 2`:                                        "unknown flag",
	} {
		if err := mockAgent(t, script).Check(t.Context(), dir, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v", script, err)
		}
	}
	d, _ := New(Config{Name: "gemini"})
	if err := d.Check(t.Context(), dir, []string{"PATH=" + dir}); err == nil || !strings.Contains(err.Error(), "npm install") {
		t.Errorf("without the program: %v", err)
	}
}

func FuzzACPMessages(f *testing.F) {
	const update = `{"method":"session/update","params":{"sessionId":"s1","update":{"sessionUpdate":`
	f.Add(update + `"usage_update","used":1,"size":2,"cost":{"amount":1,"currency":"USD"}}}}` + "\n" +
		update + `"tool_call","toolCallId":"1","title":"t","kind":"edit","locations":[{"path":"a"}]}}}` + "\n" +
		`{"id":1,"method":"session/request_permission","params":{"sessionId":"s1","options":[],"toolCall":{"toolCallId":"1"}}}` + "\n" +
		`{"id":1,"result":{"stopReason":"end_turn"}}`)
	f.Fuzz(func(t *testing.T, stream string) {
		s := newACPTurn(&acpAgent{}, Turn{Dir: os.TempDir(), Review: true})
		s.session, s.stopped = "s1", func() bool { return false }
		s.conn = &acpConn{in: bufio.NewReader(strings.NewReader(stream)), out: make(chan []byte, maxACPQueue), handle: s.handle, log: s.events.log}
		if out := s.outcome(s.prompt()); !(out.Usage.USD >= 0) || len(out.Message) > MaxMessage || len(out.Denied) > maxDenials {
			t.Fatalf("got %+v", out)
		}
	})
}
