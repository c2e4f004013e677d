package apply

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// maxProblems is the number of invalid objects that one error describes.
const maxProblems = 20

// scopeKind is the kind of an object that is not stored, but limits pruning to some fleets. An export of one
// fleet starts with it, so that applying that export cannot prune the other fleets.
const scopeKind = "prune_scope"

type pruneScope struct {
	Fleets []string `json:"fleets"`
}

// step is a change, and the write that makes it.
type step struct {
	api.ConfigChange
	write write
}

// planner runs a request in a sandbox.
type planner struct {
	sandbox  *ops.Table
	request  api.ApplyRequest
	kinds    []*ops.Managed
	declared map[*ops.Managed][]*object
	scope    []string                   // the fleets to prune; nil if there is no limit
	omitted  map[*ops.Managed][]*object // stored, but not declared
	accepted []*object                  // declared objects whose Put succeeded
	steps    []step
	problems []*api.Error
	foreign  map[[3]string]string
}

// makePlan validates a request and returns its changes, in the order in which to write them.
func makePlan(ctx context.Context, t *ops.Table, in api.ApplyRequest) ([]step, error) {
	switch {
	case len(in.Objects) == 0:
		return nil, problem.InvalidObject.Errorf("there are no objects to apply").WithHint("declare at least one object")
	case len(in.Objects) > api.MaxApplyObjects:
		return nil, problem.BatchTooLarge.Errorf("there are %d objects; the limit is %d", len(in.Objects), api.MaxApplyObjects)
	}
	sandbox, stop, err := openSandbox(ctx, t)
	if err != nil {
		return nil, err
	}
	defer stop()
	p := &planner{sandbox: sandbox, request: in, kinds: t.Kinds(), declared: map[*ops.Managed][]*object{}, omitted: map[*ops.Managed][]*object{}}
	if p.foreign, err = p.foreignObjects(ctx); err != nil {
		return nil, err
	}
	for i, o := range in.Objects {
		p.read(o, cmp.Or(o.Source, fmt.Sprintf("object %d", i+1)))
	}
	if len(p.problems) > 0 { // references to the unreadable objects would cause misleading errors
		return nil, p.rejection()
	}
	for _, kind := range p.kinds {
		if err := p.putAll(ctx, kind); err != nil {
			return nil, err
		}
	}
	if in.Prune && len(p.problems) == 0 {
		if err := p.prune(ctx); err != nil {
			return nil, err
		}
	}
	if len(p.problems) > 0 {
		return nil, p.rejection()
	}
	return p.steps, nil
}

// locate returns a copy of err that names its object.
func locate(source, object string, err error) *api.Error {
	e := *problem.From(err)
	for _, prefix := range []string{object, text.Shown(source)} {
		if prefix != "" {
			e.Detail = prefix + ": " + e.Detail
		}
	}
	return &e
}

func (p *planner) reject(x *object, err error) {
	p.problems = append(p.problems, locate(x.source, label(x.kind.Name, x.name()), err))
}

// rejection returns one error for all problems, with the code of the first.
func (p *planner) rejection() *api.Error {
	e := *p.problems[0]
	if len(p.problems) == 1 {
		return &e
	}
	e.Detail, e.Hint = fmt.Sprintf("%d objects were rejected, and nothing was changed:", len(p.problems)), "correct them and apply again"
	for _, x := range p.problems[:min(len(p.problems), maxProblems)] {
		if e.Detail += "\n  " + x.Detail; x.Hint != "" {
			e.Detail += " (" + x.Hint + ")"
		}
	}
	if more := len(p.problems) - maxProblems; more > 0 {
		e.Detail += fmt.Sprintf("\n  and %d more", more)
	}
	return &e
}

// sameKind reports whether a file's name for a kind, such as FleetSettings, means the given kind.
func sameKind(written, kind string) bool {
	plain := strings.NewReplacer("_", "", "-", "")
	return strings.EqualFold(plain.Replace(written), plain.Replace(kind))
}

// read decodes one object of the request.
func (p *planner) read(o api.ConfigObject, source string) {
	all, _ := fieldsOf(o.Object)
	name, rest := all.text("kind"), all.without("kind")
	at := slices.IndexFunc(p.kinds, func(k *ops.Managed) bool { return sameKind(name, k.Name) })
	var err error
	switch {
	case len(all) > len(rest)+1:
		err = problem.InvalidObject.Errorf("field kind appears twice").WithHint("separate objects with a line ---")
	case sameKind(name, scopeKind):
		err = p.readScope(rest)
	case at < 0:
		var names []string
		for _, k := range p.kinds {
			names = append(names, k.Name)
		}
		slices.Sort(names)
		detail := fmt.Sprintf("unknown kind %.80q", name)
		if name == "" {
			detail = "the field kind is missing"
		}
		name, err = "", problem.InvalidObject.Errorf("%s", detail).WithHint("valid kinds: %s", strings.Join(names, ", "))
	default:
		kind := p.kinds[at]
		var x *object
		if x, err = decode(kind, rest, o.Values, p.request.FleetID); err == nil {
			x.source, p.declared[kind] = source, append(p.declared[kind], x)
		}
		name = label(kind.Name, (&object{kind: kind, settings: rest}).name())
	}
	if err != nil {
		p.problems = append(p.problems, locate(source, name, err))
	}
}

func (p *planner) readScope(all fields) error {
	var s pruneScope
	if err := checkFields(all, text.Fields(reflect.TypeOf(s)), ""); err != nil {
		return err
	}
	if json.Unmarshal(all.json(), &s) != nil || len(s.Fleets) == 0 || slices.Contains(s.Fleets, "") {
		return problem.InvalidObject.Errorf("fleets must be a list of fleet names").WithHint("for example fleets: [web]")
	}
	p.scope = append(p.scope, s.Fleets...)
	return nil
}

// failed reports whether an error is a failure of the cluster, as opposed to a fault of the object.
func failed(err error) bool { return err != nil && problem.From(err).Status >= 500 }

func byKey(all []*object) map[string]*object {
	index := make(map[string]*object, len(all))
	for _, x := range all {
		index[x.key()] = x
	}
	return index
}

// putAll stores the declared objects of one kind in the sandbox, and plans the writes of those that change.
func (p *planner) putAll(ctx context.Context, kind *ops.Managed) error {
	declared := p.declared[kind]
	if len(declared) == 0 && !p.request.Prune {
		return nil
	}
	withSecrets := slices.ContainsFunc(declared, func(x *object) bool { return x.secret != "" })
	stored, err := list(ctx, p.sandbox, kind, withSecrets)
	if err != nil {
		return err
	}
	before, seen := byKey(stored), map[string]*object{}
	var keys []string
	for _, x := range declared {
		key, err := p.put(ctx, x, before)
		switch {
		case failed(err):
			return locate(x.source, label(kind.Name, x.name()), err)
		case seen[key] != nil:
			p.reject(x, problem.InvalidObject.Errorf("it is already declared at %s", text.Shown(seen[key].source)).WithHint("delete or rename one of them"))
		case err != nil:
			p.reject(x, err)
		default:
			seen[key], keys = x, append(keys, key)
		}
	}
	now, err := list(ctx, p.sandbox, kind, withSecrets)
	if err != nil {
		return err
	}
	after := byKey(now)
	for _, key := range keys {
		x, old, next := seen[key], before[key], after[key]
		if matches(x, old) {
			next = old // even if this release would store it differently
		}
		p.add(x, old, next)
	}
	p.omitted[kind] = slices.DeleteFunc(stored, func(x *object) bool { return seen[x.key()] != nil })
	return nil
}

// matches reports whether a declared object is the export of a stored one, which may be nil.
func matches(x, stored *object) bool { return stored != nil && len(difference(x.kind, stored, x)) == 0 }

// put stores an object in the sandbox and returns its key, which the operation may have normalized.
func (p *planner) put(ctx context.Context, x *object, stored map[string]*object) (key string, err error) {
	key = x.key()
	old, secret := stored[key], x.kind.Secret
	if err := ctx.Err(); err != nil {
		return key, err
	}
	for _, name := range x.kind.Explicit {
		if old != nil && old.settings.get(name) != nil && x.stated.get(name) == nil {
			return key, problem.InvalidObject.Errorf("the stored object has %s: %s, and omitting that would widen access", name, old.settings.get(name)).
				WithHint(`add that field; to remove the restriction, set it to false or ""`)
		}
	}
	const remedy = "add %s_env: VARIABLE or %[1]s_file: PATH"
	if secret != "" && x.secret == "" && old == nil {
		return key, problem.InvalidObject.Errorf("a new %s needs a %s", x.kind.Name, secret).WithHint(remedy, secret)
	}
	out, err := x.put().run(ctx, p.sandbox)
	if err != nil {
		if matches(x, old) { // it needs no write, so it need not be writable
			return key, nil
		}
		if e := *problem.From(err); secret != "" && x.secret == "" && strings.Contains(e.Detail, secret) {
			return key, e.WithHint(remedy, secret)
		}
		return key, err
	}
	p.accepted = append(p.accepted, x)
	b, err := json.Marshal(out)
	if err != nil {
		return key, problem.Internal(err)
	}
	response, _ := fieldsOf(b)
	x.warning = response.text("warning")
	return (&object{kind: x.kind, settings: append(response, x.settings...)}).key(), nil
}

// add plans the change of a declared object from old to next, either of which is nil if it is not stored.
func (p *planner) add(x, old, next *object) {
	named := cmp.Or(next, old, x)
	s := step{api.ConfigChange{Kind: x.kind.Name, Name: named.name(), FleetID: named.fleet(), Status: api.ChangePlanned, Source: x.source,
		Fields: difference(x.kind, old, next), Warning: x.warning}, x.put()}
	switch {
	case old == nil && next != nil:
		s.Action = api.ChangeCreate
	case old != nil && next == nil:
		s.Action = api.ChangeDelete
	case len(s.Fields) > 0:
		s.Action = api.ChangeUpdate
	default:
		s.Action, s.Status = api.ChangeUnchanged, ""
		if named.settings.get("fleet_managed") == nil {
			s.Warning = cmp.Or(s.Warning, p.foreignWriter(named, "it becomes yours only when you change it"))
		}
	}
	outside := func(o *object) bool { return o != nil && p.request.FleetID != "" && o.fleet() != p.request.FleetID }
	if s.Status != "" && (outside(old) || outside(next)) {
		p.reject(x, problem.InvalidObject.Errorf("it does not belong to fleet %s", p.request.FleetID).WithHint("apply it separately, without restricting the request to a fleet"))
	}
	p.steps = append(p.steps, s)
}

// prune plans the deletion of the stored objects that the request omits, starting with those that refer to others.
func (p *planner) prune(ctx context.Context) error {
	deleted := false
	for _, kind := range slices.Backward(p.kinds) {
		if kind.Remove == "" || p.sandbox.Permit(ctx, kind.Remove) != nil {
			continue
		}
		for _, x := range p.omitted[kind] {
			if p.request.FleetID != "" && x.fleet() != p.request.FleetID || p.scope != nil && !slices.Contains(p.scope, x.fleet()) {
				continue
			}
			s := step{api.ConfigChange{Kind: kind.Name, Name: x.name(), FleetID: x.fleet(), Action: api.ChangeKeep, Reason: kind.Keep(x.value)}, x.remove()}
			s.Reason = cmp.Or(s.Reason, p.foreignWriter(x, "delete it with its own command"))
			if s.Reason == "" {
				switch _, err := s.write.run(ctx, p.sandbox); {
				case failed(err):
					return locate("", label(kind.Name, x.name()), err)
				case err == nil:
					deleted, s.Action, s.Status, s.Fields = true, api.ChangeDelete, api.ChangePlanned, difference(kind, x, nil)
				case problem.From(err).Status == http.StatusNotFound: // deleted together with another object
					continue
				default: // it is in use, or the caller may not manage it
					s.Reason = problem.From(err).Detail
				}
			}
			p.steps = append(p.steps, s)
		}
	}
	if !deleted {
		return nil
	}
	for _, x := range p.accepted { // each must still be valid
		if _, err := x.put().run(ctx, p.sandbox); failed(err) {
			return err
		} else if err != nil {
			p.reject(x, problem.InvalidObject.Errorf("it needs an object that would be pruned: %s", problem.From(err).Detail).WithHint("declare that object too"))
		}
	}
	return nil
}

// foreignObjects returns, by kind, fleet and name, the writers of the objects that a lower level owns.
func (p *planner) foreignObjects(ctx context.Context) (map[[3]string]string, error) {
	fleets, err := ops.Service[*fleet.Service](p.sandbox)
	if err != nil {
		return nil, err
	}
	all, err := fleets.Objects(ctx)
	by, reasons := route.PrincipalOf(ctx), map[[3]string]string{}
	writers := map[ledger.Level]string{ledger.LevelApplication: "an application", ledger.LevelFleet: "an admin of its fleet"}
	for _, x := range all {
		if x.Permits(&by) && !x.Prunes(&by) {
			reasons[[3]string{x.Kind(), x.Fleet, x.Name}] = writers[x.Writer.Level]
		}
	}
	return reasons, err
}

// foreignWriter returns a note with the given advice if a lower level owns an object, and otherwise "".
func (p *planner) foreignWriter(x *object, advice string) string {
	if writer := p.foreign[[3]string{x.kind.Name, x.fleet(), x.settings.text("name")}]; writer != "" {
		return writer + " created it; " + advice
	}
	return ""
}
