//go:build integration

package clustertest_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// fixture is a cluster in which agent a holds reservation n and leads its fleet.
type fixture struct {
	*nodetest.Cluster
	t           *testing.T
	reservation api.Reservation
	leader      api.FleetLeader
}

func runCutOff(t *testing.T, o nodetest.Options, test func(*testing.T, *fixture)) {
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		f := &fixture{Cluster: c, t: t}
		f.acquire()
		test(t, f)
		c.VerifyLedgers()
	})
}

func (f *fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) acquire() {
	f.t.Helper()
	f.Register("a", "do:it")
	var err error
	f.reservation, err = f.Admin.Reserve(f.t.Context(), api.NewReservation{AgentID: "a", Name: "n"}, 0)
	f.check(err)
	f.leader, err = f.Admin.StandForLeader(f.t.Context(), api.Candidacy{AgentID: "a"}, time.Minute)
	f.check(err)
}

// expect checks whether agent a still holds both the reservation and the leadership.
func (f *fixture) expect(intact bool, when string) {
	f.t.Helper()
	page, err := f.Admin.Reservations(f.t.Context(), api.ReservationFilter{AgentID: "a"})
	f.check(err)
	list, err := f.Admin.FleetLeaders(f.t.Context(), "default")
	f.check(err)
	if held, leader := len(page.Reservations), list.Leaders[0].LeaderID; intact != (held == 1 && leader == "a") {
		f.t.Fatalf("%s: %d reservations, leader %q", when, held, leader)
	}
}

// request parses "METHOD PATH BODY".
func (f *fixture) request(line string, header http.Header) *http.Request {
	parts := strings.SplitN(line+" ", " ", 3)
	r, err := http.NewRequest(parts[0], f.Nodes[0].URL+parts[1], strings.NewReader(strings.TrimSpace(parts[2])))
	f.check(err)
	if header != nil {
		r.Header = header.Clone()
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Accept", "application/json, text/event-stream")
	return r
}

func (f *fixture) send(line string, header http.Header) (status int) {
	resp, err := f.NewHost().HTTP().Do(f.request(line, header))
	f.check(err)
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	f.check(err)
	return resp.StatusCode
}

func (f *fixture) duplicate(line string, header http.Header) {
	f.t.Helper()
	f.expect(false, "after "+line)
	f.acquire()
	if status := f.send(line, header); status >= 300 {
		f.t.Fatalf("duplicate of %s: status %d", line, status)
	}
	f.expect(true, "after a duplicate of "+line)
}

var bareRequests = []string{
	"DELETE /v1/reservations?agent_id=a&name=n",
	`POST /v1/coordination/resign {"agent_id":"a"}`,
	"DELETE /v1/agents/a",
	"DELETE /wwa/v1/agents/a",
	`POST /mcp {"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"release_files","arguments":{"me":"a"}}}`,
}

func TestDuplicatesOfClientCallsEndNothingNewer(t *testing.T) {
	runCutOff(t, nodetest.Options{Shards: 2}, func(t *testing.T, f *fixture) {
		target, err := url.Parse(f.Nodes[1].URL)
		f.check(err)
		replays := make(chan func(), 1)
		proxy, _ := f.Mock(&httputil.ReverseProxy{Transport: f.NewHost().HTTP().Transport, Rewrite: func(p *httputil.ProxyRequest) {
			if p.SetURL(target); p.In.Method != http.MethodGet {
				body, _ := io.ReadAll(p.In.Body)
				if len(body) > 0 {
					p.Out.Body = io.NopCloser(bytes.NewReader(body))
				}
				replays <- func() { f.duplicate(fmt.Sprintf("%s %s %s", p.In.Method, p.In.RequestURI, body), p.In.Header) }
			}
		}})
		cl := f.Client(client.Config{URLs: []string{proxy}, OnlyURLs: true})
		_, err = cl.ReleaseAll(t.Context(), api.ReservationFilter{AgentID: "a", Name: "n"}, "")
		f.check(err)
		(<-replays)()
		_, err = cl.Resign(t.Context(), "", "a")
		f.check(err)
		(<-replays)()
		f.check(cl.Deregister(t.Context(), "a"))
		(<-replays)()
	})
}

func TestKeysAndEpochsMakeDuplicatesHarmless(t *testing.T) {
	runCutOff(t, nodetest.Options{}, func(_ *testing.T, f *fixture) {
		twice := func(line string, header http.Header) {
			f.send(line, header)
			f.duplicate(line, header)
		}
		for i, line := range bareRequests {
			twice(line, http.Header{"Idempotency-Key": {fmt.Sprint(i)}})
		}
		twice(fmt.Sprint("DELETE /v1/reservations?agent_id=a&name=n&epoch=", f.reservation.Epoch), nil)
		twice(fmt.Sprintf(`POST /v1/coordination/resign {"agent_id":"a","term":%d}`, f.leader.Term), nil)
	})
}

func TestAskingAgainSupersedesARequestInFlight(t *testing.T) {
	runCutOff(t, nodetest.Options{Nodes: 1}, func(t *testing.T, f *fixture) {
		cutoff, err := f.Admin.Cutoff(t.Context(), api.CutoffScope{})
		f.check(err)
		f.acquire() // same reservation, term and manifest
		f.Nodes[0].Stop()
		f.Nodes[0].Restart()
		f.AwaitReady()
		for _, line := range append([]string{"DELETE /v1/reservations/" + f.reservation.ReservationID}, bareRequests...) {
			f.send(line, http.Header{api.CutoffHeader: {cutoff}})
			f.expect(true, line)
		}
		for _, bad := range []string{"soon", "9:9999"} {
			if status := f.send(bareRequests[0], http.Header{api.CutoffHeader: {bad}}); status != http.StatusBadRequest {
				t.Errorf("cutoff %q: status %d", bad, status)
			}
		}
		l, err := f.Admin.StandForLeader(t.Context(), api.Candidacy{AgentID: "a", LeaseSeconds: 1}, 0)
		if f.check(err); l.EndsAt.Before(*f.leader.EndsAt) {
			t.Errorf("the lease was shortened from %v to %v", f.leader.EndsAt, l.EndsAt)
		}
	})
}

func TestBareRequestOnAClosedConnectionIsDropped(t *testing.T) {
	runCutOff(t, nodetest.Options{}, func(_ *testing.T, f *fixture) {
		for _, line := range bareRequests {
			r := f.request(line, nil)
			conn, err := f.NewHost().Dial(context.Background(), "tcp", r.URL.Host)
			f.check(err)
			f.send(line, nil)
			f.expect(false, line)
			f.acquire()
			f.Advance(2 * time.Second)
			f.check(r.Write(conn))
			f.Advance(100 * time.Millisecond) // the close is retransmitted a round trip later
			f.check(conn.Close())
			f.Advance(time.Second)
			f.expect(true, "after a duplicate of "+line)
		}
	})
}

func TestReleaseByIDStaysWithinTheFleet(t *testing.T) {
	runCutOff(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, f *fixture) {
		other := f.Client(client.Config{Token: f.Token(api.NewToken{Name: "other", Roles: []string{api.RoleAdmin}, FleetID: "other"})})
		f.check(other.Release(t.Context(), f.reservation.ReservationID, ""))
		f.expect(true, "after a release by another fleet")
	})
}
