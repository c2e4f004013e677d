package rules

import (
	"context"
	"errors"
	"slices"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/slim"
)

// celRules names the feature that a slim build omits, for error messages.
const celRules = "CEL expressions in rule packs"

// evaluateRequest asks a full node to evaluate stored packs. The digests make the result independent of
// how current that node's replica is.
type evaluateRequest struct {
	Packs   []packRef         `json:"packs"`
	Intent  compliance.Intent `json:"intent"` // without the payloads, whose bytes JSON would not preserve
	Input   []byte            `json:"input"`
	Context []byte            `json:"context"`
}

type packRef struct {
	Name   string `json:"name"`
	SHA256 string `json:"sha256"`
}

// evaluatePacks evaluates packs on this node if its build can, and otherwise on a full node.
func (n *Rules) evaluatePacks(packs []*compliance.Pack, in *compliance.Intent) (compliance.Decision, *api.Error) {
	d, err := compliance.Evaluate(packs, in)
	if err == nil {
		return d, nil
	}
	if !errors.Is(err, slim.ErrOmitted) {
		return d, problem.Invalid(err.Error())
	}
	q := evaluateRequest{Intent: *in, Input: in.Input, Context: in.Context}
	q.Intent.Input, q.Intent.Context = nil, nil
	for _, p := range packs {
		q.Packs = append(q.Packs, packRef{p.Name(), p.DigestHex()})
	}
	w, e := route.CallFull[evaluateRequest, compliance.WireDecision](n.Ctx, n.Router, route.MethodEvaluatePacks, celRules, q)
	return w.Decode(), e
}

func (n *Rules) evaluateHere(ctx context.Context, q evaluateRequest) (w compliance.WireDecision, err error) {
	packs, e := n.referencedPacks(q.Packs)
	if e != nil { // the caller's replica may be ahead
		if err := n.AwaitControl(ctx); err != nil {
			return w, err
		}
		if packs, e = n.referencedPacks(q.Packs); e != nil {
			return w, e
		}
	}
	q.Intent.Input, q.Intent.Context = q.Input, q.Context
	d, err := compliance.Evaluate(packs, &q.Intent)
	if err != nil {
		return w, problem.Invalid(err.Error())
	}
	return d.Wire(), nil
}

// referencedPacks returns the packs of the local control replica that have the given names and digests.
func (n *Rules) referencedPacks(refs []packRef) ([]*compliance.Pack, *api.Error) {
	var all []control.Pack
	n.Control.View(func(c *control.Control) { all = c.Packs() })
	stored := make([]control.Pack, len(refs))
	for k, ref := range refs {
		i := slices.IndexFunc(all, func(p control.Pack) bool { return p.Name == ref.Name })
		if i < 0 {
			return nil, problem.NoPack(ref.Name)
		}
		stored[k] = all[i]
	}
	packs, e := n.parsePacks(stored)
	for k, p := range packs {
		if p.DigestHex() != refs[k].SHA256 {
			return nil, problem.NoPack(refs[k].Name)
		}
	}
	return packs, e
}

// Forwarded returns the names of the bound and pinned packs that only a full node can evaluate.
func (n *Rules) Forwarded() (names []string) {
	b := n.bindings.Load()
	if b == nil {
		return nil
	}
	stored := b.every
	for _, list := range b.byFleet {
		stored = union(stored, list)
	}
	for _, x := range stored {
		if p, err := n.packs.pack(x); err == nil && !p.Evaluable() {
			names = append(names, x.Name)
		}
	}
	slices.Sort(names)
	return names
}

// errInvalidPack returns the API error for a user-supplied pack that parsePack rejected.
func errInvalidPack(err error) *api.Error {
	if errors.Is(err, slim.ErrOmitted) {
		return problem.NotInBuild(celRules)
	}
	return problem.RulePackInvalid.Errorf("%v", err)
}
