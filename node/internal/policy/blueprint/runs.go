package blueprint

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Limits of the recorded verifications.
const (
	maxRuns        = 8 // per blueprint; older ones are dropped
	maxDetailBytes = 200
)

// verifyByTask records the result of a check-blueprint task, and marks the blueprint as verified if
// everything passed. A failed run does not undo an earlier verification, which may be of another host.
func (n *Blueprints) verifyByTask(ctx context.Context, id, taskID string) (api.Blueprint, error) {
	if err := n.RequireFormat(ctx, ledger.Format3, "measured blueprints"); err != nil {
		return api.Blueprint{}, err
	}
	if _, err := n.owned(ctx, id); err != nil {
		return api.Blueprint{}, err
	}
	t, err := n.task(ctx, taskID, 0)
	if caller := api.CallerOf(ctx); err == nil && !caller.Sees(t.FleetID) || err != nil && problem.From(err).Code == "task_not_found" {
		return api.Blueprint{}, problem.InvalidBlueprintRun.Errorf("there is no task %.64q", taskID)
	}
	if err != nil {
		return api.Blueprint{}, err
	}
	return n.update(ctx, id, func(b *api.Blueprint) error {
		if slices.ContainsFunc(b.Runs, func(r api.BlueprintRun) bool { return r.TaskID == t.TaskID }) { // a repeated request
			return nil
		}
		run, err := runOf(b, &t)
		if err != nil {
			return problem.InvalidBlueprintRun.Errorf("task %s: %v", t.TaskID, err)
		}
		if run.Passed {
			n.markVerified(ctx, b, describe(&run.Hardware))
		}
		b.Runs = append([]api.BlueprintRun{run}, b.Runs[:min(len(b.Runs), maxRuns-1)]...)
		return nil
	})
}

// runOf checks that a task ran the blueprint's current checks, and adds the hardware checks to its report.
func runOf(b *api.Blueprint, t *api.Task) (api.BlueprintRun, error) {
	run := api.BlueprintRun{AgentID: t.AgentID, TaskID: t.TaskID, At: t.UpdatedAt}
	switch {
	case t.Action != api.CheckBlueprintAction || t.State != ledger.StateCompleted.String():
		return run, fmt.Errorf("it is not a completed %s task", api.CheckBlueprintAction)
	case t.AgentID != t.Target:
		return run, fmt.Errorf("it was meant for agent %s, but agent %s ran it", t.Target, t.AgentID)
	case json.Unmarshal(t.Result, &run.BlueprintReport) != nil || run.Hardware.OS == "":
		return run, fmt.Errorf("its result is not a report with the host's hardware: %.100s", t.Result)
	case run.BlueprintRequest != api.BlueprintRequest{Blueprint: b.ID, Digest: b.ChecksDigest()}:
		return run, fmt.Errorf("it did not run the current checks of blueprint %s", b.ID)
	case !slices.EqualFunc(run.Results, b.Checks, func(r api.BlueprintResult, c api.BlueprintCheck) bool { return r.Name == c.Name }):
		return run, fmt.Errorf("it must have one result for each of the %d checks, in order", len(b.Checks))
	}
	for _, s := range []*string{&run.Hardware.OS, &run.Hardware.GPU, &run.Hardware.Arch} {
		*s = shorten(*s)
	}
	for i := range run.Results {
		r := &run.Results[i]
		if r.Detail = shorten(r.Detail); r.Passed && b.Checks[i].Metric == api.MetricTokensPerSec {
			run.TokensPerSec = r.Value
		}
	}
	run.Results = append(hardwareResults(b, run.Hardware.BlueprintSystem), run.Results...)
	run.Passed = !slices.ContainsFunc(run.Results, func(r api.BlueprintResult) bool { return !r.Passed })
	return run, nil
}

func shorten(s string) string { return spec.Truncate(spec.SanitizeText(s), maxDetailBytes) }

// hardwareResults compares a host with a blueprint's requirements.
func hardwareResults(b *api.Blueprint, s api.BlueprintSystem) []api.BlueprintResult {
	result := func(name string, passed bool, has, needs string) api.BlueprintResult {
		return api.BlueprintResult{Name: name, Passed: passed, Detail: shorten(has + "; needs " + needs)}
	}
	gb := func(x float64) string { return fmt.Sprintf("%g GB", x) }
	return []api.BlueprintResult{
		result("os", supportsOS(b, s), s.OS, strings.Join(b.OS, " or ")),
		result("memory", s.RAM >= b.MinRAM, gb(s.RAM), gb(b.MinRAM)),
		result("disk", s.Disk >= b.MinDisk, gb(s.Disk), gb(b.MinDisk)),
		result("gpu", supportsGPU(b, s) || slices.ContainsFunc(b.GPU, meansNoGPU), cmp.Or(s.GPU, "none"), cmp.Or(strings.Join(b.GPU, " or "), "none")),
	}
}

func meansNoGPU(name string) bool {
	return strings.EqualFold(name, "none") || strings.EqualFold(name, "cpu")
}

func describe(h *api.BlueprintHardware) string {
	return fmt.Sprintf("%s/%s, %d CPUs, %g GB of memory, GPU %s", h.OS, h.Arch, h.CPUs, h.RAM, cmp.Or(h.GPU, "none"))
}
