package taskfile

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/steps"
)

// maxContentTypeBytes limits a file's media type.
const maxContentTypeBytes = 128

// Target names a file and the lease under which it is stored.
type Target struct {
	ID      string `path:"id"`
	Name    string `path:"name"`
	AgentID string `query:"agent_id"`
	Epoch   uint64 `query:"epoch"`
}

// Upload is a file to store.
type Upload struct {
	Target
	ContentType string
	Size        int64 // -1 if unknown
	Content     io.Reader
}

// Put stores a file. If the task has it already, Put returns that one and does not read the content.
func (s *Service) Put(ctx context.Context, in Upload) (api.File, error) {
	id, err := s.validate(ctx, &in)
	if err != nil {
		return api.File{}, err
	}
	have, err := s.read(ctx, readRequest{ID: id, Name: in.Name, Agent: in.AgentID, Epoch: in.Epoch})
	if err != nil {
		return api.File{}, err
	} else if have.File != nil {
		return *have.File, nil
	}
	if err := s.tasks.WithinStepQuota(ctx, id, "put_file", in.Size-have.Stored, func() error { return nil }); err != nil {
		return api.File{}, err
	}
	s.tracker.Seen(in.AgentID)
	// The upload replaces an incomplete one. The random half tells concurrent uploads apart.
	part := task.FilePart{Claim: task.Claim{ID: id, Agent: in.AgentID, Epoch: in.Epoch, Node: s.ID.NodeID}, Name: in.Name,
		Upload: (have.Upload>>32+1)<<32 | s.Random()>>32}
	f, replayed, err := s.store(ctx, &in, &part, have.Stored)
	if err != nil {
		s.discard(ctx, part)
		return api.File{}, err
	} else if !replayed {
		return f, nil
	}
	if have, err = s.read(ctx, readRequest{ID: id, Name: in.Name}); err != nil { // another upload may have finished first
		return api.File{}, err
	} else if have.File == nil {
		return api.File{}, problem.Stale(id, in.Epoch)
	}
	return *have.File, nil
}

func (s *Service) validate(ctx context.Context, in *Upload) (ledger.TaskID, error) {
	id, err := s.tasks.ValidateClaim(in.ID, in.AgentID, in.Epoch)
	if err != nil {
		return id, err
	}
	if e := steps.CheckName(in.Name); e != nil {
		return id, e
	}
	if in.ContentType != "" {
		media, _, err := mime.ParseMediaType(in.ContentType)
		if err != nil || !strings.Contains(media, "/") || len(in.ContentType) > maxContentTypeBytes || strings.ContainsFunc(in.ContentType, func(c rune) bool { return c < ' ' || c > '~' }) {
			return id, problem.BadParameter.Errorf("Content-Type %.80q is not a media type of at most %d bytes", in.ContentType, maxContentTypeBytes).
				WithHint("send a type such as text/csv, or omit the header")
		}
	}
	if in.Size > api.MaxFileBytes {
		return id, tooLarge(in.Name)
	}
	return id, s.RequireFormat(ctx, ledger.Format3, "a file")
}

func tooLarge(name string) *api.Error {
	return problem.StepTooLarge.Errorf("file %.80q exceeds the limit of %d bytes", name, api.MaxFileBytes).
		WithHint("split it into several files, or store it elsewhere and save a reference")
}

// store commits the content part by part, and leaves the index of the last attempted one in part. The first part
// frees the given bytes of an earlier upload. If replayed is true, the last part was not needed.
func (s *Service) store(ctx context.Context, in *Upload, part *task.FilePart, freed int64) (f api.File, replayed bool, _ error) {
	f = api.File{TaskID: part.ID.String(), Name: in.Name, ContentType: in.ContentType}
	sum, size := sha256.New(), int64(task.FilePartBytes)
	if in.Size >= 0 {
		size = min(size, in.Size+1)
	}
	for buf := make([]byte, size); ; part.Index, freed = part.Index+1, 0 {
		n, last, err := fill(buf, in.Content)
		if f.Size += int64(n); err != nil {
			return f, false, err
		} else if f.Size > api.MaxFileBytes {
			return f, false, tooLarge(in.Name)
		}
		c := *part
		c.Data = buf[:n]
		if sum.Write(c.Data); last {
			f.SHA256 = hex.EncodeToString(sum.Sum(nil))
			c.Value = describe(&f)
		}
		err = s.tasks.WithinStepQuota(ctx, c.ID, "put_file", int64(n)-freed, func() error {
			o, err := s.Commit(ctx, c.ID.Shard(), &c, func(o ledger.Outcome) *api.Error { return refused(o, &c) })
			replayed = o.Replayed
			return err
		})
		if err != nil || last {
			return f, replayed, err
		}
	}
}

// describe returns the value of a file's step. Escaping HTML could make it too large for the step's row.
func describe(f *api.File) []byte {
	var b bytes.Buffer
	out := json.NewEncoder(&b)
	out.SetEscapeHTML(false)
	_ = out.Encode(f) // cannot fail
	return bytes.TrimSpace(b.Bytes())
}

// fill reads until buf is full or r has ended. Unlike [io.ReadFull], it tells the end from a truncation.
func fill(buf []byte, r io.Reader) (n int, ended bool, _ error) {
	for n < len(buf) {
		more, err := r.Read(buf[n:])
		if n += more; errors.Is(err, io.EOF) {
			return n, true, nil
		} else if err != nil {
			return n, false, err
		}
	}
	return n, false, nil
}

func refused(o ledger.Outcome, c *task.FilePart) *api.Error {
	if o.Code == ledger.InProgress {
		return problem.UploadReplaced.Errorf("another upload of file %.80q has replaced this one", c.Name)
	}
	return problem.RefusedStep(o, c.ID)
}

// discard deletes the parts of an upload that has failed. If that fails too, they stay until the next upload of the
// file, or until the task is deleted.
func (s *Service) discard(ctx context.Context, part task.FilePart) {
	if part.Index == 0 {
		return
	}
	ctx, cancel := s.WithPeerTimeout(context.WithoutCancel(ctx), route.AttemptTimeout)
	defer cancel()
	s.Do(ctx, part.ID.Shard(), []ledger.Command{&part})
}
