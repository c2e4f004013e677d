package quality

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Limits of gates.
const (
	maxNameBytes   = 128
	maxReasonBytes = 4 << 10 // length of a rejection reason
	maxCompiled    = 1 << 10 // compiled gates cached per node
)

// Quality manages the cluster's gates and evaluates results against them.
type Quality struct {
	*route.Router
	fleets   *fleet.Service
	checkers func() []api.Checker

	all      atomic.Pointer[[]*storedGate] // sorted by name; nil if there are none
	compiled struct {
		sync.Mutex
		of map[string]*compiledGate // keyed by the gate's JSON
	}
}

// New returns a Quality and registers its RPC handler. checkers returns statistics for the agents that have
// checked other agents' results.
func New(r *route.Router, fleets *fleet.Service, checkers func() []api.Checker) *Quality {
	n := &Quality{Router: r, fleets: fleets, checkers: checkers}
	route.Handle(r, route.MethodGates, n.listHere)
	route.HandleFull(r, route.MethodEvaluateGate, n.evaluateHere)
	r.Control.Watch(control.TableDocuments, n.Changed)
	return n
}

// Changed reloads the gates from the local control replica. The control state machine calls it
// after each change.
func (n *Quality) Changed() {
	var stored []*control.Document
	n.Control.View(func(c *control.Control) { stored = c.Documents(control.ClassGate) })
	var all []*storedGate
	for _, x := range stored {
		g := parseStored(x)
		if all = append(all, g); g.unreadable != nil {
			n.Cfg.Logger.Error("cannot parse a stored gate; it accepts no result", "layer", "L6", "gate", g.Name, "error", g.unreadable)
		}
	}
	if len(all) == 0 {
		n.all.Store(nil)
		return
	}
	n.all.Store(&all)
}

// judge returns the compiled form of a gate, using the cache.
func (n *Quality) judge(g *api.Gate) (*compiledGate, error) {
	key, err := json.Marshal(api.Gate{Schema: g.Schema, Expression: g.Expression})
	if err != nil {
		return nil, err
	}
	n.compiled.Lock()
	j := n.compiled.of[string(key)]
	n.compiled.Unlock()
	if j != nil {
		return j, nil
	}
	if err := contain.Call(n.Cfg.Logger, "gate", func() (err error) { j, err = compile(g); return err }); err != nil {
		return nil, err
	}
	n.compiled.Lock()
	defer n.compiled.Unlock()
	if len(n.compiled.of) >= maxCompiled || n.compiled.of == nil {
		n.compiled.of = map[string]*compiledGate{}
	}
	n.compiled.of[string(key)] = j
	return j, nil
}

// check validates a gate.
func (n *Quality) check(g *api.Gate, target string) *api.Error {
	if len(g.Schema) == 0 && g.Expression == "" && g.Check == nil && len(g.Gates) == 0 {
		return problem.InvalidGate.Errorf("a gate needs a schema, an expression or a check")
	}
	if _, e := encode(g); e != nil { // check the size limit before compiling
		return e
	}
	if err := checkSchemaCost(g.Schema); err != nil {
		return problem.InvalidGate.Errorf("%s", err)
	}
	if v, e := n.evaluate(gateRequest{Schema: g.Schema, Expression: g.Expression, CompileOnly: true}); e != nil {
		return e
	} else if v.Invalid != "" {
		return problem.InvalidGate.Errorf("%s", v.Invalid)
	}
	if g.Check == nil {
		return nil
	}
	if g.Check.OnUnknown != nil || g.Check.OnFailure != "" {
		return problem.InvalidGate.Errorf("check: on_unknown and on_failure are valid only for a rollback")
	}
	// Reject control characters: the scheduler would read a leading one as a marker, not as part of the action.
	if e := spec.CheckText("check", g.Check.Action, g.Check.Target); e != nil {
		return e
	}
	_, e := n.Hook("check", *g.Check, target)
	return e
}

// ParseTaskGate validates and encodes a task's own gate. It returns nil if the task has none.
func (n *Quality) ParseTaskGate(raw json.RawMessage, target string) ([]byte, *api.Error) {
	if len(raw) == 0 || string(raw) == "null" {
		return nil, nil
	}
	var g api.Gate
	if f := fastjson.Strict(raw, &g); f != nil {
		return nil, problem.InvalidGate.Errorf("%s", f.Detail)
	}
	if e := n.check(&g, target); e != nil {
		return nil, e
	}
	all := n.gates()
	for _, name := range g.Gates {
		if !slices.ContainsFunc(all, func(x *storedGate) bool { return x.Name == name }) {
			return nil, problem.NoGate(name)
		}
	}
	return encode(&g)
}

func encode(g *api.Gate) ([]byte, *api.Error) {
	b, err := json.Marshal(g)
	if err != nil {
		return nil, problem.Internal(err)
	}
	if len(b) > task.MaxGateBytes {
		return nil, problem.PayloadTooLarge("the gate", len(b), task.MaxGateBytes)
	}
	return b, nil
}

func (n *Quality) gates() []*storedGate {
	if all := n.all.Load(); all != nil {
		return *all
	}
	return nil
}

// Put creates or replaces a cluster gate.
func (n *Quality) Put(ctx context.Context, in api.NamedGate) (api.NamedGate, error) {
	none := api.NamedGate{}
	by := in.By
	in.FleetManaged = in.FleetManaged || api.CallerOf(ctx).Fleet != ""
	if e := n.checkNamed(&in); e != nil {
		return none, e
	}
	if err := n.Upgraded(ctx, "gates"); err != nil {
		return none, err
	}
	if in.FleetManaged { // an earlier release could not parse the gate
		if err := n.RequireFormat(ctx, ledger.Format3, "gates that a fleet manages"); err != nil {
			return none, err
		}
	}
	in.By, in.PutAt = "", nil
	var b bytes.Buffer
	if err := json.NewEncoder(&b).Encode(in); err != nil {
		return none, problem.Internal(err)
	}
	if b.Len() > task.MaxGateBytes {
		return none, problem.PayloadTooLarge("the gate", b.Len(), task.MaxGateBytes)
	}
	if err := n.write(ctx, in.Name, b.Bytes(), by); err != nil {
		return none, err
	}
	in.By, in.PutAt = by, spec.TimePtr(n.LedgerMillis())
	return in, nil
}

func (n *Quality) checkNamed(in *api.NamedGate) *api.Error {
	_, target, _ := strings.Cut(in.Capability, ":")
	switch {
	case in.Name == "" || len(in.Name) > maxNameBytes || strings.Trim(in.Name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.") != "":
		return problem.InvalidGate.Errorf("name %.80q: want 1 to %d letters, digits, dots, - or _", in.Name, maxNameBytes)
	case len(in.Gates) > 0:
		return problem.InvalidGate.Errorf("a cluster gate cannot refer to other gates")
	case in.FleetManaged && (in.FleetID == "" || pattern.Has(in.FleetID)):
		return problem.InvalidGate.Errorf("fleet_managed requires a fleet_id without wildcards")
	}
	if e := spec.CheckBy(in.By); e != nil {
		return e
	}
	for field, name := range map[string]string{"the gate's name": in.Name, "fleet_id": in.FleetID, "capability": in.Capability} {
		if e := cmp.Or(spec.CheckNames(field, name), spec.CheckText(field, name)); e != nil {
			return e
		}
	}
	if err := pattern.CheckCapability(in.Capability); err != nil && in.Capability != "" {
		return problem.InvalidGate.Errorf("capability: %v", err)
	}
	return n.check(&in.Gate, cmp.Or(strings.Trim(target, "* "), "any"))
}

// Remove deletes a cluster gate. The gate also stops applying to pending tasks.
func (n *Quality) Remove(ctx context.Context, name string) error {
	by := api.CallerOf(ctx).Name
	if e := spec.CheckBy(by); e != nil {
		return e
	}
	if err := n.Upgraded(ctx, "gates"); err != nil {
		return err
	}
	return n.write(ctx, name, nil, by)
}

type none struct{}

// List lists the gates and the checking agents that the caller may see, by name.
func (n *Quality) List(ctx context.Context) (api.GateList, error) {
	list, err := route.Read(ctx, n.Router, spec.ControlShard, route.MethodGates, none{}, n.listHere)
	if caller := api.CallerOf(ctx); caller.Confined() {
		list.Gates = slices.DeleteFunc(list.Gates, func(g api.NamedGate) bool { return !visible(&caller, &g) })
		list.Checkers = slices.DeleteFunc(slices.Clone(list.Checkers), func(x api.Checker) bool {
			home := n.fleets.LocalHome(x.AgentID)
			return home.Fleet == "" || !caller.Sees(home.Fleet)
		})
	}
	return list, err
}

func (n *Quality) listHere(ctx context.Context, _ none) (api.GateList, error) {
	out := api.GateList{Gates: []api.NamedGate{}}
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return out, err
	}
	for _, g := range n.gates() {
		out.Gates = append(out.Gates, g.NamedGate)
	}
	out.Checkers = n.checkers()
	return out, nil
}

// suspiciousPassCount is how many results a checker may pass without rejecting any before it looks suspicious.
const suspiciousPassCount = 20

// Check adds the status of quality gates to the doctor report.
func (n *Quality) Check(_ context.Context, add route.AddCheck) {
	for _, g := range n.gates() {
		if e := g.unreadable; e != nil {
			add.About(route.Subject{Object: g.Name})(route.LayerVerification, "gate", route.CheckFail, e.Hint, "%s", e.Detail)
		}
	}
	var sure []string
	checkers := n.checkers()
	for _, x := range checkers {
		if x.Refused == 0 && x.Passed >= suspiciousPassCount {
			sure = append(sure, x.AgentID)
		}
	}
	if len(sure) > 0 {
		add(route.LayerVerification, "quality gates", route.CheckWarn, "review the results that they passed; quorate gate list shows their pass rates", "some checker agents have never rejected a result: %s", strings.Join(sure[:min(len(sure), 5)], ", "))
		return
	}
	add(route.LayerVerification, "quality gates", route.CheckOK, "", "cluster gates: %d; checker agents: %d", len(n.gates()), len(checkers))
}
