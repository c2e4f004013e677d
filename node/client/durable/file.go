package durable

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"path"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

var errFileTooLarge = client.Permanent(fmt.Errorf("the file is too large: the limit is %d bytes; split it into several files", api.MaxFileBytes))

// File is a [Step] that stores what write writes, up to 64 MiB. It returns a description, which a
// handler can return as its result; [Handle.File] reads the content. The content is kept in memory
// until it is stored, so that a failed upload does not call write again.
func File[In any](ctx context.Context, name string, write func(context.Context, In, io.Writer) error, in In, options ...Option) (api.File, error) {
	set, err := stepSettings(name, forFile, options)
	if err != nil {
		return api.File{}, err
	}
	s, err := beginStep(ctx, name, &settings{identity: new(any)}, nil) // as with Identity(nil)
	if err != nil {
		return api.File{}, err
	}
	defer s.end()
	set.contentType = cmp.Or(set.contentType, mime.TypeByExtension(path.Ext(name)))
	file, err := s.storeFile(ctx, &set, func(ctx context.Context, w io.Writer) error { return write(ctx, in, w) })
	return inTurn(s, file, err)
}

func (s *scope) storeFile(ctx context.Context, set *settings, write func(context.Context, io.Writer) error) (api.File, error) {
	r := s.run
	if s.replays() {
		s.reportReplay(ctx, set)
		return outcome[api.File](r, s.name, api.StepFile)
	}
	began := time.Now()
	last, err := s.try(ctx, set, func(ctx context.Context) (any, error) {
		content := new(fileContent)
		err := write(ctx, content)
		return content.bytes, cmp.Or(content.err, err, ctx.Err()) // a source that was cut off may look finished
	})
	if err != nil {
		return api.File{}, err
	}
	q := api.StepRequest{Name: s.name, Tries: last.tries}
	if last.failure == nil {
		file, err := r.upload(s.name, set.contentType, last.value.([]byte))
		if _, large := errors.AsType[tooLarge](err); !large {
			return file, err
		}
		last.failure = err
	} else {
		r.classify(&q, set, &last)
	}
	q.TookSeconds = time.Since(began).Seconds()
	if err := s.saveOutcome(q, last.failure); err != nil {
		return api.File{}, err
	}
	return outcome[api.File](r, s.name, api.StepFile)
}

func (r *run) upload(name, contentType string, content []byte) (api.File, error) {
	r.mu.Lock()
	if r.mu.finished {
		r.mu.Unlock()
		return api.File{}, errFinished
	}
	r.writers.Add(1)
	r.mu.saved = true
	r.mu.Unlock()
	defer r.writers.Done()
	file, err := persist(r.requests, r, func(ctx context.Context) (api.File, error) {
		return r.store.PutFile(ctx, r.Lease.TaskID, name, api.FileUpload{AgentID: r.AgentID, Epoch: r.Lease.Epoch, ContentType: contentType}, bytes.NewReader(content))
	})
	if err != nil {
		return file, r.refused(name, err)
	}
	return file, nil
}

type fileContent struct {
	bytes []byte
	err   error // it is too large
}

func (f *fileContent) Write(p []byte) (int, error) {
	if f.err != nil || len(f.bytes)+len(p) > api.MaxFileBytes {
		f.err = errFileTooLarge
		return 0, f.err
	}
	f.bytes = append(f.bytes, p...)
	return len(p), nil
}
