package taskfile

import (
	"context"
	"errors"
	"io"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// Name identifies a file.
type Name struct{ ID, Name string }

// Open returns a reader of a complete file. The reader stops working when ctx is done.
func (s *Service) Open(ctx context.Context, in Name) (*Reader, error) {
	id, err := s.TaskID(in.ID)
	if err != nil {
		return nil, err
	}
	if err := s.RequireFormat(ctx, ledger.Format3, "a file"); err != nil {
		return nil, err
	}
	q := readRequest{ID: id, Name: in.Name}
	r, err := s.read(ctx, q)
	switch {
	case err != nil:
		return nil, err
	case r.Erased:
		return nil, problem.FileNotFound.Errorf("file %.80q of task %s was erased", in.Name, id)
	case r.File == nil:
		return nil, problem.FileNotFound.Errorf("task %s has no complete file %.80q", id, in.Name)
	}
	if err := s.tasks.NoteContentRead(ctx, id); err != nil {
		return nil, err
	}
	q.Seq = r.Seq
	f := &Reader{File: *r.File, part: &parts{s: s, ctx: ctx, request: q}}
	f.ReadSeeker = io.NewSectionReader(f.part, 0, f.File.Size)
	return f, nil
}

// Reader reads a file. It is not safe for concurrent use.
type Reader struct {
	api.File
	io.ReadSeeker
	part *parts
}

// Err returns the error of a read that has failed.
func (r *Reader) Err() error { return r.part.err }

// parts reads a file through a cache of one part.
type parts struct {
	s       *Service
	ctx     context.Context
	request readRequest
	data    []byte // the part that request names, or nil
	err     error
}

func (p *parts) ReadAt(b []byte, offset int64) (n int, _ error) {
	for n < len(b) && p.err == nil {
		index, within := int(offset/task.FilePartBytes), int(offset%task.FilePartBytes)
		if p.data == nil || p.request.Part != index {
			p.request.Part = index
			p.data, p.err = p.fetch()
		}
		if p.err == nil && within >= len(p.data) {
			p.err = problem.Internal(errors.New("a file is shorter than its description"))
		} else if p.err == nil {
			copied := copy(b[n:], p.data[within:])
			n, offset = n+copied, offset+int64(copied)
		}
	}
	return n, p.err
}

// fetch reads a part from the local replica if that has it, and otherwise from the leader.
func (p *parts) fetch() ([]byte, error) {
	if err := p.ctx.Err(); err != nil {
		return nil, err
	}
	if m := p.s.TaskShard(p.request.ID.Shard()); m != nil {
		if r, err := readReplica(m, &p.request); err == nil && r.Data != nil {
			return r.Data, nil
		}
	}
	r, err := p.s.read(p.ctx, p.request)
	if err == nil && r.Data == nil {
		err = problem.FileNotFound.Errorf("file %.80q was deleted during the download", p.request.Name)
	}
	return r.Data, err
}
