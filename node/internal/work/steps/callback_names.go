package steps

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// CallbackNames maps the signals of a task's callbacks to the names of their functions' steps. A signal's name alone does
// not show that it belongs to a callback, because a program may choose any name.
type CallbackNames map[string]string

// CallbackNamesOf returns the callbacks whose tickets are among the steps.
func CallbackNamesOf(all []api.Step) CallbackNames {
	names := CallbackNames{}
	for i := range all {
		name, holdsTicket := strings.CutSuffix(all[i].Name, api.CallbackStepSuffix)
		if !holdsTicket {
			continue
		}
		var saved api.SavedCallback
		if json.Unmarshal(all[i].Value, &saved) == nil && saved.Signal != "" {
			names[saved.Signal] = name
		}
	}
	return names
}

// Of returns the name of the callback that a step waits for, or "".
func (c CallbackNames) Of(s *api.Step) string {
	number := strings.LastIndexByte(s.Name, '#')
	if s.Kind != api.StepSignal || number < 0 {
		return ""
	}
	return c[s.Name[:number]]
}

// AwaitedCallbacks returns a task's callbacks, unless none of the awaited steps can wait for one.
func (s *Service) AwaitedCallbacks(ctx context.Context, id ledger.TaskID, awaited []api.Step) (CallbackNames, error) {
	mayBeCallback := func(step api.Step) bool { return step.Kind == api.StepSignal && strings.Contains(step.Name, "@") }
	if !slices.ContainsFunc(awaited, mayBeCallback) {
		return nil, nil
	}
	all, err := s.Outline(ctx, id.String())
	return CallbackNamesOf(all), err
}
