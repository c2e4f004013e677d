package steps

import (
	"context"
	"encoding/json"
	"math"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// This file finds a task's unreached children and the effects below them. It reads only the steps themselves, so it
// also finds the effects that an older release has created.

// childRow describes a child step; see [task.Step].
type childRow struct {
	Name        string        `json:"name"`
	ID          ledger.TaskID `json:"id"`
	Request     []byte        `json:"request"`
	Done        bool          `json:"done,omitempty"`
	Effect      bool          `json:"effect,omitempty"`
	Unreached   bool          `json:"unreached,omitempty"`
	Rewound     bool          `json:"rewound,omitempty"`
	Detached    bool          `json:"detached,omitempty"`
	UnreachedAt uint32        `json:"unreached_at,omitempty"`
	Open        bool          `json:"open,omitempty"`
	First       uint32        `json:"first,omitempty"`
	Resume      bool          `json:"resume,omitempty"`
	Restart     bool          `json:"restart,omitempty"`
	Undone      bool          `json:"undone,omitempty"`
}

func childRowOf(s *task.Step) childRow {
	request := s.Request()
	return childRow{s.Name, s.Child, request[:], s.State == task.StepDone, s.Effect, s.Unreached, s.Rewound, s.Detached, s.UnreachedAt(),
		s.State == task.StepOpen, s.First, s.Resume, s.Restart, s.Undone}
}

// childrenOf returns all child steps of a task, including the retired ones, and its place in its tree.
func (s *Service) childrenOf(ctx context.Context, id ledger.TaskID) (rows []childRow, summary readResponse, err error) {
	for q := (readRequest{ID: id, Children: true, NoValues: true}); ; {
		r, err := s.read(ctx, q)
		rows = append(rows, r.Children...)
		if err != nil || !r.More {
			return rows, r, err
		}
		q = s.nextPage(ctx, q, &r)
	}
}

// summaryOf reads a task's place in its tree, without any step.
func (s *Service) summaryOf(ctx context.Context, id ledger.TaskID) (readResponse, error) {
	return s.read(ctx, readRequest{ID: id, After: math.MaxUint32, Children: true})
}

func isGone(err error) bool { return err != nil && problem.From(err).Code == "task_not_found" }

// candidate is an unreached child, or an effect below one.
type candidate struct {
	childRow
	parent        ledger.TaskID
	parentPath    []byte
	parentRequest []byte
	branch        ledger.TaskID // the unreached child that it is or descends from
	generation    uint32        // total continuations of the tasks between it and the pool's owner
	positional    bool          // its name is a position in a map or loop
	belowPosition bool          // so is the name of a step between it and the pool's owner
}

// pool holds the candidates of one task. It is immutable once built.
type pool struct {
	owner     ledger.TaskID
	byRequest map[string][]*candidate
	byName    map[string][]*candidate         // effects only, by innermost
	below     map[ledger.TaskID][]*candidate  // effects by branch
	branchOf  map[ledger.TaskID]ledger.TaskID // of every task in the pool
	rewound   map[ledger.TaskID]bool          // by branch
	detached  map[ledger.TaskID]bool          // by branch
	resume    map[ledger.TaskID]bool          // the tasks that a call retries if they have failed; see task.Step.Resume
	restart   map[ledger.TaskID]bool          // by branch
	resumable map[string]*candidate           // the owner's latest child that a call of this name retries, unless it is an effect
	evicted   ledger.TaskID                   // a task whose effects are no longer known
}

// A pool is cached, so that a large fan-out does not read it for each effect. It expires because a detached child can
// still create effects.
const (
	poolLifetime = 10 * time.Second
	maxPools     = 64
)

type poolKey struct {
	owner                   ledger.TaskID
	continuations, rewrites uint32
	epoch                   uint64 // with own: only for hiddenEffects
	own                     bool
}

type poolCache struct {
	mu      sync.Mutex
	pools   map[poolKey]*pool
	expires time.Time
}

func (c *poolCache) get(key poolKey) *pool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().After(c.expires) {
		c.pools = nil
	}
	return c.pools[key]
}

func (c *poolCache) put(key poolKey, p *pool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pools == nil || len(c.pools) >= maxPools {
		c.pools, c.expires = map[poolKey]*pool{}, time.Now().Add(poolLifetime)
	}
	c.pools[key] = p
}

func (s *Service) poolOf(ctx context.Context, id ledger.TaskID, summary *readResponse) (*pool, error) {
	key := poolKey{owner: id, continuations: summary.Continuations, rewrites: summary.Rewrites}
	if p := s.pools.get(key); p != nil {
		return p, nil
	}
	p := &pool{owner: id, byRequest: map[string][]*candidate{}, byName: map[string][]*candidate{}, below: map[ledger.TaskID][]*candidate{},
		branchOf: map[ledger.TaskID]ledger.TaskID{}, rewound: map[ledger.TaskID]bool{}, detached: map[ledger.TaskID]bool{},
		resume: map[ledger.TaskID]bool{}, restart: map[ledger.TaskID]bool{}, resumable: map[string]*candidate{}}
	for queue := []*candidate{{childRow: childRow{ID: id}}}; len(queue) > 0; queue = queue[1:] {
		rows, at, err := s.childrenOf(ctx, queue[0].ID)
		if isGone(err) {
			p.evicted = queue[0].ID
			continue
		}
		if err != nil {
			return nil, err
		}
		if err := s.followRetry(ctx, p, queue[0], &at); err != nil {
			return nil, err
		}
		next, err := p.add(queue[0], rows, &at)
		if err != nil {
			return nil, err
		}
		queue = append(queue, next...)
	}
	if err := s.indexWithoutKeys(ctx, p); err != nil {
		return nil, err
	}
	s.pools.put(key, p)
	return p, nil
}

// followRetry extends a retry to the failed children of a task in the pool, in case a new task replaces that one. It
// waits for a cancelled task's rollback, because its effects are about to be undone.
func (s *Service) followRetry(ctx context.Context, p *pool, c *candidate, at *readResponse) error {
	if !p.rewound[c.branch] {
		return nil
	}
	cancelling := !at.Finished && at.Undos > 0 && !c.Detached && at.Parent == c.parent && c.Open
	if at.State == "rolling_back" && c.Open || cancelling {
		if _, claimed, err := s.claimOn(ctx, p, c.branch); err != nil || claimed != nil {
			return err
		}
		return problem.StepUnreached.Errorf("task %s of an earlier run is being rolled back", c.ID)
	}
	if !p.resume[c.ID] && !at.Undone || !at.Finished || at.Seq == 0 {
		return nil
	}
	plan, err := s.tasks.RetryPlan(ctx, c.ID)
	if at.Undone { // nothing stands that could have replaced a failure
		plan.Children = plan.Attached
	}
	for _, id := range plan.Children {
		p.resume[id] = true
	}
	return err
}

// keyRequest identifies an effect by its key alone.
func keyRequest(action, target, key string) string { return action + "\x00" + target + "\x00" + key }

// indexWithoutKeys also lists the effects that have keys under their requests without them, and under their keys alone.
func (s *Service) indexWithoutKeys(ctx context.Context, p *pool) error {
	for _, list := range p.below {
		for _, c := range list {
			t, err := s.tasks.Task(ctx, c.ID.String(), 0)
			if err != nil && !isGone(err) {
				return err
			}
			if request := requestDigest(t.Action, t.Target, "", t.Input); err == nil && request != [32]byte(c.Request) {
				p.byRequest[string(request[:])] = append(p.byRequest[string(request[:])], c)
			}
			if key := givenKey(&t); key != "" && !stopped(&t) && s.protocol3() {
				key = keyRequest(t.Action, t.Target, key)
				p.byRequest[key] = append(p.byRequest[key], c)
			}
		}
	}
	return nil
}

// matching returns the candidates for a request. An effect also matches if only one of the two calls has a key.
func (p *pool) matching(request [32]byte, t *api.TaskSpec) []*candidate {
	list := slices.Clip(p.byRequest[string(request[:])])
	if t.IdempotencyKey != "" {
		request = requestDigest(t.Action, t.Target, "", t.Input)
		for _, c := range p.byRequest[string(request[:])] {
			if c.Effect && request == [32]byte(c.Request) {
				list = append(list, c)
			}
		}
		list = append(list, p.byRequest[keyRequest(t.Action, t.Target, t.IdempotencyKey)]...)
	}
	return list
}

// position matches the name of a map's item or of a repeated step, and the names of the steps inside them.
var position = regexp.MustCompile(`[/~][0-9]+(/|$)`)

// innermost returns a step's name without the steps around it, unless it is a position.
func innermost(name string) string {
	if position.MatchString(name) {
		return name
	}
	return name[strings.LastIndexByte(name, '/')+1:]
}

// family identifies the map or loop that a candidate belongs to.
func (c *candidate) family() string { return familyOf(c.parent, task.OriginalName(c.Name)) }

func familyOf(task ledger.TaskID, name string) string {
	return task.String() + withoutPositions(name)
}

// add adds the children of one task, and returns those whose own children are still to be read.
func (p *pool) add(parent *candidate, rows []childRow, at *readResponse) (next []*candidate, err error) {
	repeated := map[string]bool{} // first uses of a name
	for _, row := range rows {
		if name := task.OriginalName(row.Name); strings.Contains(name, "~2") {
			repeated[strings.ReplaceAll(name, "~2", "")] = true
		}
	}
	for _, row := range rows {
		name, direct := task.OriginalName(row.Name), parent.ID == p.owner
		if direct && !row.Unreached || row.ID == p.owner {
			continue
		}
		if row.ID.IsZero() {
			return nil, problem.StepUnreached.Errorf("the child of step %.80q of task %s is still being created", name, parent.ID)
		}
		c := &candidate{childRow: row, parent: parent.ID, parentPath: at.Path, parentRequest: parent.Request, branch: parent.branch,
			positional: repeated[name] || position.MatchString(name), belowPosition: parent.positional || parent.belowPosition}
		if direct {
			c.branch = c.ID
			p.rewound[c.ID] = p.rewound[c.ID] || c.Rewound
			p.detached[c.ID] = c.Detached
			p.resume[c.ID] = p.resume[c.ID] || c.Resume
			p.restart[c.ID] = p.restart[c.ID] || c.Restart
		} else {
			c.generation = parent.generation + at.Continuations
		}
		if direct && c.Resume && !c.Effect {
			p.resumable[name] = c
		}
		if direct || c.Effect {
			p.byRequest[string(c.Request)] = append(p.byRequest[string(c.Request)], c)
		}
		if c.Effect {
			p.byName[innermost(name)] = append(p.byName[innermost(name)], c)
			p.below[c.branch] = append(p.below[c.branch], c)
		}
		if _, seen := p.branchOf[c.ID]; !seen {
			p.branchOf[c.ID] = c.branch
			if !c.Effect {
				next = append(next, c)
			}
		}
	}
	return next, nil
}

// claim names the call that has taken over a candidate. The pool's owner stores it before that call's step is saved.
type claim struct {
	Task          ledger.TaskID `json:"task,omitzero"` // zero for the owner, so that the claim also holds in a fork
	Name          string        `json:"name"`
	Epoch         uint64        `json:"epoch"`
	Continuations uint32        `json:"continuations,omitempty"`
	Rewrites      uint32        `json:"rewrites,omitempty"`
}

// claimOn returns the claim on a candidate and its stored form, which is empty if there is none.
func (s *Service) claimOn(ctx context.Context, p *pool, id ledger.TaskID) (c claim, stored []byte, err error) {
	r, err := s.read(ctx, readRequest{ID: p.owner, Names: []string{task.ClaimName(id)}})
	if err != nil || len(r.Steps) == 0 || len(r.Steps[0].Value) == 0 {
		return c, nil, err
	}
	c.Task = p.owner
	err = json.Unmarshal(r.Steps[0].Value, &c)
	return c, r.Steps[0].Value, err
}

// stopped reports whether a task has ended without completing, and was not rolled back.
func stopped(t *api.Task) bool {
	return t.State == "failed" || t.State == "cancelled" || t.State == "timed_out"
}
