package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// The callback model runs a workflow with one callback on a real ledger, like the growth model. Calls of its URLs are
// delayed and repeated, while the workflow is retried from any step, forked and continued.

const callbackRounds = 300

// callbackSteps are the steps of the workflow, in order. The callback's function is "job".
var callbackSteps = []string{"plan", "job" + task.CallbackSuffix, "job/send", "job", "later"}

// callbackURL is a saved ticket.
type callbackURL struct {
	first     uint32
	signal    string
	started   bool     // the function has started a job with it
	delivered []string // the acknowledged bodies
}

type callbackModel struct {
	*sim
	group   *growthShard
	id      ledger.TaskID
	epoch   uint64
	url     *callbackURL // nil while the task has no ticket
	transit []*task.CallbackSignal

	continuations uint32
}

func (s *sim) runCallbacks() {
	m := &callbackModel{sim: s, group: newGrowthShard(1, 0, nil), id: ledger.NewTaskID(1, 1, 0), epoch: 1}
	m.apply(&ledger.Format{Version: ledger.FormatNow})
	m.apply(callbackTask(m.id))
	for range callbackRounds {
		s.now++
		switch choice := s.rng.IntN(40); {
		case choice < 14:
			m.saveNextStep()
		case choice < 24:
			m.call()
		case choice < 35:
			m.deliver()
		case choice < 38:
			m.retry()
		case choice < 39:
			m.fork()
		default:
			m.apply(&task.Continue{Claim: m.claim(), Input: []byte("1")})
			m.continuations++
			m.epoch++
		}
		m.checkSignals()
	}
}

func callbackTask(id ledger.TaskID) *task.Submit {
	return &task.Submit{ID: id, Spec: task.Spec{Fleet: "f", Action: "sim", Target: "callback", LeaseMillis: 1000, Guarantee: ledger.AtLeastOnce}}
}

func (m *callbackModel) claim() task.Claim {
	return task.Claim{ID: m.id, Agent: "a", Epoch: m.epoch, Node: "n1"}
}

// apply commits a command that must succeed.
func (m *callbackModel) apply(c ledger.Command) {
	m.tracef("%T %+v", c, c)
	if o := m.group.commit(c); o.Code != ledger.OK {
		m.failf("%T is rejected: %v %s", c, o.Code, o.Detail)
	}
}

func (m *callbackModel) stepsOf(id ledger.TaskID, names ...string) task.StepPage {
	page, err := m.group.leader.Steps(task.StepQuery{ID: id, Names: names})
	if err != nil {
		m.failf("read the steps of task %s: %v", id, err)
	}
	return page
}

func (m *callbackModel) has(id ledger.TaskID, name string) bool {
	return len(m.stepsOf(id, name).Steps) > 0
}

func (m *callbackModel) saveNextStep() {
	next := slices.IndexFunc(callbackSteps, func(name string) bool { return !m.has(m.id, name) })
	if next < 0 {
		return
	}
	name := callbackSteps[next]
	m.apply(&task.SaveSteps{Claim: m.claim(), Steps: []task.NewStep{{Name: name, Kind: task.StepValue, Value: []byte("1")}}})
	switch name {
	case "job" + task.CallbackSuffix:
		m.url = &callbackURL{first: m.stepsOf(m.id, name).Steps[0].First, signal: fmt.Sprint("job@", m.now)}
	case "job/send":
		if m.url.started {
			m.failf("a second job starts under the URL of signal %s", m.url.signal)
		}
		m.url.started = true
	}
}

// call sends a body to the present URL.
func (m *callbackModel) call() {
	if m.url != nil {
		body := fmt.Sprint(m.rng.IntN(6))
		m.transit = append(m.transit, &task.CallbackSignal{ID: m.id, Step: "job" + task.CallbackSuffix, First: m.url.first, Name: m.url.signal, Key: body, Value: []byte(body)})
	}
}

// deliver applies one call, and sometimes leaves it to be applied again.
func (m *callbackModel) deliver() {
	if len(m.transit) == 0 {
		return
	}
	i := m.rng.IntN(len(m.transit))
	c := m.transit[i]
	if !m.chance(4) {
		m.transit = slices.Delete(m.transit, i, i+1)
	}
	want := ledger.NotFound
	if m.url != nil && m.url.signal == c.Name {
		want = ledger.OK
	}
	if o := m.group.commit(c); o.Code != want {
		m.failf("a call of %s has the outcome %v, want %v", c.Name, o.Code, want)
	}
	if want == ledger.OK && !slices.Contains(m.url.delivered, c.Key) {
		m.url.delivered = append(m.url.delivered, c.Key)
	}
}

// savedStep returns a random step of the workflow, or "" if the task lacks it.
func (m *callbackModel) savedStep() string {
	name := callbackSteps[m.rng.IntN(len(callbackSteps))]
	if !m.has(m.id, name) {
		return ""
	}
	return name
}

func (m *callbackModel) retry() {
	m.apply(&task.Cancel{ID: m.id})
	if from := m.savedStep(); from != "" {
		m.apply(&task.RetryFrom{Retry: task.Retry{ID: m.id}, Step: from})
	} else {
		m.apply(&task.Retry{ID: m.id})
	}
	m.epoch++
}

// fork checks that a copy never runs the function with the original's URL.
func (m *callbackModel) fork() {
	id := ledger.NewTaskID(1, 2, uint64(m.now))
	m.apply(&task.Fork{Source: m.id, Continuations: m.continuations, Step: m.savedStep(), Task: callbackTask(id).Append(nil)})
	if hasTicket := m.has(id, "job"+task.CallbackSuffix); hasTicket != m.has(id, "job") {
		m.failf("fork %s has only one of the ticket (%v) and its function", id, hasTicket)
	}
}

// checkSignals checks that the task has exactly the acknowledged calls of its present URL.
func (m *callbackModel) checkSignals() {
	if !m.has(m.id, "job"+task.CallbackSuffix) {
		m.url = nil
	}
	var got, want []string
	if m.url != nil {
		for i, body := range m.url.delivered {
			want = append(want, fmt.Sprintf("%s#%d=%s", m.url.signal, i+1, body))
		}
	}
	page := m.stepsOf(m.id)
	for _, s := range page.Steps {
		if s.Kind == task.StepSignal {
			got = append(got, s.Name+"="+string(s.Value))
		}
	}
	m.checks.Checked(ruleCallbacks)
	if !slices.Equal(got, want) || int(page.Unread) != len(want) {
		m.failf("the task has the signals [%s], of which %d count as unread; want [%s]", strings.Join(got, " "), page.Unread, strings.Join(want, " "))
	}
}
