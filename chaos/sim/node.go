package sim

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/raftstore"
)

// node drives one process's replicas as a store does, on a simulated disk and network.
type node struct {
	sim            *sim
	id             uint64
	disk           *disk
	up             bool
	incarnation    int // incremented at each start
	replicas       map[uint32]*replica
	syncs          []pendingSync
	stalled        int                    // the disk completes no syncs before this step
	crashCountdown int                    // crash points left before it crashes; 0 means no crash is scheduled
	paused         int                    // the node neither receives nor ticks before this step
	skew           int64                  // clock skew in milliseconds
	context        map[uint32][]byte      // PlantStaleContext; see plantOutgoing
	copied         *disk                  // older copy of the disk, to be restored later
	lostUpTo       map[uint32]logPosition // former end of each log that lost entries, until it catches up
}

// pendingSync is a log sync in progress. Its callback runs once the number of durable records reaches the
// value of its written field.
type pendingSync struct {
	r       *replica
	written int
	then    func()
}

// syncSome completes a random number of the oldest pending syncs.
func (n *node) syncSome() {
	if len(n.syncs) == 0 || n.stalled > n.sim.now || n.paused > n.sim.now {
		return
	}
	k := 1 + n.sim.rng.IntN(len(n.syncs))
	done := n.syncs[:k]
	n.syncs = n.syncs[k:]
	n.step("before sync completes")
	n.disk.syncTo(done[k-1].written)
	n.step("after sync completes")
	for _, d := range done {
		d.then()
	}
	for _, d := range done {
		d.r.process()
	}
}

// replica is a node's replica of one shard.
type replica struct {
	*raftstore.Replica
	n           *node
	shard       uint32
	log         *simLog
	machine     *checkedMachine
	incarnation int
	frozen      *state // checkpoint being written
	staged      *snapshot
	streams     map[uint64]uint64 // peer → index of the snapshot being sent to it
	gone        bool              // deleted
	confs       [2]*pb.ConfState  // configurations before and after the last change
}

// ended reports whether the replica was deleted or its node has crashed since it was opened.
func (r *replica) ended() bool { return r.gone || !r.n.up || r.n.incarnation != r.incarnation }

// snapshot is a state checkpoint in transit.
type snapshot struct {
	*state
	leaderTerm uint64
	records    [][]byte
}

// crashed is the panic value that simulates a crash.
type crashed struct{ where string }

// step marks a point in the code at which the simulation may crash the node.
func (n *node) step(where string) {
	if n.crashCountdown == 0 {
		return
	}
	if n.crashCountdown--; n.crashCountdown == 0 {
		panic(crashed{where})
	}
}

// do runs fn on the node and handles a simulated crash. Any other panic is an invariant violation.
func (n *node) do(fn func()) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case crashed:
			n.sim.tracef("node %d crashes %s", n.id, p.where)
			n.crash()
		case violation:
			panic(p)
		default:
			n.sim.failf("node %d: broken invariant: %v", n.id, p)
		}
	}()
	fn()
}

// crash stops the node as a power failure would.
func (n *node) crash() {
	if !n.up {
		return
	}
	n.up, n.crashCountdown, n.replicas, n.syncs = false, 0, nil, nil
	n.sim.net.forget(n.id)
	n.disk.crash()
	n.sim.stats.Crashes++
	if n.sim.chance(2) {
		n.sim.notifyPeerDown(n.id)
	}
}

// start restarts the node from its disk.
func (n *node) start() {
	n.up, n.crashCountdown = true, 0
	n.incarnation++
	n.replicas = map[uint32]*replica{}
	n.do(func() {
		for _, shard := range sorted(n.disk.states) {
			n.open(shard)
		}
	})
}

// newMachine returns the state machine that the run simulates, with its planted bug if any.
func (n *node) newMachine(shard uint32, write func([]byte)) raftstore.Machine {
	rows, plant := reader{n.disk, shard}, n.disk.plant
	if !n.sim.ledger {
		return &registerMachine{write: write, differs: plant == PlantApplyDiffers && n.id == 1}
	}
	if n.sim.control {
		return &controlMachine{Control: control.NewControl(rows, write), expiresEarly: plant == PlantLeaderHurried}
	}
	m := tasks{shard: task.NewTasks(shard, rows, write)}
	m.shard.SetCacheBytes([]int64{0, 1, 4 << 10}[n.id%3]) // replicas must agree whether they page out no, all or some waiting tasks
	if n.sim.limits {
		return limitMachine{m, plant == PlantSlotFreedEarly}
	}
	switch plant {
	case PlantTwoHolders:
		return doubleGrantMachine{m}
	case PlantMailForgotten:
		return lossyMailMachine{m}
	case PlantStepForgotten:
		return forgetfulStepsMachine{m}
	}
	return m
}

func (n *node) open(shard uint32) {
	if n.incarnation > 1 {
		n.sim.checks.Checked(ruleReopens)
	}
	l, err := openLog(n, shard)
	if err != nil {
		n.sim.failf("node %d shard %d cannot be reopened: %v", n.id, shard, err)
	}
	r := &replica{n: n, shard: shard, log: l, incarnation: n.incarnation, streams: map[uint64]uint64{}}
	r.machine = &checkedMachine{n: n, shard: shard}
	r.machine.Machine = n.newMachine(shard, r.machine.write)
	st := n.disk.states[shard]
	b := n.disk.journals[shard]
	b.records, b.durable = b.records[:st.records:st.records], st.records
	if err := r.machine.Restore(reader{n.disk, shard}, st.meta); err != nil {
		n.sim.failf("node %d shard %d: restore: %v", n.id, shard, err)
	}
	applied := st.index
	if n.disk.plant == PlantAppliedTwice && applied > l.now.truncated {
		applied--
	}
	cfg := raftstore.ReplicaConfig{
		Shard: shard, ID: n.id, Log: l, Machine: r.machine, Applied: applied, SilentUntil: n.disk.tombstones[shard].last, Send: r.send, Install: r.install,
		NowMillis:     func() int64 { return n.sim.millis() + n.skew },
		ElectionTicks: electionTicks, HeartbeatTicks: 2, MaxBatchCommands: 3, MaxBatchBytes: 256, MaxInflightEntries: 3,
		Logger: quietLogger{},
	}
	n.loadDoubt(shard, &cfg)
	if r.Replica, err = raftstore.NewReplica(cfg); err != nil {
		n.sim.failf("node %d shard %d: %v", n.id, shard, err)
	}
	n.replicas[shard] = r
	r.loadPeerPositions()
	if n.sim.chance(2) {
		r.SeekLeader()
	}
	r.process()
}

const electionTicks = 6

// process lets the replica handle its input and then checks the invariants.
func (r *replica) process() {
	if err := r.Process(); err != nil {
		r.n.sim.failf("node %d shard %d stops: %v", r.n.id, r.shard, err)
	}
	r.n.sim.check.processed(r)
}

func (r *replica) send(m *pb.Message) {
	r.n.step("before send")
	s := r.n.sim
	s.check.promised(r, m)
	s.check.sent(r, m)
	if m.GetType() == pb.MsgSnap {
		if _, busy := r.streams[m.GetTo()]; busy {
			return
		}
		st := r.n.disk.states[r.shard]
		if to := m.GetTo(); !slices.Contains(membersOf(st.conf), to) {
			s.later(r, func() { // the checkpoint predates the peer's membership; take a new one
				r.ReportSnapshot(to, false)
				r.process()
				r.checkpoint()
			})
			return
		}
		r.streams[m.GetTo()] = st.index
		s.net.stream(r, m.GetTo(), &snapshot{state: st, leaderTerm: m.GetTerm(), records: slices.Clone(r.n.disk.journals[r.shard].records[:st.records])})
		return
	}
	if s.plant == PlantVotesUnsaid && m.GetType() == pb.MsgVoteResp && !m.GetReject() {
		return
	}
	s.plantOutgoing(r, m)
	b, err := proto.Marshal(m)
	if err != nil {
		s.failf("marshal: %v", err)
	}
	s.net.send(r.n.id, m.GetTo(), r.shard, b)
}

// receive decodes a message and passes it to the replica's Raft state machine.
func (r *replica) receive(from uint64, b []byte) {
	m, err := raftstore.DecodeMessage(r.n.id, from, b)
	if err == nil {
		r.n.sim.plantIncoming(r, m)
		if r.n.sim.trace != nil {
			r.n.sim.tracef("  shard %d: %d→%d %v term %d index %d/%d entries %d commit %d reject %v", r.shard, from, r.n.id, m.GetType(), m.GetTerm(),
				m.GetLogTerm(), m.GetIndex(), len(m.GetEntries()), m.GetCommit(), m.GetReject())
		}
		err = r.Step(m)
	}
	if conf := r.Standing().Conf; errors.Is(err, raftstore.ErrMalformed) &&
		(!slices.Contains(membersOf(conf), from) || r.n.disk.tombstones[r.shard].last > r.Standing().Applied) {
		return // from a removed member, or addressed to this replica before it was deleted
	}
	if err != nil {
		r.n.sim.failf("node %d shard %d rejects a message from node %d: %v", r.n.id, r.shard, from, err)
	}
}

// offer delivers a snapshot to the replica. It returns false if a checkpoint or log sync is in progress.
func (r *replica) offer(from uint64, g *snapshot) bool {
	if r.frozen != nil || slices.ContainsFunc(r.n.syncs, func(p pendingSync) bool { return p.r == r }) {
		return false
	}
	r.staged = g
	err := r.Step(&pb.Message{
		Type: pb.MsgSnap.Enum(), To: new(r.n.id), From: new(from), Term: new(g.leaderTerm),
		Snapshot: &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(g.index), Term: new(g.term), ConfState: g.conf}},
	})
	if err != nil {
		r.n.sim.failf("node %d shard %d rejects a snapshot: %v", r.n.id, r.shard, err)
	}
	r.process()
	r.staged = nil
	return true
}

// install installs a snapshot. Like the store, it replaces the log, checkpoint, journal and state machine
// in separate steps.
func (r *replica) install(sn *pb.Snapshot, hs *pb.HardState) error {
	g, d := r.staged, r.n.disk
	if g == nil || g.index != sn.GetMetadata().GetIndex() {
		return fmt.Errorf("raft installs a snapshot at %d that is not staged", sn.GetMetadata().GetIndex())
	}
	if raft.IsEmptyHardState(hs) {
		hs, _, _ = r.log.InitialState() // never fails
	}
	if s := r.n.sim; s.rates.crash > 0 && r.n.crashCountdown == 0 && !s.faultsOff && s.chance(3) {
		r.n.crashCountdown = 1 + s.rng.IntN(6)
	}
	r.n.step("before install")
	d.append(walOp{shard: r.shard, note: g.index})
	d.sync()
	r.n.step("install: noted")
	d.journals[r.shard] = &journal{records: slices.Clone(g.records), durable: len(g.records)}
	r.n.step("install: journal replaced")
	if d.plant == PlantInstallHalf {
		r.log.reset(g.index, g.term, hs)
		r.n.step("install: log reset before the state")
	}
	d.states[r.shard] = g.state
	r.n.step("install: state replaced")
	r.log.reset(g.index, g.term, hs)
	r.n.step("install: log reset")
	r.staged = nil
	r.n.sim.stats.Installs++
	return r.machine.Restore(reader{d, r.shard}, g.meta)
}

// checkpoint starts a state checkpoint, unless one is in progress. The simulation completes it over
// several steps.
func (r *replica) checkpoint() {
	at := r.Standing()
	st := r.n.disk.states[r.shard]
	if r.frozen != nil || at.Applied == st.index {
		return
	}
	c := r.machine.Freeze()
	r.n.step("checkpoint: frozen")
	r.frozen = &state{index: at.Applied, term: at.AppliedTerm, conf: at.Conf, records: len(r.n.disk.journals[r.shard].records), meta: c.Meta}
	if r.n.disk.plant == PlantTruncateAhead {
		r.log.truncate(at.Applied)
	}
	r.n.sim.later(r, func() { r.collect(&c) })
}

// collect gathers a checkpoint's remaining changes, makes the journal durable and then stores the checkpoint.
func (r *replica) collect(c *raftstore.Changes) {
	s, d := r.n.sim, r.n.disk
	if c.More != nil {
		puts, deletes, more := c.More()
		c.Puts, c.Deletes = append(c.Puts, puts...), append(c.Deletes, deletes...)
		if !more {
			c.More = nil
		}
		s.later(r, func() { r.collect(c) })
		return
	}
	var duplicateKey string
	if r.frozen.rows, duplicateKey = d.states[r.shard].with(*c); duplicateKey != "" {
		s.failf("node %d shard %d: key %x appears twice in one checkpoint", r.n.id, r.shard, duplicateKey)
	}
	if b := d.journals[r.shard]; d.plant != PlantJournalUnsynced {
		b.durable = max(b.durable, r.frozen.records)
	}
	r.n.step("checkpoint: journal durable")
	s.later(r, func() {
		d.states[r.shard] = r.frozen
		r.n.step("checkpoint: ingested")
		s.later(r, func() { r.release(c) })
	})
}

// release lets the state machine free the data that is now in the checkpoint, and then truncates the log.
func (r *replica) release(c *raftstore.Changes) {
	if c.Durable != nil && c.Durable() {
		r.n.sim.later(r, func() { r.release(c) })
		return
	}
	r.frozen = nil
	r.machine.Thaw()
	s := r.n.sim
	target := r.n.disk.states[r.shard].index
	target -= min(target, s.rng.Uint64N(s.retain))
	for _, index := range r.streams {
		target = min(target, index)
	}
	r.log.truncate(target)
	s.stats.Checkpoints++
}

// quietLogger is a raft logger that discards messages and panics on Fatal and Panic.
type quietLogger struct{}

// Debug implements raft.Logger, as do the following.
func (quietLogger) Debug(...any)                   {}
func (quietLogger) Debugf(string, ...any)          {}
func (quietLogger) Error(...any)                   {}
func (quietLogger) Errorf(string, ...any)          {}
func (quietLogger) Info(...any)                    {}
func (quietLogger) Infof(string, ...any)           {}
func (quietLogger) Warning(...any)                 {}
func (quietLogger) Warningf(string, ...any)        {}
func (quietLogger) Fatal(v ...any)                 { panic(fmt.Sprint(v...)) }
func (quietLogger) Fatalf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }
func (quietLogger) Panic(v ...any)                 { panic(fmt.Sprint(v...)) }
func (quietLogger) Panicf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }

var _ raft.Logger = quietLogger{}
