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
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

// The possible outcomes of a result.
const (
	counted = "completed"
	refused = "refused"
)

// Replay evaluates a gate against past results. The audit log supplies each result's digest and outcome. The
// result itself is read from the task, if the task is still retained.
type Replay struct {
	gate   api.NamedGate
	parts  []part
	all    int
	sample []result
	found  compliance.Tally
}

// maxSample is the maximum sample size. It keeps the sampling error under one percentage point.
const maxSample = 20_000

// result is the audit log's information about one result.
type result struct {
	task, capability, digest string
	epoch                    uint64
	became                   string
}

// part is one component of a gate: its schema or its expression.
type part struct {
	name string
	*compiledGate
}

// NewReplay parses a gate, given in the form of a task's gate or of a cluster gate.
func NewReplay(raw []byte) (*Replay, error) {
	r := &Replay{}
	if f := fastjson.Strict(raw, &r.gate); f != nil {
		return nil, errors.New(f.Detail)
	}
	if _, e := encode(&r.gate.Gate); e != nil {
		return nil, errors.New(e.Detail)
	}
	if err := checkSchemaCost(r.gate.Schema); err != nil {
		return nil, err
	}
	if len(r.gate.Gates) > 0 {
		return nil, fmt.Errorf("the gate refers to other gates (%s); replay each one separately", strings.Join(r.gate.Gates, ", "))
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
		return nil, errors.New("the gate has no schema or expression; a check by another agent cannot be replayed")
	}
	return r, nil
}

// decided returns the outcome of the result in a record, or "" if the record has no final outcome.
func decided(x *api.Record) string {
	switch {
	case !slices.Contains([]string{ledger.VerbComplete, ledger.VerbFail, ledger.VerbChecked}, x.Verb):
		return ""
	case x.To == ledger.StateCompleted.String():
		return counted
	case ledger.IsRefusalDetail(x.Detail):
		return refused
	}
	return ""
}

// Add processes one record. It uses reservoir sampling to keep at most maxSample results.
func (r *Replay) Add(x *api.Record) {
	became := decided(x)
	if became == "" || !fits(&r.gate, x.FleetID, x.Action, x.Target) {
		return
	}
	r.all++
	y := result{x.TaskID, x.Action + ":" + x.Target, x.Result, x.Epoch, became}
	if len(r.sample) < maxSample {
		r.sample = append(r.sample, y)
	} else if i := rand.IntN(r.all); i < maxSample {
		r.sample[i] = y
	}
}

// Drawn returns the sample size and the total number of matching results.
func (r *Replay) Drawn() (n, of int) { return len(r.sample), r.all }

// readers is the number of concurrent task reads.
const readers = 8

// Judge reads the sampled tasks and evaluates their results. The function read must return nil for a task
// that is no longer retained.
func (r *Replay) Judge(ctx context.Context, read func(ctx context.Context, id string) (*api.Task, error)) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var mu sync.Mutex
	var all contain.Group
	var next atomic.Int64
	for range readers {
		all.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(r.sample) && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				x := &r.sample[i]
				t, err := read(ctx, x.task)
				if err != nil {
					stop(err)
					return
				}
				if t != nil && t.Role != "" { // hook tasks are not replayed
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
		if d.Rule = p.name; p.input && len(t.Input) == 0 && len(t.Result) == 0 { // the payloads may have been erased
			d.Unknown = "the input"
			return d
		}
		if p.failures(t.Input, t.Result) != "" {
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

// of reports whether t still holds result x rather than the result of a later attempt. A task completes only
// once, so a completed task matches even if whitespace changes have altered the digest.
func (x *result) of(t *api.Task) bool {
	if len(t.Result) == 0 || x.digest == "" {
		return len(t.Result) == 0 && x.digest == "" && t.Epoch == x.epoch
	}
	var salt [16]byte
	_, _ = hex.Decode(salt[:], []byte(t.DigestSalt[:min(len(t.DigestSalt), 2*len(salt))])) // an invalid salt matches no digest
	sum := task.SaltedDigest(salt, sha256.Sum256(t.Result))
	return hex.EncodeToString(sum[:]) == x.digest || x.became == counted && t.State == counted
}

// Differences returns the results of the replay.
func (r *Replay) Differences() []compliance.Difference { return r.found.List() }
