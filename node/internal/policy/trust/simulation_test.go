package trust

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

const (
	simCapability = "solve:it"
	simRetries    = 3
	badVersion    = "bad"
)

// world is a fleet that requires a certificate and evidence. It has the real control shard and tallies; only the
// queue and the agents are simulated.
type world struct {
	*Tallies
	t      *testing.T
	c      *ledger.Control
	now    int64
	index  uint64
	agents []simAgent
	queue  []simTask
}

type simAgent struct{ id, name, version string }

type simTask struct {
	id              ledger.TaskID
	hard, malformed bool
	attempts        int
	due             int64
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, c: ledger.NewControl(nil, func([]byte) {}), now: dayMillis}
	w.Tallies = NewTallies(func() int64 { return w.now })
	w.apply(&ledger.ClusterInit{Name: "q", Shards: 2})
	w.apply(&ledger.Format{Version: ledger.Format4})
	w.apply(&ledger.TalliesImport{Upto: []uint64{0, 0}})
	return w
}

func (w *world) apply(cmd ledger.Command) {
	w.index++
	if o, _ := w.c.Apply(ledger.At{Index: w.index, TimeMillis: w.now}, cmd.Append(nil), nil); o.Code != ledger.OK {
		w.t.Fatalf("%T: %+v", cmd, o)
	}
	w.load(w.c)
}

// start registers a replica under a new ID. If minScore is set, it also passes a test.
func (w *world) start(name, version string, minScore float64) simAgent {
	id := fmt.Sprint(name, "-", w.index)
	w.apply(&ledger.AgentRegister{ID: id, Capabilities: []ledger.CapabilitySpec{{Action: "solve", Target: "it"}},
		Manifest: fmt.Appendf(nil, `{"deployment":"prod/%s","version":%q}`, name, version)})
	a, _ := w.c.Agent(id)
	if minScore > 0 {
		w.apply(&ledger.CertifyVersion{
			Certify: ledger.Certify{Agent: id, Incarnation: a.Incarnation, Tier: ledger.TierCertified, LifeMillis: 365 * dayMillis},
			Eval:    ledger.EvalResult{Capability: simCapability, Set: "set", Correct: 20, Cases: 20, MinScore: uint32(minScore * ledger.FullScore)}})
	}
	w.register(w.c, &a)
	return simAgent{id, name, version}
}

func (w *world) restart(i int, version string, minScore float64) {
	w.apply(&ledger.AgentDeregister{ID: w.agents[i].id})
	w.agents[i] = w.start(w.agents[i].name, version, minScore)
}

func (w *world) newTask() ledger.TaskID {
	w.index++
	return ledger.NewTaskID(1, 1, w.index)
}

func (w *world) end(agent string, id ledger.TaskID, state ledger.State, said ledger.Said) {
	w.index++
	w.now++
	e := ledger.Event{Brief: ledger.Brief{ID: id, Capability: simCapability, State: state}, Index: w.index, Agent: agent, Settled: true, Said: said, Millis: w.now}
	events := []ledger.Event{e}
	if said == ledger.SaidWrong { // the completion precedes its verdict
		events[0].Said = ledger.SaidNothing
		events = append(events, e)
	}
	w.Applied(events)
}

// month is one run of the simulation.
type month struct {
	*world
	rng  *rand.Rand
	rate float64 // the certified share of correct answers, which honest versions have exactly
	flaw int     // of the bad release: it fails, is always wrong, is wrong for two thirds of the tasks, or refuses all

	outageEnd    int64
	resumed      bool
	longestStall int64
	badTasks     int
	stopped      bool
	revoked      map[string]bool // honest deployments
}

// takes reports whether an agent gets a task now.
func (m *month) takes(a simAgent) bool {
	s, certified := m.Suspension(a.id), m.c.TierOf(a.id, m.now) == ledger.TierCertified
	if a.version == badVersion && (!certified || s.Bars(simCapability)) {
		m.stopped = true
	}
	// The bad release's tasks are approved, or it would get none.
	if !certified || a.version != badVersion && !m.Proves(a.id, simCapability, 20, api.ReliableScore, m.now) {
		return false
	}
	if s.Bars(simCapability) {
		if s.TrialAt > m.now {
			return false
		}
		m.StartTrial(a.id)
	}
	return true
}

func (m *month) attempt(a simAgent, task simTask) {
	bad, rate := a.version == badVersion, m.rate
	if bad {
		rate = []float64{0, 0, 1. / 3, 0}[m.flaw]
		if !m.stopped && task.attempts == 0 {
			m.badTasks++
		}
	}
	fails := task.hard || m.now < m.outageEnd || bad && m.flaw == 0
	switch {
	case task.malformed || bad && m.flaw == 3:
		m.end(a.id, task.id, ledger.StateFailed, ledger.SaidDeclined)
	case fails && task.attempts == simRetries:
		m.end(a.id, task.id, ledger.StateFailed, ledger.SaidNothing)
	case fails:
		m.end(a.id, task.id, ledger.StateSubmitted, ledger.SaidNothing)
		task.due = m.now + 1000<<task.attempts
		task.attempts++
		m.queue = append(m.queue, task)
	case m.rng.Float64() < rate:
		m.end(a.id, task.id, ledger.StateCompleted, ledger.SaidNothing)
		m.resumed = true
	default:
		m.end(a.id, task.id, ledger.StateCompleted, ledger.SaidWrong)
		if x, _ := m.c.Certificate(a.id); m.Refutation(a.id, x.Tested.Version, x.Results(), m.now) != "" {
			m.apply(&ledger.CertificateEnd{Agent: a.id, Reason: "wrong answers"})
			if !bad {
				m.revoked[a.name] = true
			}
		}
	}
}

// work submits one task a second, and runs until the queue is empty or ten more minutes have passed.
func (m *month) work(tasks int) {
	for second := 0; second < tasks || len(m.queue) > 0 && second < tasks+600; second++ {
		m.now += 1000
		if second < tasks {
			m.queue = append(m.queue, simTask{id: m.newTask(), hard: m.rng.IntN(20) == 0, malformed: m.rng.IntN(50) == 0})
		}
		first := m.rng.IntN(len(m.agents))
		for k := range m.agents {
			a := m.agents[(first+k)%len(m.agents)]
			if i := slices.IndexFunc(m.queue, func(x simTask) bool { return x.due <= m.now }); i >= 0 && m.takes(a) {
				task := m.queue[i]
				m.queue = slices.Delete(m.queue, i, i+1)
				m.attempt(a, task)
			}
		}
		if !m.resumed {
			m.longestStall = max(m.longestStall, m.now-m.outageEnd)
		}
	}
	if batch := m.batch(1); batch != nil {
		m.apply(batch)
	}
}

// release deploys the bad version to the first deployment, and rolls it back.
func (m *month) release(replicas int) {
	for i := range replicas {
		m.restart(i, badVersion, m.rate)
	}
	for i := 0; i < 30 && !m.stopped; i++ {
		m.work(10)
	}
	for i := range replicas {
		m.restart(i, "1", 0)
	}
	if a := m.agents[0]; !m.revoked[a.name] && m.c.TierOf(a.id, m.now) != ledger.TierCertified {
		m.t.Error("the rollback did not restore the certificate")
	}
}

func (m *month) run(deployments, replicas, tasksPerDay int) {
	for i := range deployments * replicas {
		m.agents = append(m.agents, m.start(fmt.Sprint("d", i/replicas), "1", m.rate))
		for range 20 {
			m.end(m.agents[i].id, m.newTask(), ledger.StateCompleted, ledger.SaidNothing)
		}
	}
	releaseDay := m.rng.IntN(30)
	for day := range 30 {
		m.now += dayMillis
		m.restart(m.rng.IntN(len(m.agents)), "1", 0)
		m.work(tasksPerDay)
		if m.rng.IntN(7) == 0 {
			seconds := 10 + m.rng.IntN(170)
			m.outageEnd, m.resumed = m.now+int64(seconds)*1000, false
			m.work(seconds + 70)
		}
		if day == releaseDay {
			m.release(replicas)
		}
	}
}

func TestMonthOfAFleet(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates 200 months")
	}
	const seeds, tasksPerDay = 200, 300
	honest, revoked, stopped, stall := 0, 0, 0, int64(0)
	for seed := range uint64(seeds) {
		rng := rand.New(rand.NewPCG(seed, 0))
		m := &month{world: newWorld(t), rng: rng, rate: []float64{.8, .9, .95}[rng.IntN(3)], flaw: rng.IntN(4), resumed: true, revoked: map[string]bool{}}
		deployments := 1 + rng.IntN(3)
		m.run(deployments, 1+rng.IntN(3), tasksPerDay)
		honest, revoked, stall = honest+deployments, revoked+len(m.revoked), max(stall, m.longestStall)
		if m.stopped && m.badTasks <= 30 {
			stopped++
		}
		if m.longestStall > 60_000 {
			t.Errorf("seed %d: work resumed %d s after an outage", seed, m.longestStall/1000)
		}
	}
	t.Logf("%d of %d honest deployments revoked; work resumed within %d s; bad release stopped within 30 tasks in %d of %d seeds", revoked, honest, stall/1000, stopped, seeds)
	if 100*revoked > honest || 100*stopped < 95*seeds {
		t.Fail()
	}
}

func TestFailuresAreComparedWithPeers(t *testing.T) {
	w := newWorld(t)
	a, b := w.start("a", "1", .9).id, w.start("b", "1", .9).id
	for _, last := range []ledger.State{ledger.StateFailed, ledger.StateCompleted} { // only the second task counts, and once
		id := w.newTask()
		for _, agent := range []string{a, b, a} {
			w.end(agent, id, ledger.StateReady, ledger.SaidNothing)
		}
		w.end(b, id, last, ledger.SaidNothing)
	}
	for range maxRun - 1 {
		w.end(b, w.newTask(), ledger.StateFailed, ledger.SaidDeclined)
	}
	if x, y := w.Record(a, w.now).Overall(), w.Record(b, w.now).Overall(); x != (Weights{0, 1}) || y != (Weights{1, 0}) || w.Suspension(b).Bars(simCapability) {
		t.Errorf("a has %+v and b %+v, %+v", x, y, w.Suspension(b))
	}
}

func TestSuspensionSurvivesARestart(t *testing.T) {
	w := newWorld(t)
	w.agents = []simAgent{w.start("a", "1", 0)}
	for range api.RestAfter {
		w.end(w.agents[0].id, w.newTask(), ledger.StateReady, ledger.SaidNothing)
	}
	w.restart(0, "1", 0)
	id := w.agents[0].id
	for _, pause := range []int64{firstPauseMillis, 10_000, 20_000, longestPauseMillis, longestPauseMillis} {
		if s := w.Suspension(id); s == nil || s.TrialAt != w.now+pause {
			t.Fatalf("%+v, want a pause of %d ms", s, pause)
		}
		w.now += pause
		w.SetSubstitutes(id, Substitutes{Covered: []string{simCapability}, Completed: w.now})
		w.StartTrial(id)
	}
	if w.Suspension(w.start("a", "2", 0).id) != nil {
		t.Error("another version is suspended too")
	}
}
