package web

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// A bulk submit is processed in chunks. A chunk ends after ndjsonChunk lines, or after the line that brings
// its size to chunkBytes.
const (
	ndjsonChunk = 256
	chunkBytes  = 4 << 20
)

// lineTypes lists the accepted content types for JSON Lines.
var lineTypes = []string{"application/x-ndjson", "application/ndjson", "application/jsonl", "application/x-jsonl", "application/jsonlines",
	"application/x-jsonlines", "application/json-lines"}

// isLines reports whether the request body is JSON Lines.
func isLines(r *http.Request) bool {
	ct, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";")
	return slices.Contains(lineTypes, strings.ToLower(strings.TrimSpace(ct)))
}

func (s *server) submit(w http.ResponseWriter, r *http.Request) error {
	if isLines(r) {
		return s.submitLines(w, r)
	}
	b, err := body(r)
	if err != nil {
		return err
	}
	if b = bytes.TrimSpace(b); len(b) > 0 && b[0] == '[' {
		return s.submitMany(w, r, b)
	}
	if limit := s.oneLimit(); int64(len(b)) > limit {
		return problem.BodyTooLarge("the body", limit)
	}
	spec := make([]api.TaskSpec, 1)
	if err := fastjson.Decode(b, &spec[0]); err != nil {
		return severalTasks(b, err)
	}
	if err := applyHeaderKey(r, &spec[0]); err != nil {
		return err
	}
	verdicts, err := tasks.SubmitOp.Call(r.Context(), s.table, tasks.Batch[api.TaskSpec]{Items: spec, By: actor(r)})
	if err != nil {
		return err
	}
	v := verdicts[0]
	if v.Error != nil {
		return v.Error
	}
	status := http.StatusCreated
	if v.Replayed {
		status = http.StatusOK
		w.Header().Set("Idempotent-Replayed", "true")
	}
	w.Header().Set("Location", "/v1/tasks/"+v.TaskID)
	s.write(w, status, v)
	return nil
}

// severalTasks adds a hint to err if b holds several concatenated tasks. This happens when curl
// sends NDJSON with its default form content type.
func severalTasks(b []byte, err error) error {
	d := json.NewDecoder(bytes.NewReader(b))
	var first, second json.RawMessage
	if e := asError(err); d.Decode(&first) == nil && d.Decode(&second) == nil && second[0] == '{' {
		return e.WithHint("send several tasks as an array, or one per line with Content-Type: %s", lineTypes[0])
	}
	return err
}

// submitMany submits an array of tasks and returns one verdict each. If the array does not decode,
// the whole request is rejected.
func (s *server) submitMany(w http.ResponseWriter, r *http.Request, b []byte) error {
	var specs []api.TaskSpec
	if err := fastjson.Decode(b, &specs); err != nil {
		return err
	}
	if len(specs) > api.MaxBatch {
		return problem.BatchTooLarge.Errorf("the request has %d tasks; the limit is %d", len(specs), api.MaxBatch).WithHint("split it into several requests, or use NDJSON, which has no limit")
	}
	key, err := headerKey(r)
	if err != nil {
		return err
	}
	for i := range specs {
		applyBatchKey(key, i, &specs[i])
	}
	verdicts, err := tasks.SubmitOp.Call(r.Context(), s.table, tasks.Batch[api.TaskSpec]{Items: specs, By: actor(r)})
	return answer(s, w, tasks.SubmitAnswer{Tasks: verdicts}, err)
}

// submitLines submits NDJSON in constant memory. It submits each chunk and writes its verdicts
// before reading the next. An invalid line gets an error verdict. If the cluster rejects a whole
// chunk, its lines get that error and the response ends. Lines without a verdict were not
// submitted.
func (s *server) submitLines(w http.ResponseWriter, r *http.Request) error {
	key, err := headerKey(r)
	if err != nil {
		return err
	}
	leave, err := s.lasts(r)
	if err != nil {
		return err
	}
	defer leave()
	rc := http.NewResponseController(w)
	if err := rc.EnableFullDuplex(); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return fmt.Errorf("full duplex: %w", err)
	}
	limit := int(s.oneLimit())
	in := bufio.NewScanner(r.Body)
	in.Buffer(make([]byte, 64<<10), limit+len("\r\n")+1) // the scanner needs extra space after the longest line
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.WriteHeader(http.StatusOK)
	out := json.NewEncoder(w)
	by := actor(r)
	for more, lines := true, 0; more; {
		var c chunk
		c, more = readChunk(in, limit)
		c.applyBatchKeys(key, lines)
		lines += len(c.bad)
		verdicts, err := s.verdicts(r, c, by)
		for _, v := range verdicts {
			if out.Encode(v) != nil {
				return nil // the client disconnected
			}
		}
		if _ = rc.Flush(); err != nil {
			return nil // the verdicts carry the error
		}
		if b, ok := r.Body.(*timedBody); ok { // this also releases the bytes read ahead for the next chunk, at most one line
			s.cfg.Bytes.Give(b.meter.Done())
		}
	}
	if err := in.Err(); err != nil {
		e := asError(bodyError(err))
		if errors.Is(err, bufio.ErrTooLong) {
			e = problem.BodyTooLarge("a line", int64(limit))
		}
		_ = out.Encode(api.SubmitVerdict{Error: e}) // the response ends here even if the write fails
	}
	return nil
}

// chunk holds the tasks and decoding errors of consecutive lines.
type chunk struct {
	specs []api.TaskSpec
	bad   []*api.Error // one per line; nil means that the line is the next entry in specs
}

// applyBatchKeys derives the tasks' idempotency keys from the header's key. The argument lines is the number
// of lines in earlier chunks.
func (c *chunk) applyBatchKeys(key string, lines int) {
	task := 0
	for i, e := range c.bad {
		if e == nil {
			applyBatchKey(key, lines+i, &c.specs[task])
			task++
		}
	}
}

// readChunk reads up to ndjsonChunk lines or chunkBytes bytes. At the end of the input, it returns more == false.
func readChunk(in *bufio.Scanner, limit int) (c chunk, more bool) {
	for size := 0; len(c.bad) < ndjsonChunk && size < chunkBytes; {
		if !in.Scan() {
			return c, false
		}
		line := bytes.TrimSpace(in.Bytes())
		if len(line) == 0 {
			continue
		}
		size += len(line)
		var spec api.TaskSpec
		var err error
		if len(line) > limit {
			err = problem.BodyTooLarge("a line", int64(limit))
		} else if err = fastjson.Decode(bytes.Clone(line), &spec); err == nil { // the scanner reuses its buffer
			c.specs = append(c.specs, spec)
		}
		c.bad = append(c.bad, asError(err))
	}
	return c, true
}

// verdicts submits a chunk and returns one verdict per line.
func (s *server) verdicts(r *http.Request, c chunk, by string) ([]api.SubmitVerdict, error) {
	var got []api.SubmitVerdict
	var err error
	if len(c.specs) > 0 {
		got, err = tasks.SubmitOp.Call(r.Context(), s.table, tasks.Batch[api.TaskSpec]{Items: c.specs, By: by})
	}
	out := make([]api.SubmitVerdict, len(c.bad))
	for i, e := range c.bad {
		switch {
		case e != nil:
			out[i].Error = e
		case err != nil:
			out[i].Error = asError(err)
		default:
			out[i], got = got[0], got[1:]
		}
	}
	return out, err
}

// asError converts err to an API error. It returns nil if err is nil.
func asError(err error) *api.Error {
	if errors.Is(err, io.ErrUnexpectedEOF) && !errors.As(err, new(*api.Error)) {
		return problem.MalformedJSON.Errorf("the body is truncated")
	}
	return problem.FromOrNil(err)
}
