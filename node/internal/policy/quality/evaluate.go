package quality

import (
	"context"
	"errors"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/policy/expr"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/slim"
)

// evaluators names the features that a slim build omits, for error messages.
const evaluators = "JSON Schemas and CEL expressions in quality gates"

// gateRequest asks for the evaluation of a gate's schema and expression.
type gateRequest struct {
	Schema      []byte `json:"schema"`
	Expression  string `json:"expression"`
	CompileOnly bool   `json:"compile_only"`
	Input       []byte `json:"input"`
	Result      []byte `json:"result"`
}

type gateResponse struct {
	Invalid  string `json:"invalid"`  // why the gate does not compile
	Names    string `json:"names"`    // the parts that the gate has
	Failures string `json:"failures"` // why the result fails; empty if it passes
}

// evaluate evaluates a gate on this node if its build can, and otherwise on a full node.
func (n *Quality) evaluate(q gateRequest) (gateResponse, *api.Error) {
	if v, err := n.evaluateHere(n.Ctx, q); err == nil {
		return v, nil
	}
	if !strings.Contains(q.Expression, "input") {
		q.Input = nil
	}
	return route.CallFull[gateRequest, gateResponse](n.Ctx, n.Router, route.MethodEvaluateGate, evaluators, q)
}

// evaluateHere returns an error only if this build omits an evaluator that the gate needs.
func (n *Quality) evaluateHere(_ context.Context, q gateRequest) (gateResponse, error) {
	j, err := n.judge(&api.Gate{Schema: q.Schema, Expression: q.Expression})
	if errors.Is(err, slim.ErrOmitted) {
		return gateResponse{}, err
	} else if err != nil {
		return gateResponse{Invalid: err.Error()}, nil
	}
	v := gateResponse{Names: j.names}
	if q.CompileOnly {
		return v, nil
	}
	if err := contain.Run(n.Cfg.Logger, "gate", func() { v.Failures = j.failures(q.Input, q.Result) }); err != nil {
		v.Failures = err.Error() // fail closed if the evaluation panics
	}
	return v, nil
}

// failures returns the names of a gate's parts, and the reasons why a result fails its schema or expression.
func (n *Quality) failures(g *api.NamedGate, s *Subject, result []byte) (names, says string, err error) {
	v, e := n.evaluate(gateRequest{Schema: g.Schema, Expression: g.Expression, Input: s.Input, Result: result})
	switch {
	case problem.IsNotInBuild(e): // a worker would discard its result after a permanent error
		return "", "", problem.NoFullNode(evaluators)
	case e != nil:
		return "", "", e
	case v.Invalid != "":
		return "", "", problem.Internal(errors.New(v.Invalid))
	}
	if g.Check != nil && v.Names == "" { // no schema or expression has parsed the result
		if out, err := value(result); err == nil && expr.HasDuplicateKeys(result, out) {
			return "", duplicateKey, nil
		}
	}
	return v.Names, v.Failures, nil
}

// Forwarded returns the names of the cluster gates that only a full node can evaluate.
func (n *Quality) Forwarded() (names []string) {
	for _, g := range n.gates() {
		if _, err := n.judge(&g.Gate); errors.Is(err, slim.ErrOmitted) {
			names = append(names, g.Name)
		}
	}
	return names
}

// FullNodeResponds reports whether a full node currently evaluates gates for this node.
func (n *Quality) FullNodeResponds(ctx context.Context) bool {
	_, e := route.CallFull[gateRequest, gateResponse](ctx, n.Router, route.MethodEvaluateGate, evaluators, gateRequest{CompileOnly: true})
	return e == nil
}
