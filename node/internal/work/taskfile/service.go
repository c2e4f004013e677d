package taskfile

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Files"}

// Operations on files.
var (
	PutOp = ops.Declare(Ops, "put_file", "PUT /v1/tasks/{id}/files/{name}", "Store the request body, up to 64 MiB, as a file of a held task. If the file exists, it is returned unchanged.",
		ops.Work, ops.OfLeasedTask("ID").As("AgentID"), (*Service).Put, ops.Custom[Target, api.File])
	OpenOp = ops.Declare(Ops, "get_file", "GET /v1/tasks/{id}/files/{name}", "Download a task's file. Supports one Range, and the file's SHA-256 digest as ETag.",
		ops.View, ops.Of("ID", visibleOrHeld), (*Service).Open, ops.Custom[downloadQuery, ops.None])
)

func visibleOrHeld(ctx context.Context, t *ops.Table, id string) error {
	return tasks.VisibleOrHeld(ctx, t, &ops.Wait{ID: id})
}

type downloadQuery struct {
	Ticket string `query:"ticket"`
}

// TransferBytes is the approximate memory that one upload or download holds.
const TransferBytes = 2 * task.FilePartBytes

// Service implements the operations on files.
type Service struct {
	*route.Router
	tasks   *tasks.Tasks
	tracker *directory.Tracker
}

// New returns the service and registers its RPC handler.
func New(r *route.Router, t *tasks.Tasks, tracker *directory.Tracker) *Service {
	s := &Service{Router: r, tasks: t, tracker: tracker}
	route.Handle(r, route.MethodFileRead, s.readHere)
	return s
}

// readRequest asks for the state of a file.
type readRequest struct {
	ID   ledger.TaskID `json:"id"`
	Name string        `json:"name"`
	// If Agent is set, it must hold the task.
	Agent string `json:"agent,omitempty"`
	Epoch uint64 `json:"epoch,omitempty"`
	// If Seq is set and the file's step still has that number, the response has the part with the given index.
	Seq  uint32 `json:"seq,omitempty"`
	Part int    `json:"part,omitempty"`
}

type readResponse struct {
	File   *api.File `json:"file,omitempty"` // nil unless the file is complete
	Seq    uint32    `json:"seq,omitempty"`
	Data   []byte    `json:"data,omitempty"`
	Erased bool      `json:"erased,omitempty"`
	Upload uint64    `json:"upload,omitempty"` // of an incomplete file
	Stored int64     `json:"stored,omitempty"` // bytes of an incomplete file
}

func (s *Service) read(ctx context.Context, q readRequest) (readResponse, error) {
	return route.QueryLeader(ctx, s.Router, q.ID.Shard(), route.MethodFileRead, q, s.readHere)
}

// readHere runs on the shard's leader.
func (s *Service) readHere(ctx context.Context, q readRequest) (readResponse, error) {
	m, err := s.CurrentShard(ctx, q.ID.Shard())
	if err != nil {
		return readResponse{}, err
	}
	r, err := readReplica(m, &q)
	if err != nil || q.Agent == "" {
		return r, err
	}
	switch holds, leads := m.LeaseTable.MayHold(q.ID, q.Agent, q.Epoch); {
	case !leads:
		return readResponse{}, problem.ErrNotLeader
	case !holds:
		return readResponse{}, problem.Stale(q.ID, q.Epoch)
	}
	return r, nil
}

func readReplica(m *route.TaskMachine, q *readRequest) (r readResponse, err error) {
	var page task.StepPage
	m.View(func(t *task.Tasks) { page, err = t.Steps(task.StepQuery{ID: q.ID, Names: []string{q.Name}}) })
	switch {
	case err != nil:
		return r, problem.Internal(err)
	case page.State == 0:
		return r, problem.NoTask(q.ID.String())
	case len(page.Steps) == 0 || page.Steps[0].Kind != task.StepFile:
		return r, nil
	}
	step := &page.Steps[0]
	if page.Erased || step.State != task.StepDone {
		return readResponse{Erased: page.Erased, Upload: step.Upload(), Stored: step.FileBytes()}, nil
	}
	if r.Seq, err = step.Seq, json.Unmarshal(step.Value, &r.File); err == nil && q.Seq == step.Seq && q.Part >= 0 && q.Part < step.Parts() {
		r.Data, err = step.Part(q.Part)
	}
	if err != nil && !errors.Is(err, task.ErrPayloadGone) {
		return r, problem.Internal(err)
	}
	return r, nil
}
