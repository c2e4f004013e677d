package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/api"
)

func filePath(id, name string) string {
	return "/v1/tasks/" + url.PathEscape(id) + "/files/" + segment(name)
}

// PutFile stores the rest of content as a file of a held task. If the task has that file already, PutFile returns it
// unchanged. An interrupted upload starts again, so content is read into memory unless it is an [io.ReaderAt] and
// an [io.Seeker], like a regular file.
func (c *Client) PutFile(ctx context.Context, id, name string, u api.FileUpload, content io.Reader) (f api.File, _ error) {
	all, err := rereadable(content)
	if err != nil {
		return f, fmt.Errorf("client: read file %q: %w", name, err)
	}
	if all.Size() > api.MaxFileBytes {
		return f, api.Errorf(http.StatusRequestEntityTooLarge, 2, "payload_too_large", api.RetryNo, "file %q exceeds %d bytes", name, api.MaxFileBytes).
			WithHint("split it into several files, or store it elsewhere and save a reference")
	}
	path := filePath(id, name) + "?" + query("agent_id", u.AgentID, "epoch", strconv.FormatUint(u.Epoch, 10)).Encode()
	inDoubt := false
	err = c.atAnyNode(ctx, func(at *endpoint) (failure error) {
		defer func() { inDoubt = inDoubt || failure != nil && leavesDoubt(failure) }()
		timer := c.startAttempt(ctx, at, 2*requestTimeout) // socket buffers hide the last megabytes' progress
		defer timer.stop()
		req, err := c.request(timer.ctx, at, http.MethodPut, path, nil, "Content-Type", cmp.Or(u.ContentType, "application/octet-stream"))
		if err != nil {
			return stopped{err}
		}
		if req.ContentLength = all.Size(); req.ContentLength > 0 {
			req.Body = timer.track(io.NopCloser(io.NewSectionReader(all, 0, all.Size())), all.Size())
		}
		resp, err := c.do(at, req)
		if errors.As(err, new(*fs.PathError)) || err != nil && shrunk(all) {
			return stopped{fmt.Errorf("client: read file %q: %w", name, err)}
		} else if err != nil {
			return err
		}
		return c.read(at, resp, &f)
	})
	return f, withDoubt(err, inDoubt)
}

// shrunk reports whether r no longer has its last byte.
func shrunk(r *io.SectionReader) bool {
	n, _ := r.ReadAt(make([]byte, 1), r.Size()-1)
	return n == 0 && r.Size() > 0
}

// rereadable returns the rest of r, or more than [api.MaxFileBytes] of it.
func rereadable(r io.Reader) (*io.SectionReader, error) {
	if s, ok := r.(interface {
		io.ReaderAt
		io.Seeker
	}); ok {
		if from, err := s.Seek(0, io.SeekCurrent); err == nil { // a pipe cannot seek
			to, err := s.Seek(0, io.SeekEnd)
			return io.NewSectionReader(s, from, max(to-from, 0)), err
		}
	}
	b, err := io.ReadAll(io.LimitReader(r, api.MaxFileBytes+1))
	return io.NewSectionReader(bytes.NewReader(b), 0, int64(len(b))), err
}

// OpenFile returns a task's file and its content, which the caller must close. If a node fails, reading resumes at
// the next one. The last read checks the content against its SHA-256 digest.
func (c *Client) OpenFile(ctx context.Context, id, name string) (api.File, io.ReadCloser, error) {
	r := &fileReader{c: c, ctx: ctx, file: api.File{TaskID: id, Name: name}, sum: sha256.New(), pause: backoff{patience: c.patience}}
	if err := r.connect(); err != nil {
		return api.File{}, nil, err
	}
	return r.file, r, nil
}

// fileReader is a download.
type fileReader struct {
	c     *Client
	ctx   context.Context
	file  api.File
	at    *endpoint
	body  io.ReadCloser
	read  int64
	sum   hash.Hash
	pause backoff
	err   error // final
}

// connect requests the unread part of the file.
func (r *fileReader) connect() error {
	header, want := []string(nil), http.StatusOK
	if r.file.SHA256 != "" {
		header, want = []string{"Range", fmt.Sprintf("bytes=%d-", r.read), "If-Match", `"` + r.file.SHA256 + `"`}, http.StatusPartialContent
	}
	return r.c.atAnyNode(r.ctx, func(at *endpoint) error {
		resp, err := r.c.openWatched(r.ctx, at, streamSilence, filePath(r.file.TaskID, r.file.Name), header...)
		if err != nil {
			return err
		} else if resp.StatusCode >= 300 {
			return r.c.read(at, resp, nil)
		}
		digest := strings.Trim(resp.Header.Get("ETag"), `W/"`)
		if r.c.lacksRequestID(at, resp) {
			_ = resp.Body.Close()
			return r.c.reclassify(nonNodeError(resp, nil), "")
		}
		if resp.StatusCode != want || digest == "" || resp.ContentLength < 0 {
			_ = resp.Body.Close()
			return api.Errorf(502, 2, "unexpected_answer", api.RetryNo, "the response %s lacks the file's ETag, length or range", resp.Status).
				WithHint("check the proxy in between")
		}
		if r.at, r.body = at, resp.Body; header == nil {
			r.file.SHA256, r.file.Size, r.file.ContentType = digest, resp.ContentLength, resp.Header.Get("Content-Type")
		}
		return nil
	})
}

func (r *fileReader) Read(p []byte) (int, error) {
	for r.err == nil {
		if r.read >= r.file.Size {
			if r.err = io.EOF; hex.EncodeToString(r.sum.Sum(nil)) != r.file.SHA256 {
				r.err = fmt.Errorf("client: the content of file %q does not match its SHA-256 digest", r.file.Name)
			}
			break
		}
		n, err := r.body.Read(p)
		if n > 0 || err == nil { // the next read repeats the error
			r.sum.Write(p[:n])
			r.read, r.pause = r.read+int64(n), backoff{patience: r.c.patience}
			return n, nil
		}
		_ = r.body.Close()
		if err = r.c.nodes.failover(r.at, err); retryable(err) && r.pause.again(r.ctx, err) {
			r.err = r.connect()
		} else {
			r.err = ended(r.ctx, err)
		}
	}
	return 0, r.err
}

func (r *fileReader) Close() error {
	r.err = fs.ErrClosed
	return r.body.Close()
}
