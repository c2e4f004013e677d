package main

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestDoctorSummarizesHealthyLayers(t *testing.T) {
	warning := api.DoctorCheck{Layer: 1, Name: "hooks", Status: "warn", Hint: "a fix"}
	got := summarizeChecks([]api.DoctorCheck{{Layer: 1, Status: "ok"}, {Layer: 2, Status: "ok"}, {Layer: 2, Name: "TLS", Status: "off"}, warning})
	want := []api.DoctorCheck{warning, {Layer: 2, Name: "2 checks", Status: "ok", Detail: "off: TLS"}}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestWhyOmitsControlsThatDoNotApply(t *testing.T) {
	all := []api.Control{
		{Control: "fleet", Verdict: api.ControlPass}, {Control: "approval", Verdict: api.ControlNotApplicable},
		{Control: "fleet", Verdict: api.ControlRefuse}, {Control: "gate", Verdict: api.ControlPass},
	}
	if got := applicableControls(all); !slices.Equal(got, all[2:]) {
		t.Errorf("got %+v, want %+v", got, all[2:])
	}
}

func TestBriefTaskHasItsResult(t *testing.T) {
	var out strings.Builder
	printBriefTask(&out, &api.Task{TaskID: "t1", State: "completed", Attempts: 1, Result: []byte("42")})
	const want = "task        t1\nstate       completed\nresult      42\n"
	if out.String() != want {
		t.Errorf("got %q, want %q", &out, want)
	}
}

func TestBriefTaskHasItsLabel(t *testing.T) {
	for want, spec := range map[string]api.TaskSpec{
		`"a & b.png"`: {Input: []byte(`"a \u0026 b.png"`), IdempotencyKey: "key"},
		`one\x1b[2J`:  {Description: "one\x1b[2J", Input: []byte("1")},
	} {
		var out strings.Builder
		printBriefTask(&out, &api.Task{TaskSpec: spec})
		if !strings.Contains(out.String(), "label       "+want+"\n") {
			t.Errorf("got %q, want the label %s", &out, want)
		}
	}
}

func TestOverviewDescribesEveryCommand(t *testing.T) {
	app := newGrammar(t, nil).Model.Node
	help := helpOf(t, "")
	for _, c := range app.Children {
		if strings.Contains(help, "\n  "+c.Name+" ") == c.Hidden {
			t.Errorf("%s (hidden %t) in the overview:\n%s", c.Name, c.Hidden, help)
		}
	}
	readme, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range firstCommands {
		if !strings.Contains(help, line) || !strings.Contains(string(readme), line) {
			t.Errorf("want %q in both the overview and the README", line)
		}
	}
}
