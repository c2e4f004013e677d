package client

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// A reply is a mock node's treatment of one request.
type reply func(w http.ResponseWriter, isBatch bool)

func loseResponse(http.ResponseWriter, bool) { panic(http.ErrAbortHandler) }

func proxyUnavailable(w http.ResponseWriter, _ bool) { w.WriteHeader(http.StatusServiceUnavailable) }

func rejectRequest(retry api.Retry) reply {
	return func(w http.ResponseWriter, _ bool) {
		w.WriteHeader(http.StatusServiceUnavailable)
		_ = json.NewEncoder(w).Encode(api.Errorf(503, 5, "no_leader", retry, "no leader").WithHint("wait"))
	}
}

// rejectItem is rejectRequest, but gives the only item of a batch the error as its verdict.
func rejectItem(retry api.Retry) reply {
	return func(w http.ResponseWriter, isBatch bool) {
		if !isBatch {
			rejectRequest(retry)(w, false)
			return
		}
		verdicts := []api.SubmitVerdict{{Error: api.Errorf(503, 5, "no_leader", retry, "no leader").WithHint("wait")}}
		_ = json.NewEncoder(w).Encode(map[string]any{"tasks": verdicts, "outcomes": verdicts})
	}
}

func isScripted(r *http.Request) bool {
	isOperation := strings.HasPrefix(r.URL.Path, "/v1/tasks") || strings.HasSuffix(r.URL.Path, "/settle")
	return isOperation && r.Header.Get("X-Quorate-Actor") == "tester"
}

// dialScript returns a client of a node that gives the replies in order, and then repeats the last one.
func dialScript(t *testing.T, script []reply) *Client {
	var requests atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isScripted(r) {
			w.WriteHeader(http.StatusHTTPVersionNotSupported) // a probe; a stream then falls back to requests
			return
		}
		body, _ := io.ReadAll(r.Body)
		isBatch := strings.HasPrefix(string(body), "[") || strings.HasSuffix(r.URL.Path, "/settle")
		script[min(int(requests.Add(1)), len(script))-1](w, isBatch)
	}))
	t.Cleanup(s.Close)
	return dial(t, 500*time.Millisecond, s.URL)
}

func firstError(verdicts []api.SubmitVerdict, err error) error {
	if err != nil {
		return err
	}
	return verdicts[0].Error
}

func TestErrorKeepsTheDoubtOfAnEarlierAttempt(t *testing.T) {
	later := rejectItem(api.RetryLater)
	writes := map[string]func(*Client) error{
		"Submit": func(c *Client) error {
			_, err := c.Submit(t.Context(), api.TaskSpec{})
			return err
		},
		"SubmitBatch": func(c *Client) error { return firstError(c.SubmitBatch(t.Context(), []api.TaskSpec{{}})) },
		"Settle": func(c *Client) error {
			verdicts, err := c.Settle(t.Context(), "w", []api.Settlement{{}})
			if err != nil {
				return err
			}
			return verdicts[0].Error
		},
		"Submitter": func(c *Client) error {
			s := c.Submitter()
			defer s.Close()
			return firstError(s.Submit(t.Context(), []api.TaskSpec{{}}))
		},
		"PutFile": func(c *Client) error {
			_, err := c.PutFile(t.Context(), "t1", "f", api.FileUpload{}, strings.NewReader("x"))
			return err
		},
	}
	checks := make(chan func())
	count := 0
	expect := func(name string, c *Client, call func(*Client) error, want api.Retry) {
		count++
		go func() { // each call waits for its whole patience
			err := call(c)
			checks <- func() {
				if e, ok := errors.AsType[*api.Error](err); !ok || e.Retry != want || e.Code != "no_leader" || e.Hint != "wait" {
					t.Errorf("%s: got %#v, want no_leader with its hint and retry %s", name, err, want)
				}
			}
		}()
	}
	for name, x := range map[string]struct {
		script []reply
		want   api.Retry
	}{
		"only rejections":                {[]reply{later}, api.RetryLater},
		"lost response":                  {[]reply{loseResponse, later}, api.RetrySameKey},
		"unknown outcome":                {[]reply{rejectItem(api.RetrySameKey), later}, api.RetrySameKey},
		"lost response of a repetition":  {[]reply{later, loseResponse, later}, api.RetrySameKey},
		"unknown outcome of the request": {[]reply{rejectRequest(api.RetrySameKey), later}, api.RetrySameKey},
		"a proxy's 503":                  {[]reply{proxyUnavailable, later}, api.RetrySameKey},
	} {
		for operation, call := range writes {
			expect(operation+" after "+name, dialScript(t, x.script), call, x.want)
		}
	}
	expect("a failed repetition of a batch", dialScript(t, []reply{later, loseResponse}), writes["SubmitBatch"], api.RetrySameKey)
	expect("a read", dialScript(t, []reply{rejectRequest(api.RetrySameKey), later}), func(c *Client) error {
		_, err := c.Task(t.Context(), "t1", 0)
		return err
	}, api.RetryLater)
	for range count {
		(<-checks)()
	}
}

// Each attempt proposes another ID. A caller who finds no task under the last one would submit again.
func TestSubmissionInDoubtNamesNoTaskOfARejectedAttempt(t *testing.T) {
	reject := func(w http.ResponseWriter, isBatch bool) {
		e := api.Errorf(503, 5, "no_leader", api.RetryLater, "no leader")
		e.Task = "t2"
		if isBatch {
			_ = json.NewEncoder(w).Encode(map[string]any{"tasks": []api.SubmitVerdict{{Error: e}}})
			return
		}
		w.WriteHeader(e.Status)
		_ = json.NewEncoder(w).Encode(e)
	}
	script := []reply{loseResponse, reject}
	_, single := dialScript(t, script).Submit(t.Context(), api.TaskSpec{})
	batch := firstError(dialScript(t, script).SubmitBatch(t.Context(), []api.TaskSpec{{}}))
	for _, err := range []error{single, batch} {
		if e, ok := errors.AsType[*api.Error](err); !ok || e.Retry != api.RetrySameKey || e.Task != "" {
			t.Errorf("got %#v, want same_key without a task", err)
		}
	}
}
