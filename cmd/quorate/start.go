package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/term"

	"github.com/quorate/quorate/bench"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
)

type logFlags struct {
	LogLevel  string `enum:"debug,info,warn,error" default:"info" help:"debug, info, warn or error."`
	LogFormat string `enum:"text,json" default:"text" help:"text or json."`
}

func (f logFlags) logger(w io.Writer) *slog.Logger {
	var level slog.Level
	_ = level.UnmarshalText([]byte(f.LogLevel)) // an enum
	opts := &slog.HandlerOptions{Level: level}
	if f.LogFormat == "json" {
		return slog.New(slog.NewJSONHandler(w, opts))
	}
	return slog.New(slog.NewTextHandler(w, opts))
}

type startCmd struct {
	DataDir         string         `required:"" placeholder:"DIR" help:"Where the node keeps everything."`
	NodeID          string         `placeholder:"N" help:"The node's name for ever; default made up at the first start."`
	API             string         `name:"api" default:"127.0.0.1:7700" env:"QUORATE_LISTEN_API" help:"API address: HOST:PORT, or one of the two."`
	Peer            string         `default:"127.0.0.1:7701" help:"Peer address."`
	Gossip          string         `default:"127.0.0.1:7702" help:"Gossip address."`
	Join            []string       `placeholder:"A,B" help:"Gossip addresses of other nodes, port 7702 unless they say another; the node's own may be among them."`
	Advertise       string         `placeholder:"HOST" help:"The host by which others reach this node, or api=HOST:PORT,peer=HOST:PORT,gossip=HOST:PORT, any of them; default found when it listens on 0.0.0.0."`
	BootstrapExpect int            `default:"3" help:"How many nodes make a new cluster."`
	Cluster         string         `placeholder:"NAME" help:"The cluster's name; default quorate."`
	Shards          *int           `placeholder:"N" help:"Task shards of a new cluster, for ever; 0: one for every four processors of the node that founds it."`
	RepairAfter     time.Duration  `default:"5m" help:"How long a node may be gone before others get its replicas, where more than three are left; 0: never."`
	AgentInterval   time.Duration  `default:"30s" help:"How often an agent should be heard of."`
	MaxPayload      *int           `type:"bytes" placeholder:"1048576" help:"Bytes of one task's input, context or result."`
	DiskReserve     *int64         `type:"bytes" placeholder:"268435456" help:"Bytes of disk kept free: with less, new tasks are refused and what ends tasks goes on. Negative: none."`
	DiskBudget      *int64         `type:"bytes" placeholder:"BYTES" help:"Bytes the data directory may hold: from seven eighths of it on, new tasks are refused. 0: as much as there is."`
	MemoryBudget    *int64         `type:"bytes" placeholder:"BYTES" help:"Bytes to size caches, memtables and queues by; 0: sized for throughput."`
	Preset          string         `enum:"none,edge" default:"none" help:"edge: a small device (32 MiB memory budget, 1 GiB disk budget, one shard of tasks, ended tasks kept a day); options given beside it win."`
	TaskRetention   *time.Duration `placeholder:"24h" help:"Keep ended tasks and their idempotency keys this long (at least 1m), in fleets without a retention of their own (quorate ledger retention); 0: for ever."`
	ArchiveDir      string         `type:"path" placeholder:"DIR" help:"Where audit records go when their fleets' retention is over (quorate ledger retention --records); default archive in the data directory."`
	AuditLevel      string         `default:"hash" enum:"hash,log" help:"hash: audit records go into Merkle trees, for checkpoints and proofs. log: they are kept only."`
	AutoApprove     []string       `placeholder:"ACTION:TARGET" help:"exactly_once actions that need no human; a star stands for all. The same on every node."`
	RankSuccess     float64        `help:"Weight of measured success in ranking agents; all three 0: 1, 0.3 and 0.3."`
	RankLoad        float64        `help:"Weight of load."`
	RankTrust       float64        `help:"Weight of trust."`
	SampleLeases    int            `placeholder:"N" default:"100" help:"One lease in so many leaves an audit record with the agents that it was decided among, for quorate compliance replay --weights; 0: none."`
	FleetWeight     map[string]int `mapsep:"," placeholder:"FLEET=N" help:"A fleet's share of the agents that several fleets have work for, against the others'; default 1 each."`
	ClusterKey      string         `placeholder:"FILE" env:"QUORATE_CLUSTER_KEY_FILE" help:"File with the cluster's secret, as quorate keygen prints it, the same for every node: they speak TLS to one another and to callers, who need tokens, and gossip is encrypted. Read until the node belongs to the cluster."`
	TLSCert         string         `name:"tls-cert" placeholder:"FILE" env:"QUORATE_LISTEN_TLS_CERT" help:"Certificate (PEM) that the API shows; read again when it changes."`
	TLSKey          string         `name:"tls-key" placeholder:"FILE" env:"QUORATE_LISTEN_TLS_KEY" help:"Its private key (PEM)."`
	TLSCA           string         `name:"tls-ca" placeholder:"FILE" env:"QUORATE_LISTEN_TLS_CA" help:"CA certificates (PEM): the API lets in only clients with a certificate of theirs, and that names who asks."`
	Auth            bool           `help:"Require a token from every caller; the data directory remembers it. A cluster created with --cluster-key always does."`
	NoAuth          bool           `help:"Accept callers without a token for this run, although the data directory requires authentication."`
	AcceptNewKey    bool           `help:"The cluster key is lost: use the one in --cluster-key instead. Stored secrets must be set again. No effect while the data directory has the cluster's key."`
	OIDCIssuer      string         `name:"oidc-issuer" placeholder:"URL" env:"QUORATE_OIDC_ISSUER" help:"The company's login (OpenID Connect), by which people get into the console. It has to know https://NODE:7700/ui/signin/back as an address to lead back to."`
	OIDCClient      string         `name:"oidc-client" placeholder:"ID" env:"QUORATE_OIDC_CLIENT" help:"What it calls the console."`
	OIDCSecret      string         `name:"oidc-secret" placeholder:"FILE" env:"QUORATE_OIDC_SECRET_FILE" help:"File with the secret that it gave the console; read at each signing in."`
	OIDCGroup       []string       `name:"oidc-group" placeholder:"GROUP=ROLE" env:"QUORATE_OIDC_GROUP" help:"What people of a group may do: roles as tokens have them, joined by +, and @FLEET behind them for one fleet only. A star stands for everybody. The first that is somebody's says for which fleet."`
	OTLPEndpoint    string         `name:"otlp-endpoint" placeholder:"URL" env:"OTEL_EXPORTER_OTLP_ENDPOINT" help:"An OpenTelemetry collector that takes OTLP over HTTP, such as http://127.0.0.1:4318: it gets spans of tasks."`
	OTLPHeader      []string       `name:"otlp-header" placeholder:"NAME=VALUE" env:"OTEL_EXPORTER_OTLP_HEADERS" help:"Headers for it, the values percent-encoded."`
	InsecureListen  bool           `help:"Allow addresses outside loopback for what lets anybody in: the API without tokens or --tls-ca, and without --cluster-key everything."`
	AllowHost       []string       `placeholder:"NAME" help:"Names under which the API may be used through a loopback address, beside localhost, addresses and this machine's names: for a reverse proxy in front that passes its own Host header on. A star: any."`
	Pprof           string         `placeholder:"ADDR" help:"Serve Go profiles (/debug/pprof/) on this loopback address."`
	Profile         string         `placeholder:"DIR" help:"Write a CPU profile below this directory when the node stops."`
	logFlags        `embed:""`
}

// pprofPort is where profiles are served when only a host is given.
const pprofPort = 6060

// servePprof serves profiles until the process ends; never outside loopback.
func servePprof(addr string) error {
	if addr == "" {
		return nil
	}
	full, err := api.Address(addr, pprofPort)
	host, _, _ := net.SplitHostPort(full)
	if ip := net.ParseIP(host); err != nil || host != "localhost" && (ip == nil || !ip.IsLoopback()) {
		return usageError{fmt.Errorf("--pprof %s: want a loopback address such as 127.0.0.1:6060", addr)}
	}
	l, err := net.Listen("tcp", full)
	if err != nil {
		return api.Errorf(500, 2, "cannot_start", api.RetryNo, "profiles: %v", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	go func() { _ = (&http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}).Serve(l) }()
	return nil
}

func (c *startCmd) config(log *slog.Logger) node.Config {
	// What an option that was not given stands for; one that was given wins, also
	// when it says what it would be by default.
	e := node.Config{MaxPayloadBytes: 1 << 20, DiskReserveBytes: 256 << 20, TaskRetention: 24 * time.Hour}
	if c.Preset == "edge" {
		e = node.Edge()
	}
	return node.Config{DataDir: c.DataDir, NodeID: c.NodeID, APIAddr: c.API, PeerAddr: c.Peer, GossipAddr: c.Gossip,
		Join: c.Join, Advertise: c.Advertise, BootstrapExpect: c.BootstrapExpect, Cluster: c.Cluster, Shards: given(c.Shards, e.Shards), AgentInterval: c.AgentInterval, RepairAfter: cmp.Or(c.RepairAfter, -1),
		MaxPayloadBytes: given(c.MaxPayload, e.MaxPayloadBytes), RankSuccess: c.RankSuccess, RankLoad: c.RankLoad, RankTrust: c.RankTrust, SampleLeases: cmp.Or(c.SampleLeases, -1), FleetWeights: c.FleetWeight,
		DiskReserveBytes: given(c.DiskReserve, e.DiskReserveBytes), DiskBudgetBytes: given(c.DiskBudget, e.DiskBudgetBytes),
		MemoryBudgetBytes: given(c.MemoryBudget, e.MemoryBudgetBytes), AuditLevel: c.AuditLevel, ArchiveDir: c.ArchiveDir,
		TaskRetention: given(c.TaskRetention, e.TaskRetention), TLSCert: c.TLSCert, TLSKey: c.TLSKey, TLSCA: c.TLSCA, Auth: c.Auth, NoAuth: c.NoAuth, AcceptNewKey: c.AcceptNewKey,
		OIDCIssuer: c.OIDCIssuer, OIDCClient: c.OIDCClient, OIDCSecretFile: c.OIDCSecret, OIDCGroups: c.OIDCGroup, OTLPEndpoint: c.OTLPEndpoint, OTLPHeaders: c.OTLPHeader, InsecureListen: c.InsecureListen, AllowHosts: c.AllowHost, AutoApprove: c.AutoApprove, Logger: log}
}

// given is the option, or def when it was not given.
func given[T any](option *T, def T) T {
	if option == nil {
		return def
	}
	return *option
}

// Run runs a node until a signal or a reason to stop.
func (c *startCmd) Run(ctx context.Context, con console) error {
	if err := servePprof(c.Pprof); err != nil {
		return err
	}
	if c.Profile != "" {
		defer bench.StartProfile(c.Profile)()
	}
	cfg := c.config(c.logger(con.err))
	var err error
	if cfg.ClusterKey, err = clusterKey(c.ClusterKey, c.DataDir, cfg.Logger); err != nil {
		return err
	}
	if b := cfg.MemoryBudgetBytes; b > 0 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(3 * b) // the runtime's soft limit: with less a busy node collects without end (docs/benchmarks.md)
	}
	n, err := node.Open(cfg)
	if errors.As(err, new(*api.AddressError)) {
		return usageError{err}
	}
	if err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		cfg.Logger.Info("stopping", "layer", "L1", "node", n.NodeID(), "reason", context.Cause(ctx).Error())
		return n.Close()
	case err := <-n.Fatal():
		_ = n.Close() // the reason matters more
		return api.Errorf(500, 5, "node_stopped", api.RetryNo, "%v", err).WithHint("the node's log has more")
	}
}

type devCmd struct {
	Nodes        int      `default:"3" help:"1, 3, 5 or 7."`
	Shards       int      `help:"Task shards of a new cluster; 0: as quorate start."`
	DataDir      string   `placeholder:"DIR" help:"Keep the cluster here; default a temporary directory, removed at the end."`
	AutoApprove  []string `placeholder:"ACTION:TARGET" help:"exactly_once actions that need no human; a star stands for all."`
	SampleLeases int      `placeholder:"N" default:"100" help:"As quorate start."`
	logFlags     `embed:""`
}

// Run runs a cluster in this process until a signal.
func (c *devCmd) Run(ctx context.Context, con console) error {
	if c.Nodes < 1 || c.Nodes > node.MaxVoters || c.Nodes%2 == 0 {
		return usageError{fmt.Errorf("--nodes %d: want 1, 3, 5 or 7", c.Nodes)}
	}
	dir := c.DataDir
	if dir == "" {
		tmp, err := os.MkdirTemp("", "quorate-dev-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(tmp)
		dir = tmp
	}
	if c.LogLevel == "info" {
		c.LogLevel = "warn" // several nodes talk at once
	}
	var nodes []*node.Node
	defer func() {
		for _, n := range nodes {
			if err := n.Close(); err != nil {
				say(con.err, "quorate: %v\n", err)
			}
		}
	}()
	fatal, broken := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer broken(nil)
	var join []string
	for i := range c.Nodes {
		name := "node" + strconv.Itoa(i+1)
		cfg := node.Config{DataDir: filepath.Join(dir, name), NodeID: name, APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
			Join: join, BootstrapExpect: c.Nodes, Shards: c.Shards, AutoApprove: c.AutoApprove, SampleLeases: cmp.Or(c.SampleLeases, -1), Logger: c.logger(con.err)}
		if i == 0 {
			cfg.APIAddr = "127.0.0.1:7700" // where clients look
		}
		n, err := node.Open(cfg)
		if errors.Is(err, syscall.EADDRINUSE) && i == 0 {
			cfg.APIAddr = "127.0.0.1:0"
			n, err = node.Open(cfg)
		}
		if err != nil {
			return err
		}
		nodes = append(nodes, n)
		join = append(join, n.GossipAddr())
		watching.Go(func() {
			select {
			case err := <-n.Fatal():
				broken(api.Errorf(500, 5, "node_stopped", api.RetryNo, "%s: %v", n.NodeID(), err))
			case <-fatal.Done():
			}
		})
		say(con.out, "%s  http://%s\n", n.NodeID(), n.APIAddr())
	}
	if awaitReady(fatal, nodes) {
		say(con.out, "ready: export QUORATE_API=http://%s; stop with Ctrl-C\n", nodes[0].APIAddr())
		<-fatal.Done()
	}
	if ctx.Err() != nil {
		return nil // the signal
	}
	return context.Cause(fatal)
}

func awaitReady(ctx context.Context, nodes []*node.Node) bool {
	for _, n := range nodes {
		if n.AwaitReady(ctx) != nil {
			return false
		}
	}
	return true
}

// isTerminal says whether w is one: colour and redrawing only there.
func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
