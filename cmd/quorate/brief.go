package main

// This file has the short forms of output that a person gets at a terminal. Scripts always get the full forms.

import (
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// detailFlag chooses between the short and the full form of a command's output.
type detailFlag struct {
	All bool `env:"-" help:"Show every detail, as when the output is not a terminal."`
}

func (f detailFlag) isBrief(w io.Writer) bool { return !f.All && isTerminal(w) }

// show is like showTask, but prints the short form at a terminal.
func (f detailFlag) show(con console, t api.Task, err error, wantJSON bool) error {
	if err != nil || wantJSON || !f.isBrief(con.out) {
		return showTask(con, t, err, wantJSON)
	}
	printBriefTask(con.out, &t)
	return nil
}

// printBriefTask prints a task's state and result, and a few other fields.
func printBriefTask(w io.Writer, t *api.Task) {
	row := func(name, value string) {
		if value != "" {
			say(w, "%-11s %s\n", name, value)
		}
	}
	row("task", t.TaskID)
	row("state", t.State)
	row("label", taskLabel(t))
	if t.State != "completed" {
		row("cause", api.ErrorCause(t.LastError))
		row("progress", short(string(t.Progress), 200))
	}
	row("agent", t.AgentID)
	if t.Attempts > 1 {
		row("attempts", strconv.Itoa(t.Attempts))
	}
	row("result", unindent(t.Result))
	if t.Pruned {
		row("pruned", formatPruned(t))
	}
	if t.State != "completed" {
		row("next", "quorate task why "+t.TaskID)
	}
}

// applicableControls omits the controls that do not concern a task. Every task has a fleet, so only its refusal counts.
func applicableControls(list []api.Control) []api.Control {
	return slices.DeleteFunc(slices.Clone(list), func(c api.Control) bool {
		return c.Verdict == api.ControlNotApplicable || c.Control == "fleet" && c.Verdict == api.ControlPass
	})
}

// summarizeChecks returns each layer's warnings and failures, or one summary if the layer has none.
func summarizeChecks(checks []api.DoctorCheck) (shown []api.DoctorCheck) {
	byLayer := map[int][]api.DoctorCheck{}
	for _, x := range checks {
		byLayer[x.Layer] = append(byLayer[x.Layer], x)
	}
	for _, layer := range slices.Sorted(maps.Keys(byLayer)) {
		shown = append(shown, summarizeLayer(byLayer[layer])...)
	}
	return shown
}

func summarizeLayer(checks []api.DoctorCheck) (problems []api.DoctorCheck) {
	var off []string
	for _, x := range checks {
		switch x.Status {
		case "ok":
		case "off":
			off = append(off, x.Name)
		default:
			problems = append(problems, x)
		}
	}
	if len(problems) > 0 {
		return problems
	}
	summary := api.DoctorCheck{Layer: checks[0].Layer, Status: "ok", Name: plural(len(checks), "check", "checks")}
	if len(off) > 0 {
		summary.Detail = "off: " + strings.Join(off, ", ")
	}
	if len(off) == len(checks) {
		summary.Status = "off"
	}
	return []api.DoctorCheck{summary}
}
