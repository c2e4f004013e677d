package quality

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/compliance"
	"github.com/quorate/quorate/node/internal/contain"
)

// What became of a result.
const (
	counted = "completed"
	refused = "refused"
)

// Replay holds past results against a gate. The audit log knows them by digest only, and says
// what was decided; the tasks have them, for as long as they are kept.
type Replay struct {
	gate  api.NamedGate
	parts []part
	all   int
	drawn []result
	found compliance.Tally
}

// mostResults bounds how many tasks are read: the share of a difference is within a point.
const mostResults = 20_000

// result is what a record says of one.
type result struct {
	task, capability, digest string
	epoch                    uint64
	became                   string
}

// part is one of the things that a gate asks.
type part struct {
	name string
	*judge
}

// NewReplay reads a gate: what a task says of it, or as the cluster lists it.
func NewReplay(raw []byte) (*Replay, error) {
	r := &Replay{}
	if f := text.Decode(raw, &r.gate); f != nil {
		return nil, errors.New(f.Detail)
	}
	if _, e := encode(&r.gate.Gate); e != nil {
		return nil, errors.New(e.Detail)
	}
	if err := checkSchemaCost(r.gate.Schema); err != nil {
		return nil, err
	}
	if len(r.gate.Gates) > 0 {
		return nil, fmt.Errorf("it names other gates: %s. Try each by itself", strings.Join(r.gate.Gates, ", "))
	}
	for _, p := range []struct {
		name string
		api.Gate
	}{{"schema", api.Gate{Schema: r.gate.Schema}}, {"expression", api.Gate{Expression: r.gate.Expression}}} {
		j, err := compile(&p.Gate)
		if err != nil {
			return nil, err
		}
		if j.names != "" {
			r.parts = append(r.parts, part{p.name, j})
		}
	}
	if len(r.parts) == 0 {
		return nil, errors.New("it has neither a schema nor an expression: what another agent would say is not known")
	}
	return r, nil
}

// decided is what a record says of a result; empty: it is about none, or not yet.
func decided(x *api.Record) string {
	switch {
	case !slices.Contains([]string{ledger.VerbComplete, ledger.VerbFail, ledger.VerbChecked}, x.Verb):
		return ""
	case x.To == ledger.StateCompleted.String():
		return counted
	case strings.HasPrefix(x.Detail, "refused by "):
		return refused
	}
	return ""
}

// Add takes a record. Of more than mostResults results so many are drawn at random.
func (r *Replay) Add(x *api.Record) {
	became := decided(x)
	if became == "" || !fits(&r.gate, x.FleetID, x.Action, x.Target) {
		return
	}
	r.all++
	y := result{x.TaskID, x.Action + ":" + x.Target, x.Result, x.Epoch, became}
	if len(r.drawn) < mostResults {
		r.drawn = append(r.drawn, y)
	} else if i := rand.IntN(r.all); i < mostResults {
		r.drawn[i] = y
	}
}

// Drawn says how many results are looked at, and of how many.
func (r *Replay) Drawn() (n, of int) { return len(r.drawn), r.all }

// readers is how many tasks are read at once.
const readers = 8

// Judge reads the tasks as they are now, and judges their results. A task that is not kept any
// more is nil.
func (r *Replay) Judge(ctx context.Context, read func(ctx context.Context, id string) (*api.Task, error)) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var mu sync.Mutex
	var all contain.Group
	var next atomic.Int64
	for range readers {
		all.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(r.drawn) && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				x := &r.drawn[i]
				t, err := read(ctx, x.task)
				if err != nil {
					stop(err)
					return
				}
				if t != nil && t.Role != "" { // the ledger made it, and no gate is asked
					continue
				}
				d := r.judge(x, t)
				mu.Lock()
				r.found.Count(d, x.capability, x.task)
				mu.Unlock()
			}
		})
	}
	all.Wait()
	return context.Cause(ctx)
}

func (r *Replay) judge(x *result, t *api.Task) compliance.Difference {
	d := compliance.Difference{Then: x.became, Now: "unknown"}
	if t == nil || !x.of(t) {
		d.Unknown = "the result"
		return d
	}
	for _, p := range r.parts {
		if d.Rule = p.name; p.input && len(t.Input) == 0 && len(t.Result) == 0 { // it may have been erased
			d.Unknown = "the input"
			return d
		}
		if p.wrong(t.Input, t.Result) != "" {
			d.Now = refused
			return d
		}
	}
	if r.gate.Check != nil {
		d.Rule, d.Unknown = "check", "another agent’s answer"
		return d
	}
	d.Now, d.Rule = counted, ""
	return d
}

// of says that a task has this result, not that of a later attempt. A task completes once; its
// result may have lost its spaces since.
func (x *result) of(t *api.Task) bool {
	if len(t.Result) == 0 || x.digest == "" {
		return len(t.Result) == 0 && x.digest == "" && t.Epoch == x.epoch
	}
	sum := sha256.Sum256(t.Result)
	return hex.EncodeToString(sum[:]) == x.digest || x.became == counted && t.State == counted
}

// Differences are what was found.
func (r *Replay) Differences() []compliance.Difference { return r.found.List() }
