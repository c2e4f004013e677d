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
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/bench"
	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
)

type logFlags struct {
	LogLevel  string `enum:"debug,info,warn,error" default:"info" help:"Log level: debug, info, warn or error."`
	LogFormat string `enum:"text,json" default:"text" help:"Log format: text or json."`
}

func (f logFlags) logger(w io.Writer) *slog.Logger { return f.adjustableLogger(w, new(slog.LevelVar)) }

// adjustableLogger sets level to --log-level, and returns a logger that follows later changes of level.
func (f logFlags) adjustableLogger(w io.Writer, level *slog.LevelVar) *slog.Logger {
	_ = level.UnmarshalText([]byte(f.LogLevel)) // validated by the enum tag
	opts := &slog.HandlerOptions{Level: level}
	if f.LogFormat == "json" {
		return slog.New(slog.NewJSONHandler(w, opts))
	}
	return slog.New(slog.NewTextHandler(w, opts))
}

type startCmd struct {
	DataDir             string         `required:"" placeholder:"DIR" help:"Directory for all of the node's data."`
	NodeID              string         `placeholder:"N" help:"Permanent ID of the node. Default: the host name at the first start, with a random suffix."`
	Zone                string         `placeholder:"NAME" help:"Availability zone or rack of the node. Replicas are spread over zones, so that with three the cluster survives the loss of one."`
	API                 string         `name:"api" default:"127.0.0.1:7700" env:"QUORATE_LISTEN_API" help:"API listen address: HOST:PORT, HOST or PORT."`
	Peer                string         `default:"127.0.0.1:7701" help:"Listen address for node-to-node traffic."`
	Gossip              string         `default:"127.0.0.1:7702" help:"Listen address for gossip."`
	Join                []string       `placeholder:"A,B" help:"Gossip addresses of other nodes (default port 7702). The list may include this node."`
	Advertise           string         `placeholder:"HOST" help:"Host that others use to reach this node, or any of api=HOST:PORT,peer=HOST:PORT,gossip=HOST:PORT. Default: detected when listening on 0.0.0.0."`
	Rejoin              bool           `help:"With an empty data directory, take over --node-id from a member that is down. Needs --cluster-key. A new cluster then forms only after every address in --join has responded."`
	BootstrapExpect     int            `default:"3" help:"Number of nodes required to bootstrap a new cluster."`
	Cluster             string         `placeholder:"NAME" help:"Cluster name. Default: quorate."`
	Shards              *int           `placeholder:"N" help:"Number of task shards in a new cluster; it grows when nodes are added. 0 uses one per four CPUs of the bootstrapping node."`
	NetworkProfile      string         `enum:"lan,wan" default:"lan" help:"Network between the nodes: lan or wan. wan suits slow, distant or metered links: longer timeouts, less idle traffic and slower failover. Use the same value on every node."`
	HeartbeatInterval   time.Duration  `placeholder:"DURATION" help:"Interval between raft heartbeats, a multiple of 100ms. Default: 300ms for lan, 3s for wan."`
	ElectionTimeout     time.Duration  `placeholder:"DURATION" help:"Silence after which a leader is replaced: 1s to 1m, and at least three heartbeat intervals. Other timeouts between nodes derive from it. Default: 1s for lan, 10s for wan."`
	RepairAfter         time.Duration  `default:"5m" help:"How long a node may be down before its replicas move to other nodes; 0 disables this. Replicas move only while there are more nodes than the replication factor."`
	AgentInterval       time.Duration  `default:"30s" help:"Expected interval between agent heartbeats."`
	MaxPayload          *int           `type:"bytes" placeholder:"1048576" help:"Maximum size in bytes of a task's input, context or result."`
	DiskReserve         *int64         `type:"bytes" placeholder:"268435456" help:"Free disk space to reserve, in bytes. Below it, new tasks are rejected but existing tasks can finish. A negative value disables the reserve."`
	DiskBudget          *int64         `type:"bytes" placeholder:"BYTES" help:"Maximum size of the data directory. New tasks are rejected at seven eighths of it. 0 means no limit."`
	DiskPolicy          string         `enum:"refuse,prune" default:"refuse" help:"What to do as disk space runs out: refuse rejects new tasks; prune deletes the oldest finished tasks and audit records, whatever their retention."`
	SelfRescue          *bool          `help:"If the node has no peers, continue after damage to its files: keep the intact data, and report the rest in repair/rescues."`
	MemoryBudget        *int64         `type:"bytes" placeholder:"BYTES" help:"Memory budget used to size caches, memtables and queues. 0 sizes them for throughput, and gives unfinished tasks a quarter of the cgroup's or host's memory."`
	TaskCache           int64          `type:"bytes" placeholder:"BYTES" help:"Memory per shard for waiting tasks that are also on disk. 0 selects up to 4 MiB."`
	Preset              string         `enum:"none,edge" default:"none" help:"Defaults to apply: none or edge. edge suits small devices: 32 MiB memory budget, 1 GiB disk budget, one task shard, one day of task retention and --self-rescue. Other flags override it."`
	TaskRetention       *time.Duration `placeholder:"24h" help:"How long to keep finished tasks and their idempotency keys (minimum 1m); 0 keeps them forever. Override it per fleet with quorate ledger retention."`
	DeadLetterRetention *time.Duration `placeholder:"336h" help:"How long to keep dead letters (minimum 1m); 0 keeps them forever. Default: --task-retention if that is set, and otherwise 14 days. A dead letter with a chosen idempotency key stays at least for --task-retention."`
	EffectKeyRetention  time.Duration  `default:"2160h" help:"Minimum time to keep the idempotency keys of exactly_once tasks (at least 1m); 0 keeps them forever."`
	ArchiveDir          string         `type:"path" placeholder:"DIR" help:"Directory for expired audit records (see quorate ledger retention --records). Default: archive in the data directory."`
	BackupDir           string         `type:"path" placeholder:"DIR" help:"Write backups of the whole cluster to this directory on a schedule. Default: no scheduled backups."`
	BackupInterval      *time.Duration `placeholder:"24h" help:"Time between scheduled backups (minimum 1s)."`
	BackupKeep          *int           `placeholder:"7" help:"Number of scheduled backups to keep. Older ones are deleted after a new one is verified."`
	HoldFormat          int            `placeholder:"FORMAT" help:"Adopt no ledger format above this one until quorate cluster format --release, so that an upgrade can be rolled back."`
	AuditLevel          string         `default:"hash" enum:"hash,log" help:"Audit level: hash adds records to Merkle trees for checkpoints and proofs; log only stores them."`
	AutoApprove         []string       `placeholder:"ACTION:TARGET" help:"exactly_once actions that need no human approval; * is a wildcard. Must be the same on every node."`
	RankSuccess         float64        `help:"Weight of success rate in agent ranking. If all three weights are 0, success, load and trust use 1, 0.3 and 0.3."`
	RankLoad            float64        `help:"Weight of load in agent ranking."`
	RankTrust           float64        `help:"Weight of trust in agent ranking."`
	SampleLeases        int            `placeholder:"N" default:"100" help:"Record the candidate agents of one in N leases in the audit log, for quorate compliance replay --weights. 0 disables sampling."`
	FleetWeight         map[string]int `mapsep:"," placeholder:"FLEET=N" help:"Relative share of task starts that a fleet gets when fleets compete for agents. Long tasks can still occupy most slots; a limit prevents that. Default: 1."`
	ClusterKey          string         `placeholder:"FILE" env:"QUORATE_CLUSTER_KEY_FILE" help:"Cluster key file from quorate keygen, the same on every node. Enables TLS, token authentication and gossip encryption. The file is needed only until the node has joined."`
	FirstToken          string         `placeholder:"FILE" env:"QUORATE_FIRST_TOKEN_FILE" help:"File from quorate keygen --first-token. Its token gets the admin role if the cluster has never had a token."`
	TLSCert             string         `name:"tls-cert" placeholder:"FILE" env:"QUORATE_LISTEN_TLS_CERT" help:"Server certificate (PEM) for the API. Reloaded when the file changes."`
	TLSKey              string         `name:"tls-key" placeholder:"FILE" env:"QUORATE_LISTEN_TLS_KEY" help:"Private key (PEM) for --tls-cert."`
	TLSCA               string         `name:"tls-ca" placeholder:"FILE" env:"QUORATE_LISTEN_TLS_CA" help:"CA certificates (PEM) for mutual TLS. API clients must present a certificate from these CAs, which also identifies the caller."`
	Auth                bool           `help:"Require a token from every caller; the data directory remembers it. A cluster created with --cluster-key always requires tokens."`
	NoAuth              bool           `help:"Accept callers without a token for this run, although the data directory requires authentication."`
	AcceptNewKey        bool           `help:"The cluster key is lost: use the one in --cluster-key instead. Stored secrets must be set again. No effect while the data directory has the cluster's key."`
	OIDCIssuer          string         `name:"oidc-issuer" placeholder:"URL" env:"QUORATE_OIDC_ISSUER" help:"OpenID Connect issuer for single sign-on to the console. Register https://NODE:7700/ui/signin/back as a redirect URI."`
	OIDCClient          string         `name:"oidc-client" placeholder:"ID" env:"QUORATE_OIDC_CLIENT" help:"OIDC client ID."`
	OIDCSecret          string         `name:"oidc-secret" placeholder:"FILE" env:"QUORATE_OIDC_SECRET_FILE" help:"File with the OIDC client secret. Read at each sign-in."`
	OIDCGroup           []string       `name:"oidc-group" placeholder:"GROUP=ROLE" env:"QUORATE_OIDC_GROUP" help:"Map an OIDC group to token roles. Join roles with +, and append @FLEET to restrict them to one fleet. The group * matches everyone. An entry without a fleet also covers closed fleets."`
	OIDCGroupsClaim     string         `name:"oidc-groups-claim" placeholder:"CLAIM" env:"QUORATE_OIDC_GROUPS_CLAIM" help:"Claim with the user's groups: a name, or a path such as realm_access.roles. Default: groups."`
	OIDCNameClaim       string         `name:"oidc-name-claim" placeholder:"CLAIM" env:"QUORATE_OIDC_NAME_CLAIM" help:"Claim to trust as the user's name. Default: email if it is verified, otherwise sub."`
	OTLPEndpoint        string         `name:"otlp-endpoint" placeholder:"URL" env:"OTEL_EXPORTER_OTLP_ENDPOINT" help:"OpenTelemetry collector that receives task spans over OTLP/HTTP, such as http://127.0.0.1:4318."`
	OTLPHeader          []string       `name:"otlp-header" placeholder:"NAME=VALUE" env:"OTEL_EXPORTER_OTLP_HEADERS" help:"Headers for OTLP requests, with percent-encoded values."`
	CallDrain           time.Duration  `default:"1m" help:"How long proxied calls in progress may run after SIGTERM. Give the service manager 15 seconds more."`
	InsecureListen      bool           `help:"Allow unauthenticated listeners on non-loopback addresses. This covers the API without tokens or --tls-ca, and all listeners without --cluster-key."`
	AllowHost           []string       `placeholder:"NAME" help:"Extra Host header values to accept on a loopback API address, for a reverse proxy; * accepts any. localhost, IP addresses and this machine's names are always accepted. The names are also added to the API's certificate."`
	Pprof               string         `placeholder:"ADDR" help:"Serve Go profiles (/debug/pprof/) on this loopback address."`
	Profile             string         `placeholder:"DIR" help:"Write a CPU profile to this directory when the node stops."`
	ClockOffsetFile     string         `hidden:"" placeholder:"FILE" help:"For fault injection: add the duration in this file to the system clock."`
	logFlags            `embed:""`
}

// Help returns the details that --help prints.
func (*startCmd) Help() string {
	return `A node can start before the network is up, and notifies its peers within
seconds when its address appears or changes. Host names are resolved
repeatedly, so a container can restart with a new IP address.

Before bootstrapping a cluster, a node waits up to 10 s for each node in
--join. With "--bootstrap-expect 1", a node that is not in its own list waits
until a listed node responds.

Each node records its authentication mode and key fingerprint in security.json
in its data directory. After a restart without --auth, it still requires
tokens. After one without --tls-ca, it requires tokens instead of client
certificates. If cluster.key is missing or different, it starts only if
--cluster-key provides the correct key.

Without a cluster key, --auth on a non-loopback address requires --tls-cert,
so that tokens are not sent in plain text.

SIGTERM, SIGINT and closing its terminal stop a node in order. Any other SIGHUP
is ignored.

If root runs a node in another user's data directory, the files get that owner
when the node starts and when it stops.

The memory budget is spent as follows. A task that waits on disk counts as 192 bytes, or up to about 1 KiB with a limit, a parent, an affinity key or failed attempts. Any other counts as 1 KiB plus its fields, except those in the payload store.

  - The task caches of a node's shards together hold at most a sixteenth of the budget for unfinished tasks, even with a larger --task-cache.
  - Payloads stay in memory until the next state checkpoint. While a shard holds a quarter of the budget in such payloads, or at most 128 MiB without a budget, its leader delays new tasks. It does the same while a growing backlog has 6 MiB of tasks that no checkpoint has begun to write, or an eighth of the shard's share of the budget if that is less. A request that times out there gets "overloaded".
  - "quorate start" sets the Go runtime's soft memory limit to three times the budget for unfinished tasks, unless GOMEMLIMIT is set. A lower limit reduces throughput. Unless GOGC is set, it also lowers that from 100 to as little as 15 as waiting tasks come to dominate the heap.`
}

// pprofPort is the default port for --pprof.
const pprofPort = 6060

// servePprof serves profiles on a loopback address until the process exits.
func servePprof(addr string) error {
	if addr == "" {
		return nil
	}
	full, err := logins.LoopbackAddress(addr, pprofPort)
	if err != nil {
		return usageError{fmt.Errorf("--pprof %w", err)}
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
	// e holds the defaults for unset flags. An explicit flag overrides the preset, even if its
	// value equals the normal default.
	e := node.Config{MaxPayloadBytes: 1 << 20, DiskReserveBytes: 256 << 20, TaskRetention: 24 * time.Hour, PresetRetention: 24 * time.Hour}
	if c.Preset == "edge" {
		e = node.Edge()
	}
	if c.TaskRetention != nil {
		e.PresetRetention = 0
	}
	if period := c.DeadLetterRetention; period != nil {
		e.DeadLetterRetention = deadLetterRetention(*period)
	}
	return node.Config{DeadLetterRetention: e.DeadLetterRetention, DataDir: c.DataDir, NodeID: c.NodeID, Zone: c.Zone, APIAddr: c.API, PeerAddr: c.Peer, GossipAddr: c.Gossip,
		CallDrain: cmp.Or(c.CallDrain, -1), Join: c.Join, Advertise: c.Advertise, BootstrapExpect: c.BootstrapExpect, Cluster: c.Cluster, Shards: valueOr(c.Shards, e.Shards), AgentInterval: c.AgentInterval, RepairAfter: cmp.Or(c.RepairAfter, -1),
		MaxPayloadBytes: valueOr(c.MaxPayload, e.MaxPayloadBytes), RankSuccess: c.RankSuccess, RankLoad: c.RankLoad, RankTrust: c.RankTrust, SampleLeases: cmp.Or(c.SampleLeases, -1), FleetWeights: c.FleetWeight,
		NetworkProfile: c.NetworkProfile, HeartbeatInterval: c.HeartbeatInterval, ElectionTimeout: c.ElectionTimeout,
		DiskReserveBytes: valueOr(c.DiskReserve, e.DiskReserveBytes), DiskBudgetBytes: valueOr(c.DiskBudget, e.DiskBudgetBytes), DiskPolicy: c.DiskPolicy,
		SelfRescue:        valueOr(c.SelfRescue, e.SelfRescue),
		TallyInterval:     e.TallyInterval,
		MemoryBudgetBytes: valueOr(c.MemoryBudget, e.MemoryBudgetBytes), TaskCacheBytes: c.TaskCache, AuditLevel: c.AuditLevel, ArchiveDir: c.ArchiveDir,
		BackupDir: c.BackupDir, BackupInterval: nonZero(c.BackupInterval), BackupKeep: nonZero(c.BackupKeep), HoldFormat: c.HoldFormat, PresetRetention: e.PresetRetention,
		TaskRetention: valueOr(c.TaskRetention, e.TaskRetention), EffectKeyRetention: cmp.Or(c.EffectKeyRetention, -1), TLSCert: c.TLSCert, TLSKey: c.TLSKey, TLSCA: c.TLSCA, Auth: c.Auth, NoAuth: c.NoAuth, AcceptNewKey: c.AcceptNewKey,
		OIDCIssuer: c.OIDCIssuer, OIDCClient: c.OIDCClient, OIDCSecretFile: c.OIDCSecret, OIDCGroups: c.OIDCGroup, OIDCGroupsClaim: c.OIDCGroupsClaim, OIDCNameClaim: c.OIDCNameClaim,
		OTLPEndpoint: c.OTLPEndpoint, OTLPHeaders: c.OTLPHeader, OTLPEnv: os.Getenv, InsecureListen: c.InsecureListen, AllowHosts: c.AllowHost, AutoApprove: c.AutoApprove, Logger: log}
}

// deadLetterRetention converts the flag to its value in a node.Config, where a negative period means forever.
func deadLetterRetention(flag time.Duration) time.Duration {
	if flag == 0 {
		return -1
	}
	return max(flag, time.Nanosecond) // a negative flag is invalid, like a short one
}

// nonZero returns 0, the default in a node.Config, if option is nil. An explicit 0 becomes the invalid -1.
func nonZero[T int | time.Duration](option *T) T {
	if option == nil {
		return 0
	}
	return cmp.Or(*option, -1)
}

// valueOr returns *option, or def if option is nil.
func valueOr[T any](option *T, def T) T {
	if option == nil {
		return def
	}
	return *option
}

// Run runs a node until a signal or a fatal error.
func (c *startCmd) Run(ctx context.Context, con console) error {
	if err := servePprof(c.Pprof); err != nil {
		return err
	}
	if c.Profile != "" {
		defer bench.StartProfile(c.Profile)()
	}
	cfg := c.config(c.logger(con.err))
	cfg.Now = offsetClock(c.ClockOffsetFile)
	var err error
	if cfg.ClusterKey, err = clusterKey(c.ClusterKey, c.DataDir, cfg.Logger); err != nil {
		return err
	}
	if cfg.Rejoin = c.Rejoin; c.FirstToken != "" {
		if cfg.FirstToken, err = readPrefix(c.FirstToken, maxKeyFile); err != nil {
			return usageError{fmt.Errorf("--first-token: %w", err)}
		}
	}
	if limit := cfg.SoftMemoryLimit(); limit > 0 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(limit)
	}
	n, err := node.Open(cfg)
	if errors.As(err, new(*api.AddressError)) {
		return usageError{err}
	}
	if err != nil {
		return restartWithSpace(ctx, &cfg, err)
	}
	var background sync.WaitGroup
	defer background.Wait()
	running, stop := context.WithCancel(ctx)
	defer stop()
	background.Go(func() { manageMemory(running, n.BacklogBytes) })
	background.Go(func() { c.suggestFirstToken(running, con, &cfg, n) })
	select {
	case <-ctx.Done():
		cfg.Logger.Info("stopping", "layer", "L1", "node", n.NodeID(), "reason", context.Cause(ctx).Error())
		return n.Close()
	case err := <-n.Fatal():
		_ = n.Close() // report the fatal error instead
		if node.NeedsRepair(err) {
			return restartProgram(err)
		}
		return restartWithSpace(ctx, &cfg, api.Errorf(500, 5, "node_stopped", api.RetryNo, "%v", err).WithHint("see the node's log for details"))
	}
}

type devCmd struct {
	Nodes        int      `default:"3" help:"Number of nodes: 1, 3, 5 or 7."`
	APIPort      uint16   `name:"api-port" default:"7700" help:"Loopback port of the first node's API. If it is 0 or in use, a free port is chosen."`
	Shards       int      `help:"Number of task shards in a new cluster; 0 uses the default of quorate start."`
	DataDir      string   `placeholder:"DIR" help:"Directory for the cluster's data. Default: a temporary directory that is deleted on exit."`
	AutoApprove  []string `placeholder:"ACTION:TARGET" help:"exactly_once actions that need no human approval; * is a wildcard."`
	SampleLeases int      `placeholder:"N" default:"100" help:"For one lease in every N, record in the audit log which agents were considered. 0 disables sampling."`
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
		c.LogLevel = "warn" // info logs from several nodes are too noisy
	}
	var level slog.LevelVar
	log := c.adjustableLogger(con.err, &level)
	var nodes []*node.Node
	defer func() { stopDevCluster(con, nodes, &level) }()
	fatal, broken := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer broken(nil)
	var join []string
	for i := range c.Nodes {
		name := "node" + strconv.Itoa(i+1)
		cfg := node.Config{DataDir: filepath.Join(dir, name), NodeID: name, APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
			Join: join, BootstrapExpect: c.Nodes, Shards: c.Shards, AutoApprove: c.AutoApprove, SampleLeases: cmp.Or(c.SampleLeases, -1), Logger: log}
		if i == 0 {
			cfg.APIAddr = fmt.Sprint("127.0.0.1:", c.APIPort)
		}
		n, err := node.Open(cfg)
		if errors.Is(err, syscall.EADDRINUSE) && i == 0 {
			say(con.err, "warning: port %d is in use, so this cluster takes another; commands reach it only after you export QUORATE_API as below\n", c.APIPort)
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
		say(con.out, "console: http://%s/ui/\n", nodes[0].APIAddr())
		if c.DataDir == "" {
			say(con.err, "data: deleted on exit; to keep the queue, pass --data-dir DIR\n")
		}
		say(con.out, "ready: export QUORATE_API=http://%s; stop with Ctrl-C\n", nodes[0].APIAddr())
		if isTerminal(con.out) {
			say(con.out, "\nFor your first task, run each of these in another terminal:\n  %s\n  %s\n", firstCommands[1], firstCommands[2])
		}
		<-fatal.Done()
	}
	if ctx.Err() != nil {
		return nil // stopped by a signal
	}
	return context.Cause(fatal)
}

// stopDevCluster stops every node. A node cannot know that the whole cluster is stopping, and would
// warn of its lost peers and quorum, so only errors are logged from now on, except at the debug level.
func stopDevCluster(con console, nodes []*node.Node, level *slog.LevelVar) {
	if level.Level() > slog.LevelDebug {
		level.Set(slog.LevelError)
	}
	for _, n := range nodes {
		if err := n.Close(); err != nil {
			say(con.err, "quorate: %v\n", err)
		}
	}
}

func awaitReady(ctx context.Context, nodes []*node.Node) bool {
	for _, n := range nodes {
		if n.AwaitReady(ctx) != nil {
			return false
		}
	}
	return true
}

// offsetClock returns the system clock plus the duration in a file, or nil without a path. It reads the file
// each time, so that a chaos run can set a running node's clock. A missing or invalid file means no offset.
func offsetClock(path string) func() time.Time {
	if path == "" {
		return nil
	}
	return func() time.Time {
		text, _ := os.ReadFile(path)
		offset, _ := time.ParseDuration(strings.TrimSpace(string(text)))
		return time.Now().Add(offset).Round(0) // without the monotonic reading, like a clock that was set
	}
}

const (
	restartBytes = 4 << 20 // free space that a node needs to open its data
	restartPoll  = time.Second
)

// restartWithSpace returns cause, unless a full disk stopped a node with the disk policy prune. It then waits for free
// space and executes the program again, because a store that failed may still hold files and locks.
func restartWithSpace(ctx context.Context, cfg *node.Config, cause error) error {
	if cfg.DiskPolicy != node.DiskPrune || !node.OutOfSpace(cause) {
		return cause
	}
	cfg.Logger.Error("the disk is full; the node restarts when there is space", "layer", "L5", "error", cause)
	for {
		if !ctxtime.Sleep(ctx, restartPoll) {
			return nil
		}
		usage, err := vfs.Default.GetDiskUsage(cfg.DataDir)
		if err != nil { // there was no space to create it
			usage, err = vfs.Default.GetDiskUsage(filepath.Dir(cfg.DataDir))
		}
		if err != nil || usage.AvailBytes >= restartBytes {
			break
		}
	}
	return restartProgram(cause)
}

// restartProgram replaces this process with a new run of the same command. If it cannot, it returns cause.
func restartProgram(cause error) error {
	program, err := os.Executable()
	if err == nil {
		err = syscall.Exec(program, os.Args, os.Environ()) // returns only on failure, which is always on Windows
	}
	return errors.Join(cause, err)
}
