package client

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestSettleAndLeaseFallsBackForAnOlderNode(t *testing.T) {
	mux := http.NewServeMux()
	respond := func(path string, status int, body string) {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		})
	}
	respond("/v1/tasks/t1/complete", 400, `{"status":400,"code":"unknown_field","retry":"`+string(api.RetryNo)+`"}`)
	respond("/v1/leases/settle", 200, `{"outcomes":[{"task_id":"t1","state":"completed"}]}`)
	respond("/v1/leases", 200, `{"tasks":[{"task_id":"t2"}]}`)
	server := httptest.NewServer(mux)
	defer server.Close()
	c, err := New(Config{URLs: []string{server.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	v, err := c.SettleAndLease(t.Context(), "a", api.Settlement{TaskID: "t1", Epoch: 1, Verdict: api.VerdictComplete}, api.NextRequest{})
	if err != nil || v.State != "completed" || len(v.Next.Tasks) != 1 || v.Next.Tasks[0].TaskID != "t2" {
		t.Fatalf("%+v, %v", v, err)
	}
}
