package workload

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/node/client"
)

// stuckCluster has one ready task, which it withholds for a while. If down is set, lease calls fail meanwhile.
func stuckCluster(stuck time.Duration, down bool) http.HandlerFunc {
	const ready = `{"task_id":"t1","state":"ready"}`
	end := time.Now().Add(stuck)
	return func(w http.ResponseWriter, r *http.Request) {
		switch over := time.Now().After(end); {
		case r.URL.Path == "/v1/leases" && over, r.URL.Path == "/v1/tasks" && !over:
			fmt.Fprintf(w, `{"tasks":[%s]}`, ready)
		case r.URL.Path == "/v1/leases" && down:
			w.WriteHeader(http.StatusServiceUnavailable)
		default:
			fmt.Fprint(w, ready)
		}
	}
}

func TestPlantedStalls(t *testing.T) {
	for name, c := range map[string]struct {
		stuck time.Duration
		down  bool
		want  []string
	}{
		"slow":   {10 * time.Second, false, nil},
		"outage": {3 * time.Minute, true, nil},
		"stuck":  {time.Hour, false, []string{oracle.RuleIdle, oracle.RuleUnfinished}},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
			server := &http.Server{Handler: stuckCluster(c.stuck, c.down)}
			go server.Serve(l)
			defer server.Close()
			cfg := client.Config{URLs: []string{"http://127.0.0.1:1"}, OnlyURLs: true, Dial: l.dial}
			admin, err := client.New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer admin.Close()
			w := &Workload{cfg: Config{Drain: time.Minute, Client: func(string) client.Config { return cfg }}, log: oracle.NewLog(), admin: admin, submitter: admin}
			a := &idleAgent{Workload: w, id: "idle", node: wire.Client{Base: cfg.URLs[0], HTTP: w.httpClient(time.Minute)}}
			a.poll(t.Context(), "t1")
			err = w.AwaitAllFinished(t.Context())
			if err != nil || !slices.EqualFunc(w.log.Reported, c.want, func(v oracle.Violation, rule string) bool { return v.Rule == rule }) {
				t.Errorf("%s: got %v (%v), want %v", name, w.log.Reported, err, c.want)
			}
		})
	}
}
