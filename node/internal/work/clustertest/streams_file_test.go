//go:build integration

package clustertest_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const part = ledger.FilePartBytes

// noise returns bytes that do not compress.
func noise(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size), byte(size >> 16)}).Read(b) // never fails
	return b
}

func (h *streamHolder) upload() api.FileUpload {
	return api.FileUpload{AgentID: "a", Epoch: h.lease.Epoch}
}

func (h *streamHolder) put(name string, content []byte) api.File {
	h.t.Helper()
	f, err := h.Admin.PutFile(h.t.Context(), h.id, name, h.upload(), bytes.NewReader(content))
	if err != nil {
		h.t.Fatal(err)
	}
	return f
}

// putChunked sends one upload of unknown size to a node, and returns the response or the error.
func (h *streamHolder) putChunked(n *nodetest.Node, name string, content io.Reader, header ...string) string {
	url := fmt.Sprintf("%s/v1/tasks/%s/files/%s?agent_id=a&epoch=%d", n.URL, h.id, name, h.lease.Epoch)
	req, err := http.NewRequestWithContext(h.t.Context(), "PUT", url, io.NopCloser(content))
	if err != nil {
		return err.Error()
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := h.HTTP("").Do(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body) // the caller checks it
	return string(body)
}

// pausedUpload has sent two parts when it returns. finish sends the rest, or breaks off with an error.
func (h *streamHolder) pausedUpload(n *nodetest.Node, name string) (finish func(error) string) {
	r, w := io.Pipe()
	response := make(chan string, 1)
	h.Go(func(context.Context) { response <- h.putChunked(n, name, r) })
	_, _ = w.Write(noise(2*part + 9000)) // the response shows a failure
	h.Advance(time.Second)
	return func(err error) string {
		w.CloseWithError(err)
		return <-response
	}
}

func (h *streamHolder) expectFile(cl *client.Client, name string, want []byte) {
	h.t.Helper()
	_, r, err := cl.OpenFile(h.t.Context(), h.id, name)
	if err != nil {
		h.t.Fatal(err)
	}
	defer r.Close()
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, want) {
		h.t.Fatalf("file %q has %d bytes, want %d: %v", name, len(got), len(want), err)
	}
}

func (h *streamHolder) expectNoFile(name, code string) {
	h.t.Helper()
	_, _, err := h.Admin.OpenFile(h.t.Context(), h.id, name)
	h.ExpectCode(code, err)
}

func TestFilesAtEveryNode(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 5}, func(t *testing.T, c *nodetest.Cluster) {
		awaitThreeReplicas(c)
		h := hold(c)
		for name, size := range map[string]int{"empty": 0, "..": 1, "a/b ü?%.csv": part, strings.Repeat("<", api.MaxStepNameBytes): 2*part + 1} {
			content := noise(size)
			want := api.File{TaskID: h.id, Name: name, Size: int64(size), SHA256: fmt.Sprintf("%x", sha256.Sum256(content)), ContentType: "application/octet-stream"}
			if first, again := h.put(name, content), h.put(name, noise(4*part)); first != want || again != want {
				t.Errorf("%+v, then %+v, want %+v", first, again, want)
			}
			for _, n := range c.Nodes {
				h.expectFile(h.only(n), name, content)
			}
		}
		h.step(api.StepRequest{Name: "value", Value: []byte("1")})
		c.ExpectCode("step_differs", nodetest.Err(c.Admin.PutFile(t.Context(), h.id, "value", h.upload(), strings.NewReader("x"))))
		h.expectNoFile("value", "file_not_found")
		h.complete()
		for _, name := range []string{"empty", "new"} {
			c.ExpectCode("stale_lease", nodetest.Err(c.Admin.PutFile(t.Context(), h.id, name, h.upload(), bytes.NewReader(noise(4*part)))))
		}
	})
}

func TestDownloadHeaders(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		h, content := hold(c), noise(part+10)
		h.putChunked(c.Nodes[0], "page.html", bytes.NewReader(content), "Content-Type", "text/html")
		if got := h.putChunked(c.Nodes[0], "odd", bytes.NewReader(content), "Content-Type", "text/plain, text/html"); !strings.Contains(got, "bad_parameter") {
			t.Errorf("two media types: %s", got)
		}
		url, etag := c.Nodes[0].URL+"/v1/tasks/"+h.id+"/files/page.html", fmt.Sprintf(`"%x"`, sha256.Sum256(content))
		got := h.open("HEAD", url).Header
		for name, want := range map[string]string{"Content-Type": "text/html", "Content-Disposition": "attachment; filename=page.html", "ETag": etag,
			"X-Content-Type-Options": "nosniff", "Content-Security-Policy": "default-src 'none'; sandbox", "Content-Length": fmt.Sprint(len(content))} {
			if got.Get(name) != want {
				t.Errorf("%s: %q, want %q", name, got.Get(name), want)
			}
		}
		for _, x := range []struct {
			header []string
			status int
			want   []byte
		}{
			{[]string{"Range", fmt.Sprintf("bytes=%d-%d", part-2, part+1)}, 206, content[part-2 : part+2]},
			{[]string{"Range", "bytes=-3"}, 206, content[len(content)-3:]},
			{[]string{"Range", "bytes=0-0,2-2"}, 200, content},
			{[]string{"Range", "bytes=1-", "If-Range", `"other"`}, 200, content},
			{[]string{"If-None-Match", etag}, 304, nil},
			{[]string{"Range", "bytes=999999-"}, 416, []byte("bad_range")},
			{[]string{"If-Match", `"other"`}, 412, []byte("file_differs")},
		} {
			resp := h.open("GET", url, x.header...)
			body, err := io.ReadAll(resp.Body)
			if err != nil || resp.StatusCode != x.status || !bytes.Contains(body, x.want) || x.status < 400 && len(body) != len(x.want) {
				t.Errorf("%q: %s, %d bytes, %v", x.header, resp.Status, len(body), err)
			}
		}
	})
}

func TestInterruptedTransfers(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h, content := hold(c), noise(3*part)
		finish := h.pausedUpload(c.Nodes[0], "broken")
		h.expectNoFile("broken", "file_not_found")
		finish(errors.New("the disk failed"))
		c.Advance(time.Second)
		if page, err := c.Admin.Steps(t.Context(), h.id, 0, 0); err != nil || len(page.Steps) > 0 {
			t.Errorf("a broken upload has left %+v, %v", page, err)
		}

		first, second := h.pausedUpload(c.Nodes[0], "twice"), h.pausedUpload(c.Nodes[1], "twice")
		if got := first(nil); !strings.Contains(got, "upload_replaced") {
			t.Errorf("the replaced upload: %s", got)
		}
		if want := h.put("twice", content); !strings.Contains(second(nil), want.SHA256) {
			t.Error("an upload that finished later did not return the stored file")
		}
		h.expectFile(c.Admin, "twice", content)

		leader := c.Leader(1)
		through, beside := h.pausedUpload(leader, "lost"), h.pausedUpload(c.Follower(1), "kept")
		large := noise(24 * part)
		h.put("large", large)
		_, r, err := c.ClientOf(leader).OpenFile(t.Context(), h.id, "large")
		c.ExpectCode("", err)
		defer r.Close()
		leader.Kill()
		through(nil)
		beside(nil)
		if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, large) {
			t.Errorf("the download has %d bytes: %v", len(got), err)
		}
		h.expectFile(c.Admin, "kept", noise(2*part+9000))
		h.expectNoFile("lost", "file_not_found")
		h.put("lost", content)
		h.expectFile(c.Admin, "lost", content)
	})
}

func TestLargestFile(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		h, content := hold(c), make([]byte, api.MaxFileBytes+1)
		if got := h.putChunked(c.Nodes[0], "large", bytes.NewReader(content)); !strings.Contains(got, "step_too_large") {
			t.Errorf("one byte too many: %s", got)
		}
		if page, err := c.Admin.Steps(t.Context(), h.id, 0, 0); err != nil || len(page.Steps) > 0 {
			t.Errorf("the rejected upload has left %+v, %v", page, err)
		}
		h.put("large", content[1:])
		h.expectFile(c.Admin, "large", content[1:])
	})
}
