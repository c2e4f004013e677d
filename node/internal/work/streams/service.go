package streams

import (
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Streams"}

type followQuery struct {
	After  string `query:"after"`
	Ticket string `query:"ticket"`
}

// FollowOp reads a task's stream.
var FollowOp = ops.Declare(Ops, "task_stream", "GET /v1/tasks/{id}/stream", "Follow a task as server-sent events: text, reset, step, question and end; with a progress ticket, text, reset, values and end. Last-Event-ID or ?after= resumes at any node; after the end, the response is 204.",
	ops.View, ops.OfTask("ID"), ops.NoOutput((*Service).Follow), ops.Custom[followQuery, ops.None])

// Service implements streams on one node.
type Service struct {
	*route.Router
	tasks   *tasks.Tasks
	buffers *buffers
	readers route.TaskWatch // woken by new text
	polls   chan struct{}   // one element for each long poll that this node has sent
}

// New returns the service and registers its RPC handlers.
func New(r *route.Router, t *tasks.Tasks) *Service {
	s := &Service{Router: r, tasks: t, buffers: newBuffers(r.Cfg.MemoryBudgetBytes, r.Cfg.Now), polls: make(chan struct{}, maxPolls)}
	route.Handle(r, route.MethodStreamAppend, s.appendHere)
	route.Handle(r, route.MethodStreamCopy, s.copyHere)
	route.Handle(r, route.MethodStreamRead, s.pollHere)
	return s
}

// Run starts the deletion of old text.
func (s *Service) Run() {
	s.Loop(func() { s.Every(time.Minute, s.buffers.expire) })
}

// Forget deletes this node's text of a task.
func (s *Service) Forget(id ledger.TaskID) { s.buffers.forget(id) }

// TasksChanged handles the events of a local replica.
func (s *Service) TasksChanged(_ uint32, events []task.Event) {
	for i := range events {
		if e := &events[i]; e.From.Terminal() && !e.State.Terminal() { // a retry may have deleted the texts' steps
			s.buffers.forgetRetried(e.ID, e.Index)
		}
	}
}

// TasksReloaded deletes this node's text of the shard, whose tasks may have been retried or erased. Readers fetch
// the current text from the other replicas.
func (s *Service) TasksReloaded(shard uint32) {
	s.buffers.forgetShard(shard)
	s.readers.WakeAll()
}
