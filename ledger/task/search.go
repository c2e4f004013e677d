package task

import (
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Search selects tasks for [Tasks.Find]. A task must meet every condition; zero fields match all.
type Search struct {
	Fleet, Action, Target, Agent, Session string
	Customer                              string
	NoParent                              bool // only tasks without a parent
	States                                []shard.State
	Parent                                shard.TaskID
	Key                                   string   // idempotency key, in any fleet
	IDSuffix                              string   // an ID, or at least its last six characters
	Name                                  string   // an IDSuffix, Key, Action, Target, action:target, Agent or Session
	Hidden                                []string // fleets to omit
	Created, Finished                     TimeRange
	DeadLetters, RollbackFailed           bool
	Retrying                              bool // has an error, and is submitted, ready, assigned or running

	// Text is a condition without an index. It must not retain its arguments.
	Text func(err, description []byte) bool

	// KeyScopes has, by fleet, the scopes in which Key and Name are looked up too; see [shard.KeyScope].
	KeyScopes map[string][]string

	// Overlays is sorted by ID.
	Overlays []Overlay

	After, Before shard.TaskID // exclusive; zero: unbounded
	Descending    bool
	Limit         int // of one call; 0: none

	// Count, if set, receives the matches in place of the result.
	Count func(TaskTally)
}

// TaskTally is a number of similar tasks.
type TaskTally struct {
	Fleet      string
	State      shard.State
	DeadLetter bool
	Tasks      int
}

// Overlay is a lease or a release that only the shard's leader knows. A search applies it to a task that is neither
// finished nor running in the ledger.
type Overlay struct {
	ID    shard.TaskID
	State shard.State
	Agent string
	Error string // empty: unchanged
}

// TimeRange includes FromMillis and excludes ToMillis. A bound of 0 is absent.
type TimeRange struct{ FromMillis, ToMillis int64 }

func (r TimeRange) isSet() bool { return r != TimeRange{} }

func (r TimeRange) has(millis int64) bool {
	return millis >= r.FromMillis && (r.ToMillis == 0 || millis < r.ToMillis)
}

func (r TimeRange) overlaps(b timeBounds) bool {
	return !r.isSet() || b.set && r.has(max(b.first, min(r.FromMillis, b.last)))
}

func (r TimeRange) covers(b timeBounds) bool { return r.has(b.first) && r.has(b.last) }

func (s *Search) selectsState(state shard.State) bool {
	return (len(s.States) == 0 || slices.Contains(s.States, state)) && (!s.Finished.isSet() || state.Terminal())
}

func (s *Search) selectsStatus(x status) bool {
	if s.DeadLetters && x&statusDeadLetter == 0 {
		return false
	}
	return (!s.Retrying || x&statusRetrying != 0) && s.selectsState(x.state())
}

// SelectsFleet reports whether the tasks of a fleet can match.
func (s *Search) SelectsFleet(fleet string) bool {
	return (s.Fleet == "" || s.Fleet == fleet) && !slices.Contains(s.Hidden, fleet)
}

// matcher is the scanFilter that checks the conditions of a search which a [Query] lacks.
type matcher struct {
	*Search
	named    []shard.TaskID // the tasks whose key is Name
	examined int
	text     []byte // scratch
}

// candidate is the part of a task that entries and rows store differently.
type candidate struct {
	spec       *specView
	agent, err []byte
}

func (m *matcher) entry(e *entry) bool {
	var v specView
	r := wire.NewReader(e.spec)
	v.read(&r)
	m.text = append(append(m.text[:0], e.agent...), e.err...)
	return m.take(e, candidate{&v, m.text[:len(e.agent)], m.text[len(e.agent):]})
}

func (m *matcher) row(w *row) bool { return m.take(&w.e, candidate{&w.v, w.agent, w.err}) }

func (m *matcher) overlayOf(id shard.TaskID, state shard.State) *Overlay {
	if state.Terminal() || state == shard.StateRunning {
		return nil
	}
	if i, found := m.searchOverlays(id); found {
		return &m.Overlays[i]
	}
	return nil
}

func (m *matcher) searchOverlays(id shard.TaskID) (int, bool) {
	return slices.BinarySearchFunc(m.Overlays, id, func(o Overlay, id shard.TaskID) int { return o.ID.Compare(id) })
}

// take reports whether a task belongs in the result. It counts a match instead, if the search is a count.
func (m *matcher) take(e *entry, c candidate) bool {
	if len(m.Hidden) > 0 && !m.SelectsFleet(string(c.spec.fleet)) {
		return false
	}
	m.examined++
	s := e.status(len(c.err) > 0)
	if o := m.overlayOf(e.id, e.state); o != nil {
		c.agent = []byte(o.Agent)
		if o.Error != "" {
			c.err = []byte(o.Error)
		}
		s = openStatus(o.State, len(c.err) > 0)
	}
	switch {
	case !m.selectsStatus(s), !m.Created.has(e.created), !m.Finished.has(e.completed):
	case m.Agent != "" && m.Agent != string(c.agent):
	case m.IDSuffix != "" && !idHasSuffix(e.id, m.IDSuffix):
	case m.Name != "" && !m.hasName(e.id, c):
	case m.Text != nil && !m.Text(c.err, c.spec.description):
	case m.Count != nil:
		m.count(string(c.spec.fleet), s, 1)
	default:
		return true
	}
	return false
}

func (m *matcher) count(fleet string, s status, tasks int) {
	m.Count(TaskTally{fleet, s.state(), s&statusDeadLetter != 0, tasks})
}

func idHasSuffix(id shard.TaskID, suffix string) bool {
	text := wire.IDText(id)
	return len(suffix) >= shortIDChars && len(suffix) <= len(text) && string(text[len(text)-len(suffix):]) == suffix
}

func (m *matcher) namesID(id shard.TaskID) bool {
	return idHasSuffix(id, m.Name) || slices.Contains(m.named, id)
}

func (m *matcher) hasName(id shard.TaskID, c candidate) bool {
	related := m.Name == string(c.agent) || m.Name == string(c.spec.session)
	return related || m.namesID(id) || m.namesCapability(string(c.spec.action), string(c.spec.target))
}

func (m *matcher) namesCapability(action, target string) bool {
	if m.Name == target || ActionCovers(m.Name, action) {
		return true
	}
	namedAction, namedTarget, both := strings.Cut(m.Name, ":")
	return both && namedTarget == target && ActionCovers(namedAction, action)
}

// stub reports whether the row of a paged-out task must be read.
func (m *matcher) stub(x *stub) bool {
	b := x.Unpack()
	if m.overlayOf(b.ID, b.State) != nil {
		return true
	}
	s := openStatus(b.State, x.has(traitError))
	switch {
	case !m.selectsStatus(s), !m.SelectsFleet(b.Fleet), !m.Created.has(b.CreatedMillis):
	case m.Agent != "" && !x.mayHaveAgent(m.Agent):
	case m.IDSuffix != "" && !idHasSuffix(b.ID, m.IDSuffix):
	case m.Name != "" && !m.mayName(x):
	case m.countsByClass() && m.Action == "" && m.Target == "":
		m.examined++
		m.count(b.Fleet, s, 1)
	default:
		return true
	}
	return false
}

func (m *matcher) mayName(x *stub) bool {
	related := nameTag(m.Name) == x.session || x.mayHaveAgent(m.Name)
	part, _, _ := strings.Cut(m.Name, ":")
	return related || m.namesID(x.ID) || strings.Contains(x.shared.Capability, part)
}

// countsByClass reports whether the search is a count that depends only on a task's class, status and times.
func (s *Search) countsByClass() bool {
	named := len(s.Agent)+len(s.Session)+len(s.Customer)+len(s.IDSuffix)+len(s.Name) > 0 || !s.Parent.IsZero() || s.NoParent
	return s.Count != nil && s.Text == nil && !named
}

// tasksWithKey returns the sorted IDs of the tasks that have an idempotency key in the fleets of a search.
func (t *Tasks) tasksWithKey(s *Search, key string) (ids []shard.TaskID, err error) {
	fleets := []string{s.Fleet}
	if s.Fleet == "" {
		fleets = slices.Sorted(maps.Keys(t.StoredBytes()))
	}
	for _, fleet := range fleets {
		for _, scope := range append([]string{""}, s.KeyScopes[fleet]...) {
			task, found, err := t.PeekKey(fleet, scope+key)
			if err != nil {
				return nil, err
			}
			if found {
				ids = append(ids, task.ID)
			}
		}
	}
	slices.SortFunc(ids, shard.TaskID.Compare)
	return slices.Compact(ids), nil
}
