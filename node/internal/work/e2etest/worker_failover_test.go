//go:build e2e

package e2etest_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/quorate/quorate/node/api"
	pb "github.com/quorate/quorate/node/api/quoratev1"
)

// redirectingNode is a mock node that advertises other nodes and sends the worker away: it drains sessions
// and rejects lease requests.
type redirectingNode struct {
	pb.UnimplementedWorkHandler
	server    *httptest.Server
	addr      string
	visited   chan<- string // receives addr on each visit
	advertise func(visits int) []string
	visits    atomic.Int32
}

// newRedirectingNode returns a mock node that is listening but not started. Set advertise before starting it.
func newRedirectingNode(t *testing.T, visited chan<- string) *redirectingNode {
	x := &redirectingNode{visited: visited}
	mux := http.NewServeMux()
	mux.Handle(pb.NewWorkHandler(x))
	mux.HandleFunc("POST /v1/agents/register", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") })
	mux.HandleFunc("POST /v1/leases", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(api.NodesHeader) != "" {
			w.Header().Set(api.NodesHeader, strings.Join(x.visit(), ","))
		}
		http.Error(w, "no problem of a node's, but a proxy's", http.StatusBadGateway)
	})
	s := httptest.NewUnstartedServer(mux)
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetHTTP1(true)
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(s.Close)
	x.server, x.addr = s, s.Listener.Addr().String()
	return x
}

func (x *redirectingNode) visit() []string {
	x.visited <- x.addr
	return x.advertise(int(x.visits.Add(1)))
}

func (x *redirectingNode) Session(_ context.Context, st *connect.BidiStream[pb.SessionRequest, pb.SessionResponse]) error {
	if m, err := st.Receive(); err != nil || m.Hello == nil {
		return errors.New("no hello")
	}
	return st.Send(&pb.SessionResponse{Welcome: &pb.Welcome{Nodes: x.visit()}, Drain: true})
}

// checkWorkerFailover runs a worker with one node's URL. The worker must try advertised nodes, forget
// those that are no longer advertised, and keep returning to the configured one.
func checkWorkerFailover(t *testing.T, worker func(url string) *exec.Cmd) {
	visited := make(chan string, 1024)
	given, early, late := newRedirectingNode(t, visited), newRedirectingNode(t, visited), newRedirectingNode(t, visited)
	given.advertise = func(visits int) []string {
		if visits == 1 {
			return []string{given.addr, early.addr, "0.0.0.0:1"}
		}
		return []string{late.addr}
	}
	early.advertise = func(int) []string { return []string{late.addr} }
	late.advertise = func(int) []string { return nil } // advertises nothing
	for _, x := range []*redirectingNode{given, early, late} {
		x.server.Start()
	}
	cmd := worker("http://" + given.addr)
	startLogged(t, cmd)
	defer func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // reports the kill
	}()
	within := time.After(3 * time.Minute)
	count := map[string]int{}
	for count[given.addr] < 4 || count[late.addr] < 2 {
		select {
		case addr := <-visited:
			count[addr]++
		case <-within:
			t.Fatalf("visits: configured node %s %d, early node %d, late node %d", given.addr, count[given.addr], count[early.addr], count[late.addr])
		}
	}
	if count[early.addr] != 1 {
		t.Errorf("%d visits to a node that is no longer advertised, want 1", count[early.addr])
	}
}
