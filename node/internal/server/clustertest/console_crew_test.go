//go:build integration

package clustertest_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// askInBacklog adds a task to the backlog shop of the fleet web, and suspends it with a question.
func askInBacklog(t *testing.T, c *nodetest.Cluster, question string) string {
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	spec := backlog.Spec("shop", "Round totals", "Round totals")
	spec.FleetID = "web"
	id := c.Submit(spec)
	c.Register("runner", "crew:shop")
	l := c.Lease("runner")
	state, _ := json.Marshal(backlog.State{Phase: backlog.PhaseAsk, Question: question, QuestionStep: "ask/1", Commit: "abc",
		Summary: "<b>summary", TestFailure: &backlog.TestFailure{Output: "<b>output"},
		Change: &backlog.Change{Files: 1, Stats: []backlog.FileStat{{Path: "<b>path"}}, Flags: []backlog.Flag{{Detail: "<b>flag"}}},
		Cost:   backlog.Cost{USD: 0.25, Unpriced: 1}})
	must(c.Admin.SaveCheckpoint(t.Context(), id, api.SaveRequest{AgentID: "runner", Epoch: l.Epoch, State: state}))
	must(c.Admin.SaveSteps(t.Context(), id, api.StepsRequest{AgentID: "runner", Epoch: l.Epoch, Steps: []api.StepRequest{{Name: "ask/1", Question: &api.Question{Text: question}}}}))
	must(c.Admin.Suspend(t.Context(), id, api.SuspendRequest{AgentID: "runner", Epoch: l.Epoch, Names: []string{"ask/1"}}))
	return id
}

func postDecision(t *testing.T, who *http.Client, taskURL, verb, round string) {
	resp, err := who.PostForm(taskURL+"/decide", url.Values{"verb": {verb}, "round": {round}, "commit": {"abc"}})
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
}

func TestCrewPageIsConfinedToFleetAndRole(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		as := func(fleet, role string) *http.Client {
			return c.HTTP(c.Token(api.NewToken{Name: fleet + "-" + role, FleetID: fleet, Roles: []string{role}}))
		}
		owner, auditor, outsider := as("web", api.RoleSubmitter), as("web", api.RoleAuditor), as("data", api.RoleSubmitter)
		ui := c.Nodes[0].URL + "/ui/"
		expect := func(who *http.Client, path string, want map[string]bool) {
			t.Helper()
			resp, err := who.Get(ui + path)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			page, err := io.ReadAll(resp.Body)
			for text, present := range want {
				if err != nil || strings.Contains(string(page), text) != present {
					t.Errorf("%s: has %q: %t, %v", path, text, !present, err)
				}
			}
		}
		id := askInBacklog(t, c, "<script>Which currency?\x1b[2J")
		const form, entry = `name="question" value="ask/1"`, `href="/ui/crew"`
		expect(owner, "", map[string]bool{entry: true})
		expect(owner, "crew", map[string]bool{"0 of 1 task merged; 1 needs you": true, "&lt;script&gt;Which currency?": true, "\x1b": false, "$0.25 &#43; unknown": true, form: true})
		expect(auditor, "crew", map[string]bool{"Round totals": true, form: false})
		expect(outsider, "", map[string]bool{entry: false})
		expect(outsider, "crew?backlog=shop&fleet=web", map[string]bool{"There are no backlogs": true, "Round totals": false, "shop": false})

		for _, who := range []*http.Client{outsider, auditor, owner} {
			resp, err := who.PostForm(ui+"tasks/"+id+"/answer", url.Values{"question": {"ask/1"}, "text:": {"Euros"}})
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if answered := !c.Task(id).Suspended; answered != (who == owner) {
				t.Errorf("status %d, answered: %t", resp.StatusCode, answered)
			}
		}
		expect(owner, "crew", map[string]bool{"needs you": false, form: false, "queued": true})

		if _, err := c.Admin.Cancel(t.Context(), id, ""); err != nil {
			t.Fatal(err)
		}
		c.Advance(time.Minute)
		expect(owner, "", map[string]bool{entry: true}) // a finished backlog is still linked

		agent := as("web", api.RoleAgent)
		expect(owner, "crew", map[string]bool{"&lt;b&gt;summary": true, "&lt;b&gt;output": true, "&lt;b&gt;path": true, "&lt;b&gt;flag": true,
			"Accept it": true, "Close it": true, "Retry it": true})
		expect(agent, "crew", map[string]bool{"Accept it": false, "Close it": false})
		decide := func(who *http.Client, verb, round string) {
			postDecision(t, who, ui+"tasks/"+id, verb, round)
		}
		for _, who := range []*http.Client{outsider, auditor, agent} {
			decide(who, backlog.Accept, "0")
			decide(who, backlog.Close, "0")
		}
		decide(owner, backlog.Accept, "7") // an outdated page
		if state := c.Task(id).State; state != "cancelled" {
			t.Errorf("a rejected decision left the task %s", state)
		}
		decide(owner, backlog.Accept, "0")
		expect(owner, "crew", map[string]bool{"accepted by web-submitter": true})
		decide(owner, backlog.Close, "0")
		expect(owner, "crew", map[string]bool{"closed by web-submitter": true, "Close it": false})
	})
}
