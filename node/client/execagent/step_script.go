package execagent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/internal/retrywatch"
)

// script is the state of the steps in one run of a command.
type script struct {
	ctx         context.Context
	client      *client.Client
	agent, task string
	epoch       uint64
	secrets     *secrets

	mu    sync.Mutex
	kept  map[string]api.Step // nil until the first step
	used  map[string]string   // the parent of each full name that this run has used
	names map[string]*nameUse // by the name as given, with its parent
}

// nameUse is the last use of a name.
type nameUse struct {
	count   int
	full    string
	running bool
	failed  string // the digest of the command line, if it has failed
}

func (b stepBegin) path() string {
	if b.Parent == "" {
		return b.Name
	}
	return b.Parent + "/" + b.Name
}

// begin returns the step's full name, with the step if an earlier attempt has saved it.
func (s *script) begin(b stepBegin) stepReply {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.kept == nil {
		steps, err := s.client.AllSteps(s.ctx, s.task)
		if err != nil {
			return failureReply(err)
		}
		s.kept, s.used, s.names = map[string]api.Step{}, map[string]string{}, map[string]*nameUse{}
		for _, step := range steps {
			s.kept[step.Name] = step
		}
	}
	use := s.names[b.path()]
	if use == nil {
		use = &nameUse{}
		s.names[b.path()] = use
	}
	switch {
	case use.running:
		return stepReply{Wrong: fmt.Sprintf("two concurrent steps have the name %q, so a replay could swap their output; give each its own name", b.path())}
	case use.failed == b.Command: // the script tries the same step again
		s.forgetInside(use.full)
	default:
		s.advance(b, use)
	}
	use.failed = ""
	switch step, kept := s.kept[use.full]; {
	case len(use.full) > api.MaxStepNameBytes:
		return stepReply{Wrong: fmt.Sprintf("the step name %q has %d bytes; the limit is %d", use.full, len(use.full), api.MaxStepNameBytes)}
	case kept && step.Kind != api.StepValue:
		return stepReply{Wrong: fmt.Sprintf("step_differs: step %q was saved as a %s; use another name", use.full, step.Kind)}
	case kept:
		step.Value = s.secrets.unmaskStep(step.Value)
		return stepReply{Name: use.full, Step: &step}
	}
	use.running = true
	return stepReply{Name: use.full}
}

// advance gives use the first of name, name~2, name~3… that this run has not used.
func (s *script) advance(b stepBegin, use *nameUse) {
	for name, taken := b.path(), true; taken; _, taken = s.used[use.full] {
		if use.count++; use.count == 1 {
			use.full = name
		} else {
			use.full = name + "~" + strconv.Itoa(use.count)
		}
	}
	s.used[use.full] = b.Parent
}

// forgetInside frees the names that a step's command has used, so that its next try finds the same steps.
func (s *script) forgetInside(step string) {
	for name, parent := range s.used {
		if strings.HasPrefix(parent+"/", step+"/") {
			delete(s.used, name)
			if use := s.names[name]; use != nil && !use.running {
				delete(s.names, name)
			}
		}
	}
}

// end saves the outcome of the step name, unless its command has failed. It calls waiting when the cluster
// rejects the step for lack of space.
func (s *script) end(b stepBegin, name string, e stepEnd, waiting func(*api.Error)) (reply stepReply) {
	if e.Value != nil || e.Error != "" {
		masked := s.secrets.maskStep(e.Value)
		reply = s.save(api.StepRequest{Name: name, Value: masked, Error: e.Error, TookSeconds: e.TookSeconds}, waiting)
		if reply.Step != nil && !bytes.Equal(masked, e.Value) { // the script may need its key
			reply.Step.Value = e.Value
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	use := s.names[b.path()]
	if use.running = false; reply.Step == nil {
		use.failed = b.Command
	} else {
		s.kept[name] = *reply.Step
	}
	return reply
}

func (s *script) save(q api.StepRequest, waiting func(*api.Error)) stepReply {
	ctx := retrywatch.With(s.ctx, func(err error) {
		if e, ok := errors.AsType[*api.Error](err); ok && e.Status == http.StatusInsufficientStorage {
			waiting(e)
		}
	})
	request := api.StepsRequest{AgentID: s.agent, Epoch: s.epoch, Steps: []api.StepRequest{q}}
	page, err := s.client.SaveSteps(ctx, s.task, request)
	e, _ := errors.AsType[*api.Error](err)
	switch {
	case e != nil && e.Status == http.StatusRequestEntityTooLarge && q.Value != nil: // so that the command does not run again
		q.Value, q.Error = nil, "its output is too large: "+e.Detail
		return s.save(q, waiting)
	case err != nil:
		return failureReply(err)
	case len(page.Steps) != 1:
		return stepReply{Fault: fmt.Sprintf("the response has %d steps instead of 1", len(page.Steps))}
	}
	return stepReply{Name: q.Name, Step: &page.Steps[0]}
}
