package sim

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	mrand "math/rand/v2"
	"slices"
	"strings"
	"sync"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/quorate/quorate/chaos/internal/tally"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/raftstore"
)

// Config configures a run. The seed determines everything else: the nodes, shards, state machine
// and fault rates.
type Config struct {
	Seed  uint64
	Steps int       // length of the fault phase; default DefaultSteps
	Plant Plant     // optional bug to plant
	Trace io.Writer // optional; receives one line per event
}

// DefaultSteps is the default length of the fault phase, about 80 election timeouts.
const DefaultSteps = 2000

// Stats counts the events of one or more runs.
type Stats struct {
	Steps, Messages, Entries, Acknowledged, Reads          int
	Elections, Crashes, Checkpoints, Installs, Comparisons int
	Changes                                                int // membership changes
	Damages, Copies                                        int // damaged logs; disks replaced by older copies
	Handoffs                                               int // accepted task handoffs
	TaskSteps                                              int // saved values, signals and files
	Leaderships, Letters                                   int // fleet leaderships; accepted messages
	LimitedStarts                                          int // leases of tasks under a limit
	LargeInputs, LargeResults                              int // payloads that were read back and compared
}

func (s *Stats) add(o Stats) {
	s.Steps += o.Steps
	s.Messages += o.Messages
	s.Entries += o.Entries
	s.Acknowledged += o.Acknowledged
	s.Reads += o.Reads
	s.Elections += o.Elections
	s.Crashes += o.Crashes
	s.Checkpoints += o.Checkpoints
	s.Installs += o.Installs
	s.Comparisons += o.Comparisons
	s.Changes += o.Changes
	s.Damages += o.Damages
	s.Copies += o.Copies
	s.Handoffs += o.Handoffs
	s.Leaderships += o.Leaderships
	s.Letters += o.Letters
	s.TaskSteps += o.TaskSteps
	s.LimitedStarts += o.LimitedStarts
	s.LargeInputs += o.LargeInputs
	s.LargeResults += o.LargeResults
}

// Failure describes an invariant violation and how to reproduce it.
type Failure struct {
	Seed  uint64
	Plant Plant
	Steps int // Config.Steps, if not the default
	Step  int
	What  string
}

func (f *Failure) Error() string {
	return fmt.Sprintf("seed %d, step %d: %s\nreplay: %s", f.Seed, f.Step, f.What, f.Replay())
}

// Replay returns the command that reproduces the run.
func (f *Failure) Replay() string {
	cmd := fmt.Sprintf("quorate chaos sim --seed %d --trace", f.Seed)
	if f.Steps != 0 {
		cmd += fmt.Sprintf(" --steps %d", f.Steps)
	}
	if f.Plant != PlantNone {
		cmd += " --plant " + string(f.Plant)
	}
	return cmd
}

// violation is the panic value that aborts a run.
type violation struct{ *Failure }

// sim is the state of one run.
type sim struct {
	seed        uint64
	plant       Plant
	trace       io.Writer
	rng         *mrand.Rand
	diskRNG     *mrand.Rand // separate stream for disk faults, so that they do not perturb rng
	now         int
	shards      int
	ledger      bool
	control     bool // when simulating the ledger, use the control shard instead of task shards
	limits      bool // when simulating the ledger, run only tasks under a limit
	nodes       []*node
	net         *network
	check       *checker
	todo        []deferred
	removed     []*replica // removed from their shard, not yet deleted
	initialConf *pb.ConfState
	retain      uint64
	repair      int // a stopped node restarts with probability 1/repair per step

	ops            map[string]*op
	opNo           int
	ids            []ledger.TaskID
	reservationIDs []ledger.TaskID // reservation IDs
	messages       []string        // message IDs
	shard          int             // shard of the command being generated
	faultsOff      bool
	readBurstUntil int // clients read heavily until this step
	isolateAt      int // step at which a leader is isolated
	rates          rates
	stats          Stats
	checks         *tally.Tally
}

// deferred is deferred work for a replica. The work is dropped if the node crashes before it runs.
type deferred struct {
	due int
	r   *replica
	fn  func()
}

// op tracks one client command.
type op struct {
	n, shard    int
	floor       uint64 // highest index acknowledged or read before the proposal
	index       uint64 // index at which it was applied
	responded   bool
	rejected    bool
	node        *node
	incarnation int
}

// rates holds event frequencies per 10,000 steps.
type rates struct {
	crash, cut, heal, transfer, checkpoint, stall, change, propose, read int
	damage, copies                                                       int // damage is per 10,000 node starts
	failedSync                                                           int
}

func (s *sim) failf(format string, args ...any) {
	panic(violation{&Failure{Seed: s.seed, Plant: s.plant, Step: s.now, What: fmt.Sprintf(format, args...)}})
}

func (s *sim) tracef(format string, args ...any) {
	if s.trace != nil {
		fmt.Fprintf(s.trace, "%5d "+format+"\n", append([]any{s.now}, args...)...)
	}
}

// chance returns true with probability 1/n.
func (s *sim) chance(n int) bool { return s.rng.IntN(n) == 0 }

// event returns true with probability rate/10,000.
func (s *sim) event(rate int) bool { return s.rng.IntN(10_000) < rate }

// millis returns the simulated time.
func (s *sim) millis() int64 { return 1_790_000_000_000 + int64(s.now)*10 }

func sorted[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

// seeded serializes runs, because each run replaces crypto/rand.Reader. Replacing that reader is the only
// way to seed raft's random election timeouts.
var seeded sync.Mutex

// Run simulates one seed. Any error is a *Failure. Run replaces crypto/rand.Reader with a seeded
// source, so the process must not generate secrets while it runs.
func Run(cfg Config) (Stats, error) { return runCounted(cfg, newTally()) }

// runCounted is like Run, and adds the checks of each rule to a tally.
func runCounted(cfg Config, checks *tally.Tally) (stats Stats, err error) {
	seeded.Lock()
	defer seeded.Unlock()
	var key [32]byte
	copy(key[:], fmt.Sprintf("%032d", cfg.Seed))
	was := rand.Reader
	rand.Reader = mrand.NewChaCha8(key)
	defer func() { rand.Reader = was }()
	cfg.Steps = cmp.Or(cfg.Steps, DefaultSteps)
	s := newSim(cfg)
	s.checks = checks
	defer func() {
		stats = s.stats
		stats.Steps = s.now
		if p := recover(); p != nil {
			v, ok := p.(violation)
			if !ok {
				panic(p)
			}
			if cfg.Steps != DefaultSteps {
				v.Steps = cfg.Steps
			}
			err = v.Failure
		}
	}()
	growthOnly := slices.Contains(growthPlants, cfg.Plant)
	if !growthOnly {
		s.run(cfg.Steps)
	}
	if growthOnly || cfg.Plant == PlantNone && cfg.Seed%12 == 1 {
		s.runGrowth()
	}
	if cfg.Plant == PlantNone && cfg.Seed%12 == 5 {
		s.runCallbacks()
	}
	return stats, nil
}

// diskStream selects the random stream for disk faults. With this value, TestShortRuns' seeds have none.
const diskStream = 17

func newSim(cfg Config) *sim {
	s := &sim{checks: newTally(), seed: cfg.Seed, plant: cfg.Plant, trace: cfg.Trace, rng: mrand.New(mrand.NewPCG(cfg.Seed, 7)), diskRNG: mrand.New(mrand.NewPCG(cfg.Seed, diskStream)), ops: map[string]*op{}}
	s.shards = 1 + s.rng.IntN(2)
	s.ledger = s.chance(6) && cfg.Plant == PlantNone || slices.Contains([]Plant{PlantTwoHolders, PlantLeaderHurried, PlantMailForgotten, PlantStepForgotten}, cfg.Plant)
	s.control = s.ledger && cfg.Plant == PlantNone && cfg.Seed%6 == 0 || cfg.Plant == PlantLeaderHurried
	if s.limits = !s.ledger && cfg.Plant == PlantNone && cfg.Seed%12 == 7 || cfg.Plant == PlantSlotFreedEarly; s.limits {
		s.ledger = true
	}
	n := []int{1, 2, 3, 3, 3, 3, 3, 3, 4, 5, 5}[s.rng.IntN(11)]
	s.retain, s.repair = 1+s.rng.Uint64N(10), 2+s.rng.IntN(200)
	s.check = newChecker(s)
	s.net = &network{s: s, cut: map[[2]uint64]bool{}, splits: s.chance(2)}
	// Disable each kind of fault for some seeds, because one fault can mask a bug that another
	// exposes.
	some := func(rate int) int {
		if s.chance(3) {
			return 0
		}
		return 1 + s.rng.IntN(rate)
	}
	s.net.lose, s.net.duplicate, s.net.longDelay = some(150), some(150), some(200)
	s.rates = rates{crash: some(120), cut: some(100), heal: 50 + s.rng.IntN(200), transfer: some(60), checkpoint: 50 + some(1000),
		stall: some(60), change: some(150), propose: 1000 + some(4000), read: 300 + some(3000)}
	if s.diskRNG.IntN(2) == 0 {
		s.chooseDiskFaults(cfg.Plant)
	}
	if cfg.Plant != PlantNone && cfg.Plant != PlantTombForgotten {
		s.rates.change = 0 // these bugs need no membership changes
	}
	conf := &pb.ConfState{}
	s.initialConf = conf
	spare := 0 // nodes that begin without a replica
	if s.rates.change > 0 {
		spare = s.rng.IntN(3)
	}
	for id := uint64(1); id <= uint64(n); id++ {
		conf.Voters = append(conf.Voters, id)
	}
	for id := uint64(1); id <= uint64(n+spare); id++ {
		nd := &node{sim: s, id: id, disk: newDisk(s.rng, cfg.Plant), skew: s.rng.Int64N(2000) - 1000, context: map[uint32][]byte{}, lostUpTo: map[uint32]logPosition{}}
		for shard := range s.shards {
			if id <= uint64(n) {
				nd.disk.format(uint32(shard), conf)
			}
		}
		s.nodes = append(s.nodes, nd)
	}
	s.tracef("%d nodes, %d shards, ledger %v, rates %+v, lose %d repeat %d linger %d", n, s.shards, s.ledger, s.rates, s.net.lose, s.net.duplicate, s.net.longDelay)
	return s
}

func (s *sim) run(steps int) {
	for _, n := range s.nodes {
		n.start()
	}
	for s.now < steps {
		s.step()
	}
	s.settle()
}

// step advances the simulation by one step.
func (s *sim) step() {
	s.now++
	s.net.deliver()
	s.work()
	for _, n := range s.nodes {
		if n.up && s.chance(2) {
			n.do(n.syncSome)
		}
		if n.up && n.paused <= s.now && s.chance(4) {
			n.do(n.tick)
		}
		if s.rates.copies > 0 && n.up && n.paused <= s.now && s.diskRNG.IntN(positionReportInterval) == 0 {
			s.reportPosition(n)
		}
	}
	if !s.faultsOff {
		s.faults()
	}
	if s.event(s.rates.propose) {
		s.propose()
	}
	if s.event(s.rates.read) || s.now < s.readBurstUntil && s.chance(8) {
		s.read()
	}
}

func (n *node) tick() {
	for _, shard := range sorted(n.replicas) {
		r := n.replicas[shard]
		r.Tick()
		r.process()
		if n.sim.event(n.sim.rates.checkpoint) {
			r.checkpoint()
		}
	}
}

// later schedules fn on a replica after a random delay.
func (s *sim) later(r *replica, fn func()) {
	s.todo = append(s.todo, deferred{s.now + 1 + s.rng.IntN(10), r, fn})
}

func (s *sim) work() {
	var due []deferred
	s.todo = slices.DeleteFunc(s.todo, func(t deferred) bool {
		gone := t.r.ended()
		if !gone && t.due <= s.now {
			due = append(due, t)
		}
		return gone || t.due <= s.now
	})
	for _, t := range due {
		if !t.r.ended() {
			t.r.n.do(t.fn)
		}
	}
}

// settle stops all faults and checks that the cluster converges.
func (s *sim) settle() {
	s.faultsOff = true
	clear(s.net.cut)
	s.net.lose, s.net.duplicate, s.net.longDelay = 0, 0, 0
	for _, n := range s.nodes {
		n.paused, n.crashCountdown, n.stalled = 0, 0, 0
		if !n.up {
			n.start()
		}
	}
	s.rates.propose, s.rates.read = 300, 300
	for limit, led := s.now+leaderSteps, false; !led; led = s.led() {
		if s.now > limit {
			s.failf("some shard has no leader known to all its voters %d steps after the last fault:\n%s", leaderSteps, s.standings())
		}
		s.step()
	}
	s.checks.Checked(ruleConverges)
	for limit := s.now + settleSteps; !s.settled(); {
		if s.now > limit {
			s.failf("the replicas have not converged %d steps after the elections:\n%s", settleSteps, s.standings())
		}
		if s.now > limit-settleSteps+settleLoad {
			s.rates.propose, s.rates.read = 0, 0
		}
		s.step()
	}
	s.check.final()
	s.checkAllResponded()
	if s.limits {
		s.checkSlotsAreFreed()
	}
}

// standings describes the status of every replica, one per line.
func (s *sim) standings() string {
	var at []string
	for _, n := range s.nodes {
		for _, shard := range sorted(n.replicas) {
			r := n.replicas[shard]
			st := r.Standing()
			at = append(at, fmt.Sprintf("node %d shard %d: %v term %d leader %d (reported %d) commit %d applied %d", n.id, shard, st.Role, st.Term, st.Leader, r.machine.knownLeader, st.Commit, st.Applied))
		}
	}
	return strings.Join(at, "\n")
}

// led reports whether every shard has a ready leader that is known to all voters and their state
// machines. A lagging or recreated replica learns the leader when it receives the log.
func (s *sim) led() bool {
	for shard := range s.shards {
		lead := s.leader(uint32(shard))
		if lead == nil {
			return false
		}
		for _, id := range lead.Conf.GetVoters() {
			r := s.nodes[id-1].replicas[uint32(shard)]
			if r == nil || r.Standing().Leader != lead.Leader || r.machine.knownLeader != lead.Leader {
				return false
			}
		}
	}
	return true
}

// leaderSteps is the number of steps allowed for electing leaders, about 20 election timeouts. It allows
// for split votes and for replicas that start with different terms.
const leaderSteps = 800

// settleSteps is the number of steps allowed for converging, about 40 election timeouts. It allows for
// split votes and for a snapshot that is still in flight.
const (
	settleSteps = 1500
	settleLoad  = 150 // initial steps during which clients keep sending commands
)

// settled reports whether every shard has a ready leader and all replicas have caught up with it.
func (s *sim) settled() bool {
	if s.rates.propose > 0 {
		return false
	}
	for shard := range s.shards {
		lead := s.leader(uint32(shard))
		if lead == nil {
			return false
		}
		for _, id := range membersOf(lead.Conf) {
			r := s.nodes[id-1].replicas[uint32(shard)]
			if r == nil {
				s.failf("node %d is a member of shard %d and has no replica of it", id, shard)
			}
			if at := r.Standing(); at.Applied != lead.Commit || at.Term != lead.Term || at.Leader != lead.Leader || r.machine.knownLeader != lead.Leader {
				return false
			}
		}
	}
	return true
}

// leader returns the status of a shard's ready leader with the highest term, or nil.
func (s *sim) leader(shard uint32) (lead *raftstore.Standing) {
	for _, n := range s.nodes {
		if r := n.replicas[shard]; r != nil {
			if at := r.Standing(); at.Ready && (lead == nil || at.Term > lead.Term) {
				lead = &at
			}
		}
	}
	return lead
}

// checkAllResponded checks that every command got a result, unless its node crashed.
func (s *sim) checkAllResponded() {
	for _, n := range s.nodes {
		n.do(func() {
			for _, shard := range sorted(n.replicas) {
				n.replicas[shard].Stop()
			}
		})
	}
	for _, k := range sorted(s.ops) {
		if o := s.ops[k]; !o.responded && o.node.incarnation == o.incarnation {
			s.failf("shard %d: command %d never got a result from node %d", o.shard, o.n, o.node.id)
		}
	}
}
