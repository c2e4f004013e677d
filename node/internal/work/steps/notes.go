package steps

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// protocol2 reports whether every shard accepts the commands of [api.StepProtocol].
func (s *Service) protocol2() bool { return s.FormatOf(spec.ControlShard) >= ledger.Format4 }

func (s *Service) protocol3() bool { return s.FormatOf(spec.ControlShard) >= ledger.Format5 }

// VersionsOf returns the step_protocol and the ledger_format that tell a worker which fields it may send. Each is 0
// before the format that introduced it.
func VersionsOf(format uint8) (protocol, ledgerFormat int) {
	switch {
	case format >= api.OutageFormat:
		return api.StepProtocol3, int(format)
	case format >= ledger.Format5:
		return api.StepProtocol3, 0
	case format >= ledger.Format4:
		return api.StepProtocol, 0
	}
	return 0, 0
}

// parseNotes validates what a request reports besides its steps, and adds the code version of its agent.
func (s *Service) parseNotes(ctx context.Context, r *api.StepsRequest) (task.StepNotes, error) {
	notes := task.StepNotes{Unreached: r.Unreached, Mismatched: r.Mismatched, Withdrawn: r.Withdrawn, Uncaught: r.Uncaught, Code: r.Code}
	if len(r.Code) > task.MaxCodeBytes || len(r.Uncaught) > task.MaxUncaught {
		return notes, problem.InvalidStep.Errorf("code exceeds %d bytes, or uncaught %d names", task.MaxCodeBytes, task.MaxUncaught)
	}
	for _, names := range [...][]string{r.Unreached, r.Reached, r.Mismatched, r.Withdrawn, r.Uncaught} {
		if err := checkNames(names); err != nil {
			return notes, err
		}
	}
	if !s.protocol2() {
		identified := func(x api.StepRequest) bool { return x.Scope != "" || x.Fingerprint != "" && x.Task == nil }
		if notes.Empty() && !slices.ContainsFunc(r.Steps, identified) {
			return notes, nil
		}
		if err := s.RequireFormat(ctx, ledger.Format4, "step protocol 2"); err != nil {
			return notes, err
		}
	}
	var agent control.Agent
	s.Control.View(func(c *control.Control) { agent, _ = c.Agent(r.AgentID) })
	notes.Version = s.versions.of(agent.Manifest)
	return notes, nil
}

// checkNames validates a list of existing steps.
func checkNames(names []string) error {
	if len(names) > api.MaxSteps {
		return problem.TooManySteps.Errorf("the request has %d names; a task has at most %d steps", len(names), api.MaxSteps)
	}
	for _, name := range names {
		if e := checkName(name, api.MaxStepNameBytes+signalSuffixBytes); e != nil {
			return e
		}
	}
	return nil
}

const (
	maxVersionBytes    = 128
	maxCachedManifests = 1024
)

// versionCache holds the versions of manifests. The ledger never modifies a manifest, so its address identifies it.
type versionCache struct {
	mu       sync.Mutex
	versions map[*byte]string
}

func (c *versionCache) of(manifest []byte) string {
	if !bytes.Contains(manifest, []byte(`"version"`)) {
		return ""
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if version, ok := c.versions[&manifest[0]]; ok {
		return version
	}
	if c.versions == nil || len(c.versions) >= maxCachedManifests {
		c.versions = map[*byte]string{}
	}
	var m struct{ Version string }
	_ = json.Unmarshal(manifest, &m) // an unreadable manifest has no version
	version := strings.ReplaceAll(spec.Abbreviate(m.Version, maxVersionBytes), "\n", " ")
	c.versions[&manifest[0]] = version
	return version
}
