package crew

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/cmd/quorate/internal/git"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
)

const (
	// An agent that does not say when it can work again is paused for firstPause, and then twice as
	// long each time.
	firstPause = 30 * time.Second
	maxPause   = 30 * time.Minute
	// Up to lendersPerSlot tasks for each slot, and maxLenders in all, may wait for another change without
	// keeping a new task from starting. More would spend the budget on changes that only lengthen the queue.
	lendersPerSlot = 2
	maxLenders     = 16
)

// place is a worktree, and the port that its commands may use.
type place struct {
	name, dir string
	port      int
}

// id identifies the worktree among those of all hosts.
func (p place) id() string { return logins.Hostname() + ":" + p.dir }

// environ returns the environment of the commands in the worktree. It has none of the runner's credentials.
func (p place) environ(more ...string) []string {
	set := append([]string{"PWD=" + p.dir, "PORT=" + strconv.Itoa(p.port), "QUORATE_CREW=1", "QUORATE_CREW_SLOT=" + p.name}, more...)
	// Cargo compares only modification times, so in a shared directory it would test another worktree's build.
	for _, name := range []string{"CARGO_TARGET_DIR", "CARGO_BUILD_TARGET_DIR"} {
		if shared := os.Getenv(name); filepath.IsAbs(shared) {
			own := fmt.Sprintf("%s-%08x", p.name, crc32.ChecksumIEEE([]byte(p.dir)))
			set = append(set, name+"="+filepath.Join(shared, "quorate-crew", own))
		}
	}
	drop := []string{"QUORATE_TOKEN=", "QUORATE_TOKEN_FILE=", "QUORATE_TASK_KEY=", "QUORATE_CLUSTER_KEY", "QUORATE_TLS_KEY=", "QUORATE_TLS_CERT=", "QUORATE_TASK_ID=", "QUORATE_AGENT_ID="}
	for _, v := range set {
		drop = append(drop, v[:strings.IndexByte(v, '=')+1])
	}
	return append(slices.DeleteFunc(git.Environ(), func(v string) bool {
		return slices.ContainsFunc(drop, func(prefix string) bool { return strings.HasPrefix(v, prefix) })
	}), set...)
}

// account is an agent and the state of its login. The pool's lock guards it.
type account struct {
	Agent
	agentPause
	pause    time.Duration // the length of the last pause without a known end
	disabled bool
	streak   errorStreak
	evidence outageEvidence
}

// agentPause says until when an agent is not used, and why.
type agentPause struct {
	until  time.Time
	outage string // the agent's error; empty for a usage limit
}

func (a *account) usable() bool { return !a.disabled && !time.Now().Before(a.until) }

// slot is a worktree in which one agent works on one task at a time. The pool's lock guards its state.
type slot struct {
	place
	account *account
	busy    bool
	wanted  int // tasks that wait for it, because their conversations are here
	lenders int // tasks in the merge queue that may return to it
}

// pool assigns slots to tasks.
type pool struct {
	slots      []*slot
	accounts   map[string]*account
	mergePlace place
	pushPlace  place // for the hooks that check a task's branch before it is pushed

	mu      sync.Mutex
	changed chan struct{} // closed and replaced after each change
}

// errNoAgent means that every agent is paused or disabled.
var errNoAgent = errors.New("no agent can work now")

func newPool(home string, agents []Agent) (*pool, error) {
	p := &pool{accounts: map[string]*account{}, changed: make(chan struct{})}
	newPlace := func(name string) place { return place{name: name, dir: filepath.Join(home, name)} }
	p.mergePlace = newPlace("merge")
	p.pushPlace = newPlace("push")
	places := []*place{&p.mergePlace, &p.pushPlace}
	for _, a := range agents {
		p.accounts[a.Name] = &account{Agent: a}
	}
	for n, added := 1, true; added; n++ { // the agents alternate, so that a short backlog uses all of them
		added = false
		for _, a := range agents {
			if n <= a.Slots {
				s := &slot{place: newPlace(fmt.Sprintf("%s-%d", a.Name, n)), account: p.accounts[a.Name]}
				p.slots, places, added = append(p.slots, s), append(places, &s.place), true
			}
		}
	}
	for _, at := range places {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, fmt.Errorf("cannot find a free port for %s: %w", at.name, err)
		}
		defer l.Close() // kept until all ports are chosen, so that they differ
		at.port = l.Addr().(*net.TCPAddr).Port
	}
	return p, nil
}

// change calls f with the lock held, and wakes the tasks that wait for a slot.
func (p *pool) change(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
	close(p.changed)
	p.changed = make(chan struct{})
}

// capacity returns the number of slots whose agents can work now, plus the tasks that have lent out theirs.
func (p *pool) capacity() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	var usable, lenders int
	for _, s := range p.slots {
		lenders += s.lenders
		if s.account.usable() {
			usable++
		}
	}
	return usable + min(lenders, usable*lendersPerSlot, maxLenders)
}

// acquire waits for the slot whose worktree has the given ID, if its agent can work, and otherwise for any slot.
func (p *pool) acquire(ctx context.Context, id string) (*slot, error) {
	var own *slot
	if i := slices.IndexFunc(p.slots, func(s *slot) bool { return s.id() == id }); i >= 0 {
		own = p.slots[i]
		p.change(func() { own.wanted++ })
		defer p.change(func() { own.wanted-- })
	}
	for {
		s, changed, err := p.take(own)
		if s != nil || err != nil {
			return s, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (p *pool) take(own *slot) (_ *slot, changed <-chan struct{}, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	err = errNoAgent
	var best *slot
	for _, s := range p.slots {
		if !s.account.usable() || own != nil && own.account.usable() && s != own {
			continue
		}
		err = nil
		free := !s.busy && (s == own || s.wanted == 0)
		if free && (best == nil || s.lenders < best.lenders) {
			best = s
		}
	}
	if best != nil {
		best.busy = true
	}
	return best, p.changed, err
}

// nextChange returns a channel that the next change closes, such as the release of a slot.
func (p *pool) nextChange() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.changed
}

func (p *pool) release(s *slot) { p.change(func() { s.busy = false }) }

// pauseOf returns the pause of a, or zero if it can work now.
func (p *pool) pauseOf(a *account) agentPause {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Now().Before(a.until) {
		return a.agentPause
	}
	return agentPause{}
}

// shortestPause returns the pause that ends first among the agents with a slot, or zero if all are disabled.
func (p *pool) shortestPause() (first agentPause) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.slots {
		if a := s.account; !a.disabled && (first.until.IsZero() || a.until.Before(first.until)) {
			first = a.agentPause
		}
	}
	return first
}

// pause stops using a until its usage limit resets, and returns the end of the pause.
func (p *pool) pause(a *account, resetsAt time.Time) time.Time {
	return p.extendPause(a, agentPause{until: resetsAt}, firstPause, maxPause)
}

// pauseForOutage stops using a because its provider seems to be down, and returns the end of the pause.
func (p *pool) pauseForOutage(a *account, shortest time.Duration, reason string) time.Time {
	return p.extendPause(a, agentPause{outage: reason}, shortest, maxOutagePause)
}

// extendPause applies next, with a growing delay if its end is unknown or has passed.
func (p *pool) extendPause(a *account, next agentPause, shortest, longest time.Duration) (end time.Time) {
	p.change(func() {
		if now := time.Now(); !next.until.After(now) && !a.until.After(now) {
			a.pause = min(max(2*a.pause, shortest), longest)
			next.until = now.Add(a.pause)
		}
		if next.until.After(a.until) {
			a.agentPause = next
		}
		end = a.until
	})
	if d := time.Until(end); d > 0 {
		time.AfterFunc(d, func() { p.change(func() {}) })
	}
	return end
}

// disable stops using a for the rest of the run. It reports whether any agent with a slot is left.
func (p *pool) disable(a *account) (left bool) {
	p.change(func() {
		a.disabled = true
		left = slices.ContainsFunc(p.slots, func(s *slot) bool { return !s.account.disabled })
	})
	return left
}

// succeeded notes that a has finished a turn.
func (p *pool) succeeded(a *account) { p.change(a.resetBackoff) }

func (a *account) resetBackoff() {
	a.pause = 0
	a.streak = errorStreak{}
}

// classify notes that a turn of a has ended, and returns the cause of its error in view of a's other turns.
func (p *pool) classify(a *account, task string, out driver.Outcome, start time.Time) driver.Cause {
	p.mu.Lock()
	defer p.mu.Unlock()
	return a.evidence.add(task, out, start, time.Now())
}

// failed notes that a turn of a has ended with an error, and returns how the task continues.
func (p *pool) failed(a *account, task string, out driver.Outcome) (action errorAction) {
	p.change(func() { action = a.streak.add(task, out, time.Now(), a.until) })
	return action
}

// forgetErrors removes a task that has failed permanently from a's streak, so that a later outage is judged afresh.
func (p *pool) forgetErrors(a *account, task string) {
	p.change(func() {
		delete(a.evidence.failing, task)
		delete(a.streak.causes, task)
		if len(a.streak.causes) == 0 {
			a.resetBackoff()
		}
	})
}

func (p *pool) canWork(a *account) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return a.usable()
}
