package web

import (
	"cmp"
	"errors"
	"io"
	"mime"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/taskfile"
)

// uploadOperation is the operation whose body is a file.
const uploadOperation = "put_file"

// transfer admits an upload or a download, which may last long and holds one part in memory.
func (s *server) transfer(r *http.Request) (done func(), err error) {
	leave, err := s.lasts(r)
	if err != nil {
		return nil, err
	}
	meter := s.cfg.Bytes.Meter()
	if err := meter.Add(taskfile.TransferBytes); err != nil {
		leave()
		return nil, err
	}
	return func() { s.cfg.Bytes.Give(meter.Done()); leave() }, nil
}

func (s *server) putFile(w http.ResponseWriter, r *http.Request) error {
	in, err := ops.Read[taskfile.Target](r.Context(), s.request(r))
	if err != nil {
		return err
	}
	done, err := s.transfer(r)
	if err != nil {
		return err
	}
	defer done()
	body := &upload{body: r.Body}
	f, err := taskfile.PutOp.Call(r.Context(), s.table, taskfile.Upload{Target: in, ContentType: r.Header.Get("Content-Type"), Size: r.ContentLength, Content: body})
	// Many clients read no response until they have sent the whole body, and would see only a broken connection.
	if waits := body.read == 0 && r.Header.Get("Expect") != ""; !waits && !body.failed && r.ContentLength <= api.MaxFileBytes {
		_, _ = io.CopyN(io.Discard, body, api.MaxFileBytes-body.read)
	}
	return answer(s, w, f, err)
}

// upload is a request body whose errors are API errors.
type upload struct {
	body   io.Reader
	read   int64
	failed bool
}

func (u *upload) Read(p []byte) (int, error) {
	n, err := u.body.Read(p)
	if u.read += int64(n); err == nil || errors.Is(err, io.EOF) {
		return n, err
	}
	if u.failed = true; errors.Is(err, io.ErrUnexpectedEOF) {
		return n, problem.UnreadableBody.Errorf("the upload ended after %d bytes, and no file was stored", u.read)
	}
	return n, bodyError(err)
}

func (s *server) getFile(w http.ResponseWriter, r *http.Request) error {
	done, err := s.transfer(r)
	if err != nil {
		return err
	}
	defer done()
	f, err := taskfile.OpenOp.Call(r.Context(), s.table, taskfile.Name{ID: r.PathValue("id"), Name: r.PathValue("name")})
	if err != nil {
		return err
	}
	if v := r.Header.Get("Range"); strings.Contains(v, ",") || !strings.HasPrefix(v, "bytes=") {
		r.Header.Del("Range") // each of many tiny ranges would cost the read of a part
	}
	h := w.Header()
	h.Set("Content-Type", cmp.Or(f.ContentType, "application/octet-stream"))
	h.Set("ETag", `"`+f.SHA256+`"`)
	// An agent chose the content and its type, so it must never run with the origin of the console.
	h.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": path.Base(f.Name)}))
	h.Set("Content-Security-Policy", "default-src 'none'; sandbox")
	h.Set("X-Content-Type-Options", "nosniff")
	if !hasTicket(r) {
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
	}
	out := &download{ResponseWriter: w}
	http.ServeContent(out, r, "", time.Time{}, f)
	if out.refused == 0 {
		return f.Err()
	}
	h.Del("Content-Disposition")
	if h["Cache-Control"] = noStore; out.refused == http.StatusPreconditionFailed {
		return problem.FileDiffers.Errorf("file %q has another ETag than If-Match", f.Name)
	}
	return problem.BadRange.Errorf("range %s does not fit a file of %d bytes", excerpt([]byte(r.Header.Get("Range"))), f.Size)
}

// download withholds the plain-text errors of [http.ServeContent].
type download struct {
	http.ResponseWriter
	refused int
}

func (d *download) WriteHeader(status int) {
	if status >= 400 {
		d.refused = status
		return
	}
	d.ResponseWriter.WriteHeader(status)
}

func (d *download) Write(b []byte) (int, error) {
	if d.refused != 0 {
		return len(b), nil
	}
	return d.ResponseWriter.Write(b)
}
