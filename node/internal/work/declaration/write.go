package declaration

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Limits of declarations. They share [control.MaxResourceTotalBytes] with the administrators' configuration, and can
// take little more than half of it.
const (
	MaxBytes      = 2 << 10              // JSON of one declaration
	MaxPerFleet   = control.MaxResources // and per request
	MaxPerCluster = 8 << 10              // concurrent requests can exceed it
)

// resourceID abbreviates a capability that is too long for the name of a resource.
func resourceID(fleet, name string) control.ResourceID {
	if len(name) > control.MaxResourceNameBytes {
		name = fmt.Sprintf("%.20s~%.16x", name, sha256.Sum256([]byte(name)))
	}
	return control.ResourceID{Kind: resourceKind, Fleet: fleet, Name: name}
}

func nameOf(d *api.Declaration) string { return d.Action + ":" + d.Target }

func hasOptions(d *api.Declaration) bool {
	return !reflect.DeepEqual(d, &api.Declaration{Action: d.Action, Target: d.Target})
}

// includes reports whether a capability, which may have wildcards, includes that of d.
func includes(action, target string, d *api.Declaration) bool {
	return (action == "*" || task.ActionCovers(action, d.Action)) && (target == "*" || target == d.Target)
}

func notStored(name, cause string) string {
	return fmt.Sprintf("the options of %.200s were not stored: %s", name, cause)
}

// Declare stores an agent's declarations in its fleet. One that cannot be stored yields a warning, and does not affect the others.
func (s *Service) Declare(ctx context.Context, in api.DeclareHandlersRequest) (out api.DeclareHandlersResult, err error) {
	if len(in.Declarations) > MaxPerFleet {
		return out, problem.BatchTooLarge.Errorf("the request has %d declarations; the limit is %d", len(in.Declarations), MaxPerFleet)
	}
	if err := s.r.RequireFormat(ctx, ledger.Format5, "storing a handler's options"); err != nil {
		return out, err
	}
	agent, fleet, err := s.declarer(ctx, in.AgentID)
	if err != nil {
		return out, err
	}
	needed := s.needed(fleet, in.Declarations)
	if len(needed) == 0 {
		return out, nil
	}
	var puts []ledger.Command
	room := MaxPerCluster - len(s.index.Load().stored)
	for _, d := range needed {
		id := resourceID(fleet, nameOf(d))
		old := s.resource(id)
		encoded, e := s.encode(&agent, fleet, d)
		if e == nil && old == nil {
			room--
			if room < 0 {
				e = problem.BadParameter.Errorf("the cluster has %d declarations; delete unused ones with quorate declaration remove", MaxPerCluster)
			}
		}
		if e != nil {
			out.Warnings = append(out.Warnings, notStored(nameOf(d), e.Detail))
			continue
		}
		out.Warnings = append(out.Warnings, s.inactiveOptions(fleet, d)...)
		if old == nil || !bytes.Equal(old.JSON, encoded) {
			puts = append(puts, &control.ResourcePut{ResourceID: id, Expect: control.AnyRevision, JSON: encoded, By: agent.ID})
		}
	}
	refusals, err := s.store(ctx, puts)
	if err != nil {
		return out, err
	}
	out.Warnings = append(out.Warnings, refusals...)
	s.r.Propagate(ctx) // also without a write, because another worker may have just made it
	return out, nil
}

// declarer brings the local replica up to date, and returns a registered agent and its fleet if the caller may write there.
func (s *Service) declarer(ctx context.Context, id string) (agent control.Agent, fleet string, err error) {
	home, err := s.fleets.CurrentHome(ctx, id)
	if err != nil {
		return agent, "", err
	}
	var registered bool
	s.r.Control.View(func(c *control.Control) { agent, registered = c.Agent(id) })
	if !registered || home.Fleet == "" {
		return agent, "", problem.NoAgent(id)
	}
	if err := ops.ScopeObject(ctx, &home.Fleet); err != nil { // a shared agent may carry the label of a closed fleet
		return agent, "", err
	}
	if e := s.fleets.Admit(ctx, home.Fleet); e != nil {
		return agent, "", e
	}
	return agent, home.Fleet, nil
}

// needed omits the declarations without options, unless they replace an earlier one or override a wildcard.
func (s *Service) needed(fleet string, all []api.Declaration) (list []*api.Declaration) {
	for i := range all {
		d := &all[i]
		givesOptions := func(other api.Declaration) bool { return includes(other.Action, other.Target, d) && hasOptions(&other) }
		if s.Covers(fleet, d.Action, d.Target) || slices.ContainsFunc(all, givesOptions) {
			list = append(list, d)
		}
	}
	return list
}

// encode validates a declaration and returns its stored form.
func (s *Service) encode(agent *control.Agent, fleet string, d *api.Declaration) ([]byte, *api.Error) {
	encoded, err := json.Marshal(d)
	switch {
	case !slices.ContainsFunc(agent.Capabilities, func(c control.CapabilitySpec) bool { return includes(c.Action, c.Target, d) }):
		return nil, problem.BadParameter.Errorf("agent %s has not registered this capability, or is not permitted to serve it", agent.ID)
	case err != nil:
		return nil, problem.BadParameter.Errorf("%v", err)
	case len(encoded) > MaxBytes:
		return nil, problem.PayloadTooLarge("the declaration", len(encoded), MaxBytes)
	case d.DeadlineSeconds != 0 && !spec.Between(d.DeadlineSeconds, spec.MinLease, spec.MaxDelay):
		return nil, problem.BadParameter.Errorf("deadline_seconds %g must be between %g and one year", d.DeadlineSeconds, spec.MinLease.Seconds())
	case d.LimitKeyField != "" && d.Limit == "":
		return nil, problem.BadParameter.Errorf("limit_key_field requires limit")
	case d.StateTTLSeconds != 0 && !d.Keyed:
		return nil, problem.BadParameter.Errorf("state_ttl_seconds requires keyed")
	case d.Keyed && api.ExactlyOnce(d.Guarantee):
		return nil, problem.BadParameter.Errorf("an effect cannot be keyed; call it from a keyed handler")
	}
	return encoded, cmp.Or(spec.CheckStateTTL(d.StateTTLSeconds), s.checkOptions(fleet, d), s.checkResultClass(d))
}

func (s *Service) checkResultClass(d *api.Declaration) *api.Error {
	class := resultClassOf(d)
	switch {
	case class == "":
		return nil
	case d.Keyed:
		return problem.BadParameter.Errorf("a keyed handler cannot have a result_classification, because its result is its state; anonymise in a child")
	case s.r.FormatOf(spec.ControlShard) < ledger.Format6:
		return problem.BadParameter.Errorf("result_classification requires ledger format 6; finish the upgrade, and restart the worker")
	}
	return cmp.Or(spec.CheckNames("result_classification", class), spec.CheckText("result_classification", class))
}

// checkOptions validates a task that has all the options of d.
func (s *Service) checkOptions(fleet string, d *api.Declaration) *api.Error {
	concrete := func(name string) string {
		if name == "*" {
			return "any"
		}
		return name
	}
	t := api.TaskSpec{FleetID: fleet, Action: concrete(d.Action), Target: concrete(d.Target), IdempotencyKey: "any",
		RetryPolicy: d.RetryPolicy, LeaseSeconds: d.LeaseSeconds, AttemptTimeoutSeconds: d.AttemptTimeoutSeconds, Priority: d.Priority,
		Guarantee: d.Guarantee, Verify: d.Verify, Approval: d.Approval, Compliance: d.Compliance}
	if d.Limit != "" {
		t.Limit = &api.TaskLimit{Name: d.Limit}
	}
	now := s.r.LedgerMillis()
	task, e := s.r.ParseSpec(&t, now)
	if e != nil {
		return e
	}
	if task.Guarantee < ledger.AtLeastOnce {
		return problem.BadParameter.Errorf("only a submitter can choose the guarantee %s", d.Guarantee)
	}
	terms, _, e := s.r.ParseTerms(&t, task)
	if e != nil {
		return e
	}
	return spec.CheckNew(task, &terms, now)
}

// store commits puts, and returns a warning for each that the ledger rejects.
func (s *Service) store(ctx context.Context, puts []ledger.Command) (warnings []string, err error) {
	if len(puts) == 0 {
		return nil, nil
	}
	for i, a := range s.r.Do(route.KeepingOwner(ctx), spec.ControlShard, puts) {
		if a.Err != nil {
			return nil, problem.From(a.Err)
		}
		if a.Outcome.Code != ledger.OK {
			warnings = append(warnings, notStored(puts[i].(*control.ResourcePut).Name, a.Outcome.Detail))
		}
	}
	return warnings, nil
}

// Remove deletes a declaration.
func (s *Service) Remove(ctx context.Context, in Named) error {
	if err := s.r.RequireFormat(ctx, ledger.Format5, "deleting a declaration"); err != nil {
		return err
	}
	id := resourceID(cmp.Or(in.FleetID, api.DefaultFleet), in.Capability)
	c := &control.ResourceDelete{ResourceID: id, Expect: control.AnyRevision, By: api.CallerOf(ctx).Name}
	if e := spec.CheckBy(c.By); e != nil {
		return e
	}
	if err := s.r.CommitControl(ctx, c, func(o ledger.Outcome) *api.Error { return problem.RefusedResource(id, o) }); err != nil {
		return err
	}
	s.r.Propagate(ctx)
	return nil
}
