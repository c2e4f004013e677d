//go:build e2e

package e2etest_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// save saves steps of a task that the agent researcher-01 holds.
func (s *scene) save(l api.Lease, steps ...api.StepRequest) []api.Step {
	s.t.Helper()
	p, err := s.cl.SaveSteps(s.t.Context(), l.TaskID, api.StepsRequest{AgentID: researcher, Epoch: l.Epoch, Steps: steps})
	s.must(p, err)
	return p.Steps
}

func (s *scene) must(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

const researcher = "researcher-01"

// research leaves a running task with steps of each kind, beside a schedule and a limit.
func (s *scene) research() api.Lease {
	ctx := s.t.Context()
	s.agent(researcher, "research:topic")
	s.must(s.cl.PutLimit(ctx, api.Limit{Name: "research:read", RunningEach: 2, Starts: 10, PerSeconds: 60}))
	s.must(s.cl.PutSchedule(ctx, api.Schedule{Name: "export:all", Cron: "*/2 * * * * *", Zone: "Europe/Berlin", Task: api.TaskSpec{Action: "export", Target: "all"}}))
	s.ask("research:topic", "Survey of consensus protocols", `"consensus"`, func(t *api.TaskSpec) { t.LeaseSeconds = 3600 })
	l := s.begin(researcher)
	s.save(l, api.StepRequest{Name: "plan", Value: json.RawMessage(`["raft","paxos"]`)}, api.StepRequest{Name: "search", Error: "the index did not respond"})
	var children []api.StepRequest
	for i := range 12 {
		children = append(children, api.StepRequest{Name: fmt.Sprint("read/", i), Task: &api.TaskSpec{Action: "research", Target: "read", Limit: &api.TaskLimit{Name: "research:read"}}})
	}
	s.save(l, children...)
	s.must(s.cl.PutFile(ctx, l.TaskID, "notes/all #1.html", api.FileUpload{AgentID: researcher, Epoch: l.Epoch, ContentType: "text/html"}, strings.NewReader("<h1>notes</h1>")))
	s.save(l, api.StepRequest{Name: "review", Task: &api.TaskSpec{Action: "review", Target: "draft"}}, api.StepRequest{Name: "cool down", DueInSeconds: new(3600.0)},
		api.StepRequest{Name: "go#1", Signal: true},
		api.StepRequest{Name: "publish", Question: &api.Question{Text: "Publish the draft?", Schema: json.RawMessage(`{"type":"boolean"}`)}},
		api.StepRequest{Name: "angle", Question: &api.Question{Text: "Which angle should the survey take?", To: "ann", Schema: json.RawMessage(`{"type":"object","required":["angle","pages"],
			"properties":{"angle":{"type":"string","minLength":3},"pages":{"type":"integer","minimum":1},"tone":{"enum":["plain","formal"],"description":"Of the summary"}}}`)}})
	return l
}

// click clicks the first element that matches a selector and has the given text, and waits for the next page if it loads one.
func (b *browser) click(selector, text string, loads bool) {
	b.t.Helper()
	b.await(selector+" "+text, fmt.Sprintf(`(e => (document.body.id = 'old', e?.click(), !!e))([...document.querySelectorAll(%q)].find(e => e.innerText.includes(%q)))`, selector, text))
	if loads {
		b.await("the next page", "document.readyState === 'complete' && document.body.id !== 'old'")
	}
}

func (b *browser) fill(name, text string) {
	b.t.Helper()
	b.await("the field "+name, fmt.Sprintf(`(e => (e?.focus(), e?.select(), !!e))(document.querySelector('[name="%s"]'))`, name))
	b.call("Input.insertText", map[string]any{"text": text})
}

func (b *browser) shows(selector, text string) {
	b.t.Helper()
	b.await(text, fmt.Sprintf(`document.querySelector(%q)?.innerText.includes(%q) === true`, selector, text))
}

// A submitter follows a task's output, downloads its file, answers its questions, signals it, pauses a schedule and
// submits a task.
func TestStepsInABrowser(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	c := realtime.StartSecure(t, 1)
	ctx, s := t.Context(), &scene{t, c.Admin, map[string]string{}}
	l := s.research()
	ann, token := c.As(0, api.NewToken{Name: "ann", Roles: []string{api.RoleSubmitter, api.RoleAuditor}})
	at, task := "https://"+c.Nodes[0].APIAddr(), "/ui/tasks/"+l.TaskID
	b.open(at + task)
	b.await("the login form", "document.activeElement.name === 'token'")
	b.press(token.Token, "Enter")
	b.shows("#steps", "12 children: 12 open")

	const draft = "<img src=x onerror=alert(1)> Raft elects a leader."
	for run, text := range []string{"a first try", draft} {
		s.must(c.Admin.AppendLog(ctx, l.TaskID, api.LogPiece{AgentID: researcher, Epoch: l.Epoch, Step: "draft", Run: run, Text: text}))
		b.await("the text", fmt.Sprintf(`document.querySelector('#output pre')?.textContent === %q`, text))
	}
	b.shows("#files", "all #1.html")
	b.eval(`fetch(document.querySelector('#files a').href).then(async r => window.file = r.headers.get('Content-Disposition') + await r.text())`)
	b.await("the file", `/^attachment.*<h1>notes/.test(window.file)`)

	b.fill("text:angle", "no")
	b.fill("number:pages", "4")
	b.eval("document.activeElement.blur()")
	s.save(l, api.StepRequest{Name: "draft", Value: json.RawMessage(`"` + draft + `"`), Streamed: true})
	s.must(c.Admin.Suspend(ctx, l.TaskID, api.SuspendRequest{AgentID: researcher, Epoch: l.Epoch, Names: []string{"review", "cool down"}}))
	b.shows("h1", "Suspended") // a live update, which must keep the edited form
	b.click("button", "Send the answer", true)
	b.shows(".notice", "invalid_answer")
	pages := []string{task, "/ui/schedules", "/ui/schedules/export:all", "/ui/submit", "/ui/costs"}
	if *shots != "" {
		pages = append(pages, "/ui/", task+"?find=read/", task+"/steps/1", "/ui/tasks")
	}
	b.walk(at, pages)

	b.open(at + task)
	b.fill("text:angle", "safety")
	b.fill("number:pages", "4")
	b.click("button", "Send the answer", true)
	b.click("summary", "Signal", false)
	b.fill("name", "go")
	b.fill("value", `{"n":1}`)
	b.click("button", "Send it", true)
	b.open(at + "/ui/")
	b.click("summary", "Answer", false)
	b.click("button", "No", true)
	saved, err := c.Admin.Steps(ctx, l.TaskID, 0, 0)
	var got []string
	for _, step := range saved.Steps {
		if step.By == "ann" {
			got = append(got, step.Name+"="+string(step.Value))
		}
	}
	if want := `angle={"angle":"safety","pages":4} go#1={"n":1} publish=false`; strings.Join(got, " ") != want || err != nil {
		t.Errorf("%v, %v; want %s", got, err, want)
	}
	b.pauseAndSubmit(at, &scene{t: t, cl: ann})
	for _, said := range b.said {
		if !strings.Contains(said, " 422 ") { // the rejected answer
			t.Errorf("page error: %.1000s", said)
		}
	}
}

func (b *browser) pauseAndSubmit(at string, s *scene) {
	own, err := s.cl.PutSchedule(b.t.Context(), api.Schedule{Name: "a/b c", Cron: "@yearly", Task: api.TaskSpec{Action: "a", Target: "b"}})
	s.must(own, err)
	b.open(at + "/ui/schedules")
	b.click("a", own.Name, true)
	b.click("summary", "Pause", false)
	b.click("button", "Pause it", true)
	b.shows("h1", "a/b c is paused")

	b.open(at + "/ui/tasks")
	b.click("a", "Submit a task", true)
	b.fill("can", "echo:hello")
	b.fill("input", `{"n": 1}`)
	b.click("button", "Submit it", true)
	b.shows("h1", "Waiting: echo hello")
	b.shows("#terms", "ann")
}
