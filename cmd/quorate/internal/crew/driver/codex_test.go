//go:build unix

package driver

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	codexStarted   = `{"type":"thread.started","thread_id":"c1"}`
	codexCompleted = `{"type":"turn.completed","usage":{"input_tokens":3000,"cached_input_tokens":500,"output_tokens":300}}`
	codexSessions  = ".codex/sessions/2026/12/26/rollout-2026-12-26T19-00-00-"
)

// codexResponse returns both records of a thread's nth response of 1000 input and 100 output tokens.
func codexResponse(thread string, n int) string {
	one, total := `{"input_tokens":1000,"output_tokens":100}`, fmt.Sprintf(`{"input_tokens":%d,"output_tokens":%d}`, n*1000, n*100)
	if n == 3 {
		total = strings.Replace(total, "{", `{"cached_input_tokens":500,`, 1)
	}
	return `{"type":"token_usage_record","payload":{"thread_id":"` + thread + `","model":"m","usage":` + one + `,"thread_token_usage":` + total + "}}\n" +
		`{"type":"event_msg","payload":{"type":"token_count","info":{"last_token_usage":` + one + `,"total_token_usage":` + total + "}}}\n"
}

func TestCodexEndings(t *testing.T) {
	failure := func(text string) string {
		return printLines(`{"type":"error","message":"`+text+`"}`, `{"type":"turn.failed","error":{"message":"`+text+`"}}`) + "exit 1"
	}
	const badKey = `{"type":"error","message":"Reconnecting... 1/5 (unexpected status 401 Unauthorized)"}`
	checkEndings(t, "codex", map[string]endingCase{
		"noise":           {printLines("warning", `{"type":"item.completed","item":{"type":"error","message":"usage limit soon"}}`, `{"item":[]}`, codexCompleted), Finished, "", 0},
		"recovered":       {printLines(badKey, codexCompleted), Finished, "", 0},
		"no result":       {printLines(codexStarted, `{"type":"item.completed","item":{"type":"agent_message","text":"usage limit"}}`), Failed, "without a result", 0},
		"error":           {failure("stream disconnected"), Failed, "stream disconnected", 0},
		"limit":           {failure("You’ve hit your usage limit. Try again in 4 days 2 hours."), Limited, "usage limit", 98 * time.Hour},
		"limit, no time":  {failure("exceeded retry limit, last status: 429 Too Many Requests"), Limited, "429", 0},
		"sleeps on limit": {printLines(`{"type":"error","message":"Rate limit reached. Please try again in 10m."}`) + sleepForever, Limited, "Rate", 10 * time.Minute},
		"retries bad key": {printLines(badKey, badKey, badKey) + sleepForever, Unauthorized, "401", 0},
		"forgotten":       {"echo 'Error: thread/resume failed: no rollout found for thread id c1' >&2; echo bye >&2; exit 1", Forgotten, "c1", 0},
	})
}

func TestCodexReportsItsWork(t *testing.T) {
	const command = `"item":{"type":"command_execution","command":"/bin/bash -lc 'touch /etc/a'",`
	a := newStandInAgent(t, "codex", printLines(codexStarted, `{"type":"item.started",`+command+`"status":"in_progress"}}`,
		`{"type":"item.completed",`+command+`"status":"failed","aggregated_output":"touch: Read-only file system"}}`,
		`{"type":"item.completed","item":{"type":"file_change","status":"completed","changes":[{"path":"a.js"},{"path":"b.js"}]}}`,
		`{"type":"item.completed","item":{"type":"agent_message","text":"Done."}}`, codexCompleted))
	var seen []string
	a.turn.Observe = func(e Event) { seen = append(seen, e.Conversation+e.Activity+e.Log) }
	out := a.Run(t.Context(), a.turn)
	if want := []string{"c1", "Run touch /etc/a", "Edit a.js b.js", "Done.\n"}; !slices.Equal(seen, want) {
		t.Errorf("events = %q, want %q", seen, want)
	}
	if out.Status != Finished || out.Conversation != "c1" || out.Message != "Done." || !slices.Equal(out.Denied, []string{"Run touch /etc/a"}) {
		t.Errorf("%+v", out)
	}
}

func TestCodexChargesEachTurnOnce(t *testing.T) {
	const meter, spawn = "2500 300 500 0", `{"type":"item.completed","item":{"type":"collab_tool_call","tool":"spawn_agent","receiver_thread_ids":["sub"]}}`
	for title, c := range map[string]struct {
		args, config, meter, earlier, subagent, line string
		want                                         Usage
	}{
		"model from arguments":     {args: "--model=m", config: "model='x'", want: Usage{3.3, true, meter}},
		"model from an override":   {args: `-c model="m"`, want: Usage{3.3, true, meter}},
		"model from configuration": {config: "model='m'", want: Usage{3.3, true, meter}},
		"no model":                 {want: Usage{0, false, meter}},
		"meter":                    {args: "-m m", meter: "1000 100 0 0", want: Usage{2.2, true, meter}},
		"counts from zero":         {args: "-m m", meter: meter, want: Usage{3.3, true, meter}},
		"session file":             {meter: "1000 100 0 0", earlier: codexResponse("c1", 1) + codexResponse("c1", 2), want: Usage{1.1, true, meter}},
		"subagent":                 {args: "-m m", line: spawn, subagent: codexResponse("c1", 1) + codexResponse("sub", 1), want: Usage{4.4, true, meter}},
		"subagent without a file":  {args: "-m m", line: spawn, want: Usage{3.3, false, meter}},
	} {
		a := newStandInAgent(t, "codex", printLines(codexStarted, c.line, codexCompleted), strings.Fields(c.args)...)
		for name, text := range map[string]string{".codex/config.toml": c.config, codexSessions + "c1.jsonl": c.earlier, codexSessions + "sub.jsonl": c.subagent} {
			if text != "" {
				a.write(t, name, text)
			}
		}
		a.turn.Conversation, a.turn.Meter = "c1", c.meter
		if got := a.Run(t.Context(), a.turn).Usage; got != c.want {
			t.Errorf("%s: %+v, want %+v", title, got, c.want)
		}
	}
}

func TestCodexReportsUsageDuringTheTurn(t *testing.T) {
	a := newStandInAgent(t, "codex", printLines(codexStarted)+"cat ~/records >~/"+codexSessions+"c1.jsonl\n"+sleepForever)
	a.write(t, codexSessions+"other.jsonl", codexResponse("other", 3))
	a.write(t, "records", codexResponse("c1", 1)+codexResponse("c1", 2)+`{"type":"token_usa`)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	a.turn.Observe = func(e Event) {
		if e.Usage != nil && e.Usage.USD > 2 {
			cancel()
		}
	}
	if out := a.Run(ctx, a.turn); out.Status != Failed || out.Conversation != "c1" || out.Usage != (Usage{2.2, true, "2000 200 0 0"}) {
		t.Errorf("%+v", out)
	}
}

func FuzzStreams(f *testing.F) {
	f.Add(claudeInit + "\n" + claudeResponseLines("a", `{"type":"text","text":"x"}`) + claudeBadKey + "\n" + claudeSuccess)
	f.Add(codexStarted + "\n" + codexResponse("c1", 1) + `{"type":"error","message":"usage limit, try again at 9:24 PM"}` + "\n" + codexCompleted)
	home := f.TempDir()
	f.Fuzz(func(t *testing.T, text string) {
		turn := Turn{Env: []string{"HOME=" + home}}
		claude, codex := newClaudeStream(t.Context(), turn, dollarPerThousand), newCodexStream(t.Context(), turn, codexConfig{Model: "m"}, dollarPerThousand)
		lines := jsonLines{line: func(line []byte) {
			claude.parse(line)
			codex.parse(line)
			codex.cost.mainLine(line)
		}}
		_, _ = lines.Write([]byte(text + "\n"))
		for _, out := range []Outcome{claude.conclude(nil, claude.total(), ""), codex.conclude(nil, codex.total(), "")} {
			if !(out.Usage.USD >= 0) || len(out.Message) > MaxMessage || (out.Reason == "") != (out.Status == Finished) {
				t.Errorf("%+v", out)
			}
		}
	})
}

func TestCodexTotalsWithoutASessionFile(t *testing.T) {
	for total, want := range map[codexUsage]float64{{In: 10, Out: 30}: 10, {In: 15, Out: 25}: 10, {In: 10, Out: 20}: 30, {In: 50, Out: 5}: 55} {
		perToken := func(_ context.Context, _ string, t Tokens) (float64, bool) { return float64(t.In + t.Out), true }
		x := newCodexCost(t.Context(), Turn{Conversation: "c", Meter: "10 20 0 0", Env: []string{"CODEX_HOME=" + t.TempDir()}}, codexConfig{Model: "m"}, perToken)
		if x.settle(&total); x.usage().USD != want {
			t.Errorf("%+v after 10 and 20 tokens: %+v, want %v", total, x.usage(), want)
		}
	}
}
