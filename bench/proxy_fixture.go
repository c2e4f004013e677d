package bench

import (
	"context"
	"net"
	"net/http"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

// proxyFixture holds the mock server and the clients of a benchmark of the credential proxy.
type proxyFixture struct {
	origin string // URL of the server
	server *http.Server
	admin  *qclient.Client
	http   *http.Client // trusts the nodes' certificates
}

func newProxyFixture(ctx context.Context, cluster *proc.Cluster, mock http.Handler) (*proxyFixture, error) {
	login, err := cluster.Client(ctx, "bench-admin", api.RoleAdmin)
	if err != nil {
		return nil, err
	}
	admin, err := qclient.New(login)
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		admin.Close()
		return nil, err
	}
	f := &proxyFixture{
		origin: "http://" + l.Addr().String(),
		server: &http.Server{Handler: mock, ReadHeaderTimeout: time.Minute},
		admin:  admin,
		http:   &http.Client{Transport: &http.Transport{TLSClientConfig: login.TLS, MaxIdleConnsPerHost: maxAgents, DisableCompression: true}},
	}
	go f.server.Serve(l) //nolint:errcheck // ends with close
	return f, nil
}

func (f *proxyFixture) close() {
	f.http.CloseIdleConnections()
	f.admin.Close()
	f.server.Close()
}
