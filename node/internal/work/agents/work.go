package agents

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/liveness"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/stream"
)

// work is an agent's work session on this node. The stream server or an embedding program drives
// it.
type work struct {
	ctx     context.Context // of the request that opened the session
	n       *Agents
	agent   string
	resumed bool // the hello message had a resume token, so the process has had an earlier session
	session *session
	conn    *liveness.Conn
	welcome api.WorkWelcome
	lost    []api.SessionEvent // revocations for the leases in the hello message that have ended
}

var _ stream.Worker = (*work)(nil)

// OpenWork opens a work session. It registers the agent if necessary, fences its older session on any node,
// and renews the leases listed in the hello message.
func (n *Agents) OpenWork(ctx context.Context, h api.WorkHello) (stream.Worker, error) {
	if h.AgentID == "" {
		return nil, problem.AgentIDMissing("hello requires agent_id")
	}
	if len(h.Held) > api.MaxHeld {
		return nil, problem.BatchTooLarge.Errorf("hello lists %d held tasks; the limit is %d", len(h.Held), api.MaxHeld)
	}
	digest, created, err := n.manifestOf(ctx, h)
	if err != nil {
		return nil, err
	}
	resumed, turn := false, uint32(0)
	if h.Resume != "" {
		if turn, resumed = n.resumes(h.AgentID, h.Resume); !resumed {
			return nil, problem.BadResumeToken.Errorf("this cluster did not issue the resume token to agent %s", h.AgentID)
		}
	}
	if !resumed && n.Sessions.Connected(h.AgentID) {
		n.Cfg.Logger.Warn("agent reconnected without its resume token; fencing its older session", "layer", "L2", "agent", h.AgentID)
	}
	turn = n.Turns.next(h.AgentID, turn)
	w := &work{ctx: ctx, n: n, agent: h.AgentID, resumed: resumed, session: n.Sessions.openWork(h.AgentID, turn, n.Dispatcher.NewStream(h.AgentID)), conn: liveness.From(ctx)}
	if resumed { // record the agent's leases first, so that a new leader does not reassign them
		now := n.NowMillis()
		for _, x := range h.Held {
			if id, err := n.tasks.ValidateClaim(x.TaskID, h.AgentID, x.Epoch); err == nil {
				n.Holds.Add(id, h.AgentID, n.capabilityFor(h.AgentID, id), x.Epoch, 0, now)
			}
		}
	}
	w.session.reconciled.Store(resumed || len(h.Held) == 0)
	n.loadLeasesOnce()
	w.endOrphans(n.Holds.Orphans(h.AgentID, h.Held))
	if !created { // a new agent has no leases
		n.Background(func() { w.endRemoteOrphans(h.Held) })
	}
	n.announceSession(h.AgentID, turn)
	n.checkHeartbeatInterval(h.AgentID)
	n.directory.ReportConnected(h.AgentID)
	held := make([]api.HeldClaim, len(h.Held))
	for i, x := range h.Held {
		held[i].Held = x
	}
	claim, cancel := n.WithCallTimeout(ctx)
	defer cancel()
	w.lost = n.claimOwn(claim, h.AgentID, held)
	w.welcome = api.WorkWelcome{NodeID: n.ID.NodeID, Resume: n.resumeToken(h.AgentID, turn+resumeLead), Digest: digest, Nodes: n.APIAddrs()}
	return w, nil
}

// manifestOf registers the manifest in the hello message if it has changed, and returns the digest of the
// registered manifest. The result created reports whether the agent is new.
func (n *Agents) manifestOf(ctx context.Context, h api.WorkHello) (digest string, created bool, err error) {
	known := func() bool {
		a, ok := n.directory.Local(h.AgentID)
		if ok {
			digest = digestOf(a.Manifest)
		}
		return ok
	}
	if len(h.Manifest) > 0 {
		var m api.Manifest
		if e := fastjson.Lenient(h.Manifest, &m); e != nil {
			return "", false, problem.InvalidManifest(e.Detail)
		}
		if m.AgentID != h.AgentID {
			return "", false, problem.InvalidManifest("the manifest has agent_id " + m.AgentID + ", but hello has " + h.AgentID)
		}
		if err := n.directory.Stamp(ctx, &m); err != nil {
			return "", false, err
		}
		b, err := json.Marshal(m)
		if err != nil {
			return "", false, problem.InvalidManifest(err.Error())
		}
		if known() && digest == digestOf(b) {
			return digest, false, nil
		}
		changed, err := n.directory.Put(ctx, m)
		if err == nil {
			_, err = n.directory.AwaitLocal(ctx, h.AgentID)
		}
		return digestOf(b), changed && digest == "", err
	}
	if err := n.directory.CheckRuns(ctx, h.AgentID); err != nil {
		return "", false, err
	}
	if !known() {
		a, err := n.directory.AwaitLocal(ctx, h.AgentID)
		if err != nil {
			return "", false, err
		}
		digest = digestOf(a.Manifest)
	}
	err = n.CheckControl(ctx, func() error {
		if h.Digest != "" && (!known() || h.Digest != digest) {
			return problem.ManifestChanged.Errorf("agent %s is registered with a different manifest", h.AgentID)
		}
		return nil
	})
	return digest, false, err
}

func digestOf(manifest []byte) string {
	sum := sha256.Sum256(manifest)
	return hex.EncodeToString(sum[:])
}

// Welcome returns the session's first message. It also returns a revocation for each lease that the agent
// listed in its hello message but that has ended.
func (w *work) Welcome() (api.WorkWelcome, []api.SessionEvent) { return w.welcome, w.lost }

// stalledPause is how often a session with a stalled connection checks it again.
const stalledPause = 100 * time.Millisecond

// Take waits for up to limit tasks. It returns no tasks when ctx ends or the node stops. A stalled connection
// gets no tasks, because they would be stuck there until their leases expired.
func (w *work) Take(ctx context.Context, limit int) ([]api.Lease, error) {
	for ctx.Err() == nil && w.n.Ctx.Err() == nil {
		if w.conn.Stalled() {
			w.session.stream.Stalled()
			select {
			case <-ctx.Done():
			case <-time.After(stalledPause):
			}
			continue
		}
		got, err := w.session.stream.Lease(ctx, limit)
		if len(got.Tasks) == 0 && w.n.Closing() { // the session is about to move to another node
			break
		}
		if err == nil && (len(got.Tasks) == 0 || w.conn.Stalled()) {
			w.returnUnsent(got.Tasks)
			continue
		}
		select {
		case <-w.session.fenced: // the newer session does not know these tasks
			w.returnUnsent(got.Tasks)
			return nil, nil
		default:
			w.session.stream.Sent(max(limit-len(got.Tasks), 0))
			return got.Tasks, err
		}
	}
	return nil, nil
}

func (w *work) returnUnsent(leases []api.Lease) {
	back := make([]api.Held, len(leases))
	for i := range leases {
		back[i] = api.Held{TaskID: leases[i].TaskID, Epoch: leases[i].Epoch}
	}
	w.Return(back)
}

// Settle reports the outcomes of held tasks.
func (w *work) Settle(ctx context.Context, list []api.Settlement) ([]api.SettleVerdict, error) {
	w.session.stream.Finished(list)
	defer w.session.stream.Settled()
	for i := range list {
		list[i].AgentID = w.agent // a session cannot act as another agent
	}
	verdicts, err := w.n.settleOwn(ctx, w.agent, list)
	for i := range list {
		rejection := problem.FromOrNil(err)
		if err == nil {
			rejection = verdicts[i].Error
		}
		if rejection != nil && rejection.Retry == api.RetryNo { // the agent may never mention the task again
			id, _ := ledger.ParseTaskID(list[i].TaskID) // an invalid ID matches no lease
			w.n.Holds.StopRenewing(id, w.agent, list[i].Epoch)
		}
	}
	return verdicts, err
}

// Claim marks tasks as started or stores their progress. It returns revocations for the leases that
// have ended.
func (w *work) Claim(ctx context.Context, list []api.HeldClaim) ([]api.SessionEvent, error) {
	if len(list) > api.MaxBatch {
		return nil, problem.BatchTooLarge.Errorf("message has %d claims; the limit is %d", len(list), api.MaxBatch)
	}
	for i := range list {
		if len(list[i].Progress) > MaxProgressBytes {
			return nil, problem.PayloadTooLarge("progress of "+list[i].TaskID, len(list[i].Progress), MaxProgressBytes)
		}
		if list[i].Progress != nil {
			if f := text.JSON(list[i].Progress); f != nil {
				return nil, problem.BadProgress.Errorf("progress of %s, %v", list[i].TaskID, f)
			}
		}
	}
	lost := w.n.claimOwn(ctx, w.agent, list)
	w.session.stream.Started()
	return lost, nil
}

// Return releases unstarted tasks without counting an attempt.
func (w *work) Return(list []api.Held) { w.session.stream.Return(list) }

// drainReportDelay lets an idle worker leave without a report, which could reach a peer after the session of its
// successor has opened.
const drainReportDelay = 250 * time.Millisecond

// Drain records that the agent takes no more tasks in this session, so that none waits for it. The node reports the
// drain on the agent's behalf for as long as the session lasts.
func (w *work) Drain() {
	w.session.stream.Drain()
	if w.session.draining.Swap(true) {
		return
	}
	w.n.Background(func() {
		wait := drainReportDelay
		for route.Sleep(w.n.Ctx, wait) && w.n.Sessions.of(w.agent) == w.session {
			w.n.directory.ReportDraining(w.agent, true)
			wait = api.KeepaliveInterval
		}
	})
}

// Told returns a channel that is signalled when the Events method may have new events to return.
func (w *work) Told() <-chan struct{} { return w.session.notify }

// Events returns up to limit pending events about held tasks.
func (w *work) Events(limit int) ([]api.SessionEvent, error) { return w.session.takeEvents(limit) }

// Over returns a channel that is closed when the session must end. The Why method then returns the reason.
func (w *work) Over() <-chan struct{} { return w.session.fenced }

// Leaving returns a channel that is closed when the node is shutting down and the agent should connect to
// another node.
func (w *work) Leaving() <-chan struct{} { return w.n.Leaving }

// Why returns the reason that the session ended.
func (w *work) Why() error { return w.session.over(w.agent) }

// Close ends the session. The agent is lost unless it reconnects to any node in time.
func (w *work) Close() { w.n.sessionEnded(w.ctx, w.agent, w.session, w.conn) }
