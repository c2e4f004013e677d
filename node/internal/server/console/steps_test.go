package console

import (
	"context"
	"encoding/json"
	"fmt"
	"html"
	"log/slog"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/limit"
	"github.com/quorate/quorate/node/internal/work/schedule"
	"github.com/quorate/quorate/node/internal/work/steps"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

func asJSON(v any) json.RawMessage {
	b, _ := json.Marshal(v) // the tests' values always marshal
	return b
}

func evilQuestion() api.Question {
	type object = map[string]any
	return api.Question{Text: evil, Schema: asJSON(object{"type": "object", "properties": object{
		evil: object{"type": "string", "title": evil, "description": evil, "default": evil}, "e": object{"enum": []string{evil}}, "j": object{"type": "array", "default": []string{evil}}}})}
}

func (f *fake) steps() []api.Step {
	list := []api.Step{
		{Name: evil, Kind: "value", State: "done", Value: asJSON(evil), Streamed: true, By: evil},
		{Name: evil + "c", Kind: "child", State: "open", TaskID: id, Awaited: true},
		{Name: evil + "q", Kind: "question", State: "open", Question: new(evilQuestion())},
		{Name: evil + "f", Kind: "value", State: "failed", Error: evil, ErrorCode: evil},
		{Name: evil + "#1", Kind: "signal", State: "open"},
		{Name: evil + "/a.csv", Kind: "file", State: "done", Value: asJSON(api.File{Name: evil + "/a.csv"})},
		{Name: "private", Kind: "question", State: "open", Question: &api.Question{Text: "t", To: "ann"}},
	}
	for i := range f.many {
		list = append(list, api.Step{Name: fmt.Sprint("read/", i), Kind: "child", State: map[bool]string{true: "failed", false: "done"}[i == 7777], Error: "gone"})
	}
	for i, at := 0, time.Now(); i < len(list); i++ {
		list[i].Seq, list[i].OpenedAt, list[i].At = uint64(i+1), at, at
	}
	return list
}

func (f *fake) overrideSteps(t *ops.Table) {
	f.overrideKeys(t)
	steps.OutlineOp.Override(t, func(context.Context, string) ([]api.Step, error) { return answer(f, f.steps()) })
	steps.ListOp.Override(t, func(_ context.Context, in steps.ListInput) (api.StepPage, error) {
		return answer(f, api.StepPage{Steps: f.steps()[*in.After:]})
	})
	steps.QuestionsOp.Override(t, func(context.Context, api.QuestionFilter) (api.QuestionPage, error) {
		return answer(f, api.QuestionPage{Questions: []api.OpenQuestion{{TaskID: id, Name: evil, Action: evil, Question: evilQuestion()}}})
	})
	steps.SignalOp.Override(t, func(_ context.Context, in ops.ByID[api.SignalRequest]) (api.Step, error) {
		if strings.Contains(string(in.Body.Value), "wrong") {
			return api.Step{}, problem.InvalidAnswer.Errorf("no")
		}
		f.note("%s=%s %s", in.Body.Name, in.Body.Value, in.Body.Key)
		return api.Step{}, nil
	})
	tasks.SubmitOp.Override(t, func(_ context.Context, in tasks.Batch[api.TaskSpec]) ([]api.SubmitVerdict, error) {
		f.note("%s:%s %s %s", in.Items[0].Action, in.Items[0].Target, in.Items[0].Input, in.Items[0].IdempotencyKey)
		return []api.SubmitVerdict{{TaskID: id}}, nil
	})
	now := time.Now()
	s := api.Schedule{Name: evil, FleetID: evil, Cron: evil, Zone: evil, Task: f.one().TaskSpec, Author: evil, Warning: evil, NextAt: &now, Upcoming: []time.Time{now},
		Counts: &api.ScheduleCounts{}, Recent: []api.Firing{{At: now, FirstAt: &now, Outcome: api.FiringRejected, Reason: evil, Detail: evil}}}
	schedule.CountOp.Override(t, func(context.Context, ops.None) (int, error) { return answer(f, 1) })
	schedule.GetOp.Override(t, func(context.Context, schedule.Named) (api.Schedule, error) { return s, nil })
	schedule.ListOp.Override(t, func(context.Context, api.ScheduleFilter) (api.SchedulePage, error) {
		return answer(f, api.SchedulePage{Schedules: []api.Schedule{s}})
	})
	limit.ListOp.Override(t, func(context.Context, api.LimitFilter) (api.LimitList, error) {
		return answer(f, api.LimitList{Limits: []api.Limit{{Name: evil, FleetID: evil, Running: 1}}})
	})
}

// A page stays small however many steps there are, and every step can be reached.
func TestTenThousandSteps(t *testing.T) {
	h := open(&fake{state: "running", many: api.MaxSteps - 7}, nil)
	for query, want := range map[string][]string{
		"":                      {"9,993 children: 9,992 done, 1 failed", "find=read%2F", "data-follow"},
		"?show=failed":          {">read/7777<"},
		"?find=read/&from=100":  {">read/100<", ">read/149<", "101–150 of 9,993", "from=50", "from=150"},
		"?find=read/&from=1e99": {">read/0<"},
		"?find=nothing&from=5":  {"No step matches"},
	} {
		page := ask(h, "GET", Prefix+"tasks/"+id+query, nil).Body.String()
		for _, text := range want {
			if !strings.Contains(page, text) || len(page) > 100_000 {
				t.Errorf("%s has %d bytes, or lacks %s", query, len(page), text)
			}
		}
	}
}

func TestAnswerForms(t *testing.T) {
	for schema, want := range map[string]string{
		``:                            "area text:",
		`{"type":"string"}`:           "area text:",
		`{"type":"boolean"}`:          "buttons json:",
		`{"enum":[1,2,3,4,null]}`:     "select json:",
		`{"type":["integer","null"]}`: "number number:",
		`{"type":"array"}`:            "code json:",
		`{"type":[[],{}],"enum":"x"}`: "code json:",
		`{"type":{"a":1}}`:            "code json:",
		`true`:                        "code json:",
		`{"type":"object"}`:           "code json:",
		`{"properties":{"z":{"type":"string"},"a":{"type":"boolean"},"b":true}}`: "line text:z select json:a code json:b",
		`{"properties":{"z":{"type":"string"}},"required":["y"]}`:                "code json:",
	} {
		inputs, _ := inputsOf(json.RawMessage(schema))
		var got []string
		for _, i := range inputs {
			got = append(got, i.Control, i.Name())
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %v, want %s", schema, got, want)
		}
	}
	for form, want := range map[string]string{
		"text:=1%0D%0Ab&by=ann": `"1\nb"`, "json:=false": "false", "number:=.5": "0.5", "number:=12345678901234567890": "12345678901234567890",
		"object=1&text:a:b=x&json:c=&number:d=007": `{"a:b":"x","d":7}`, "object=1": "{}", "text:=": "", "json:=yes": "", "number:=NaN": "",
	} {
		values, _ := url.ParseQuery(form)
		if got, err := decodeAnswer(values); string(got) != want || (err != nil) != (want == "") {
			t.Errorf("%s: %s, %v; want %s", form, got, err, want)
		}
	}
}

func FuzzInputs(f *testing.F) {
	f.Add([]byte(evilQuestion().Schema))
	f.Fuzz(func(t *testing.T, schema []byte) {
		if inputs, _ := inputsOf(schema); len(inputs) == 0 || len(inputs) > maxInputs {
			t.Errorf("%d inputs", len(inputs))
		}
	})
}

// A rejected form keeps the user's input, and posting a form twice has one effect.
func TestSignalAndSubmitForms(t *testing.T) {
	f := &fake{state: "running"}
	h, task := open(f, nil), Prefix+"tasks/"+id
	for path, form := range map[string]url.Values{
		task + "/answer":  {"question": {"private"}, "text:": {"wrong <1>"}},
		task + "/signal":  {"name": {"go"}, "value": {"wrong <1>"}},
		Prefix + "submit": {"can": {"a:b"}, "input": {"wrong <1>"}},
	} {
		if w := ask(h, "POST", path, form); w.Code/100 != 4 || !strings.Contains(w.Body.String(), html.EscapeString("wrong <1>")+"</textarea>") || len(f.did) > 0 {
			t.Errorf("%s: %d, did %q", path, w.Code, f.did)
		}
	}
	for _, form := range []url.Values{{"seq": {"1"}}, {"seq": {"1"}}, {"seq": {"2"}}} {
		form["name"], form["can"] = []string{"go"}, []string{"a:b"}
		for _, path := range []string{task + "/signal", Prefix + "submit"} {
			if w := ask(h, "POST", path, form, "Referer", "http://example.com"+path); w.Header().Get("Location") != task {
				t.Errorf("%s: %d to %q", path, w.Code, w.Header().Get("Location"))
			}
		}
	}
	if d := f.did; len(d) != 6 || d[0] != d[2] || d[1] != d[3] || d[0] == d[4] || d[1] == d[5] || !strings.HasPrefix(d[0], "go=null ") {
		t.Errorf("did %q", f.did)
	}
}

func TestEachRoleGetsItsForms(t *testing.T) {
	action := regexp.MustCompile(`action="/ui/[^"]*/(answer|signal|pause)"|href="/ui/(submit)"`)
	for role, want := range map[string]string{ // one question is addressed to the caller, and one to nobody
		api.RoleViewer: "answer", api.RoleAuditor: "answer", api.RoleApprover: "answer answer", api.RoleAgent: "signal answer submit pause",
		api.RoleSubmitter: "signal answer answer submit pause", api.RoleAdmin: "signal answer answer submit pause",
	} {
		var got []string
		for _, path := range []string{"tasks/" + id, "tasks", "schedules"} {
			page := ask(open(&fake{state: "running"}, door{"t", role}), "GET", Prefix+path, nil, "Authorization", "Bearer t").Body.String()
			for _, m := range action.FindAllStringSubmatch(page, -1) {
				got = append(got, m[1]+m[2])
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %v, want %s", role, got, want)
		}
	}
}

func TestUndoIsDrawnWhenItRan(t *testing.T) {
	declared := time.Now().Add(-time.Hour)
	started := declared.Add(30 * time.Minute)
	table := (&fake{state: "rolled_back"}).table()
	steps.OutlineOp.Override(table, func(context.Context, string) ([]api.Step, error) {
		return []api.Step{
			{Name: "refund", Kind: api.StepUndo, State: api.StepDone, TaskID: "refund", Undone: true, OpenedAt: declared, At: declared},
			{Name: "restock", Kind: api.StepUndo, State: api.StepDone, OpenedAt: declared, At: declared},
		}, nil
	})
	tasks.GetOp.Override(table, func(_ context.Context, q ops.Wait) (api.Task, error) {
		if q.ID == id {
			return api.Task{TaskID: id, State: "rolled_back", CreatedAt: declared, CompletedAt: new(started.Add(time.Minute)), TaskTxn: api.TaskTxn{StepCount: 2}}, nil
		}
		return api.Task{State: "completed", CreatedAt: started, CompletedAt: new(started.Add(7 * time.Second))}, nil
	})
	page := ask(New(table, Config{Logger: slog.New(slog.DiscardHandler)}), "GET", Prefix+"tasks/"+id, nil).Body.String()
	rows := regexp.MustCompile(`(?s)<td class="lf">(.*?)</td>\s*<td class="num">(.*?)</td>`).FindAllStringSubmatch(page, -1)
	if len(rows) != 2 {
		t.Fatalf("got %d rows, want 2", len(rows))
	}
	if ran := rows[0]; !strings.HasPrefix(ran[2], "7") || !strings.Contains(ran[1], `#undo)" x="50.00%"`) {
		t.Errorf("the undo that ran took %q and is drawn as %s, want 7 s after the start", ran[2], ran[1])
	}
	if idle := rows[1]; idle[2] != "" || strings.Contains(idle[1], "<rect") {
		t.Errorf("the undo that never ran took %q and is drawn as %s, want neither", idle[2], idle[1])
	}
}
