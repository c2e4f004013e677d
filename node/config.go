package node

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/agents"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/clock"
	"github.com/quorate/quorate/node/internal/keyring"
	"github.com/quorate/quorate/node/internal/members"
	"github.com/quorate/quorate/node/internal/proxy"
	"github.com/quorate/quorate/node/internal/rules"
	"github.com/quorate/quorate/node/internal/tasks"
	"github.com/quorate/quorate/node/internal/testhook"
	"github.com/quorate/quorate/sched"
)

// Config says what one node is. Zero fields take the default given.
type Config struct {
	// DataDir holds everything the node keeps; created when missing. Required.
	DataDir string
	// NodeID names the node in the cluster for ever; default: made up at the
	// first start and kept in DataDir.
	NodeID string
	// APIAddr, PeerAddr and GossipAddr are host:port to listen on, or one of the
	// two; port 0 picks a free one. Defaults: 127.0.0.1 with ports 7700, 7701, 7702.
	APIAddr, PeerAddr, GossipAddr string
	// APIListener, PeerListener and GossipListener are listened on instead, and
	// taken over: the node closes them. Gossip wants datagrams as well:
	// GossipPacketConn, on the address of GossipListener; both or neither. An
	// APIListener may be tls.NewListener's: its config offers h2 and http/1.1
	// (NextProtos), and its certificate is for the address it listens on, by which
	// clients find the node. Nodes speak to one another's APIs without TLS: such a
	// node lets none join by way of its API, and no gateway forwards to it.
	APIListener, PeerListener, GossipListener net.Listener
	GossipPacketConn                          net.PacketConn
	// Advertise is the host by which the others and the agents reach this node, or
	// api=HOST:PORT,peer=HOST:PORT,gossip=HOST:PORT, any of them. Default: where it
	// listens; when that is everywhere (0.0.0.0), the address that packets to Join
	// leave from, or this host's only one.
	Advertise string
	// ClusterKey is the secret that all nodes of the cluster share, as NewClusterKey
	// makes it; nil: none. With it nodes speak TLS to one another, prove who they are,
	// and encrypt gossip. Once the node belongs to a cluster the copy in DataDir counts.
	// The API of a cluster that is made with a key speaks TLS and wants a token from
	// everybody; an older cluster's takes callers with and without, until Auth.
	ClusterKey []byte
	// AcceptNewKey uses ClusterKey when the cluster's key is lost. Secrets encrypted
	// with the lost key stay unreadable. It has no effect while DataDir has the key.
	AcceptNewKey bool
	// Auth makes the API require a token from every caller. DataDir remembers it.
	Auth bool
	// NoAuth accepts callers without a token for this run, whatever DataDir remembers.
	NoAuth bool
	// TLSCert and TLSKey are files with the certificate that the API shows, in PEM;
	// without them it has that of the ClusterKey, or no TLS. TLSCA has the authorities whose clients the API lets
	// in: their certificates name who asks. The files are read again when they change.
	TLSCert, TLSKey, TLSCA string
	// OIDCIssuer is the URL of the company's login (OpenID Connect), by which people get
	// into the console; default none. OIDCClient is the client's ID there, OIDCSecretFile
	// has its secret, and OIDCGroups say what people may do: GROUP=ROLE, more roles with
	// a plus, and @FLEET behind them for one fleet only. A star is everybody.
	OIDCIssuer, OIDCClient, OIDCSecretFile string
	OIDCGroups                             []string
	// OTLPEndpoint is the URL of an OpenTelemetry collector (OTLP over HTTP) that gets
	// spans of tasks; default none. OTLPHeaders go with them: NAME=VALUE, the value
	// percent-encoded.
	OTLPEndpoint string
	OTLPHeaders  []string
	// InsecureListen allows addresses outside loopback for what lets anybody in: the
	// API without TLSCA, and without a ClusterKey everything.
	InsecureListen bool
	// AllowHosts are names under which the API is used through a loopback address,
	// beside localhost, addresses and this machine's names: that of a reverse proxy
	// in front which passes its own Host header on. Any other name is refused, for
	// it may be a web page's that was made to point here. "*" allows every name.
	AllowHosts []string
	// AutoApprove lists the actions that need no human's approval when they are
	// exactly_once: ACTION:TARGET, with a star for all of either, or one for both.
	// Give all nodes the same.
	AutoApprove []string
	// Policy decides about intents beside AutoApprove; nil: nothing does.
	Policy Policy
	// Join lists gossip addresses of other nodes; this one's own may be among them.
	// They are asked before a cluster is founded. Default those that [Enrol] was told of.
	Join []string
	// BootstrapExpect is how many nodes make a new cluster; default 3. Only a
	// node that belongs to no cluster reads it.
	BootstrapExpect int
	// Cluster is the cluster's name; default that of the data directory's node, or
	// "quorate".
	Cluster string
	// Shards is how many task shards a new cluster gets, for ever; at most 64.
	// Default: one for every four processors of the node that founds it, at
	// least one: fewer are faster as long as one node's processors can do all
	// (docs/benchmarks.md).
	Shards int
	// AgentInterval is how often an agent should be heard of; after three
	// silent intervals it is unresponsive. Default 30 s.
	AgentInterval time.Duration
	// RepairAfter is how long a node may be gone before others get its replicas,
	// as long as more than three nodes are there; default DefaultRepairAfter,
	// negative never. The node that leads the control shard goes by it: give all
	// nodes the same.
	RepairAfter time.Duration
	// MaxPayloadBytes bounds one task's input, context and result each;
	// default 1 MiB, at most 4 MiB.
	MaxPayloadBytes int
	// DiskReserveBytes: with less free on the data directory's disk, new tasks
	// are refused (disk_full) and the rest is kept for what ends them; default
	// 256 MiB, negative never.
	DiskReserveBytes int64
	// DiskBudgetBytes: from seven eighths of it in the data directory on, new
	// tasks are refused (disk_full) and the rest is kept for what ends them; at
	// least MinDiskBudget. Default 0: as much as there is. Ended tasks make room
	// after TaskRetention, audit records when their fleets' retention
	// (SetRecordRetention) is over; what is archived in DataDir counts.
	DiskBudgetBytes int64
	// MemoryBudgetBytes sizes caches, memtables, queues and the bounds of what
	// may arrive at once; at least MinMemoryBudget. Live tasks may take as much
	// again, 1 KiB and their payload each; from then on new ones are refused
	// (memory_full) on the shards this node leads: give all nodes the same.
	// Default 0: sizes for throughput, and as many live tasks as there is memory
	// for. Give the Go runtime a limit of its own (GOMEMLIMIT) of three times this.
	MemoryBudgetBytes int64
	// TaskRetention is how long ended tasks and their idempotency keys are kept
	// on the shards this node leads, in fleets without a retention of their own
	// (SetRetention); default 0, for ever. Their audit records stay. It is at
	// least MinTaskRetention.
	TaskRetention time.Duration
	// AuditLevel is "hash" (default: audit records are hashed into Merkle trees
	// as they come, for checkpoints and proofs) or "log" (they are kept only).
	AuditLevel string
	// ArchiveDir takes the audit records that leave the journals, when their
	// fleets' retention says so: files of zstd-packed JSON Lines, each with a
	// signed checkpoint. Default: archive in DataDir. A node's own, not shared.
	ArchiveDir string
	// RankSuccess, RankLoad and RankTrust weigh what agents are ranked by:
	// success·s + trust·t − load·l; default, when all are 0: 1, 0.3 and 0.3.
	RankSuccess, RankLoad, RankTrust float64
	// SampleLeases is one lease in how many leaves an audit record with the agents that
	// it was decided among, at most ten a second: other weights can be tried on them.
	// Default 100; negative: none.
	SampleLeases int
	// FleetWeights are the fleets' shares, against each other, of the agents
	// that several fleets have work for: 1 to sched.MaxFleetWeight, default 1.
	FleetWeights map[string]int
	// FS holds DataDir; default nil, the disk. What is brought must make durable
	// what is synced, and lock.
	FS vfs.FS
	// Logger takes the node's log; default slog.Default.
	Logger *slog.Logger
	// Now is the time of day that records are stamped with, and that delays and
	// deadlines go by, as long as most of the peers' clocks do not say otherwise.
	// It may be off by any amount, and be set at any time: a node without peers
	// follows half a minute later. Leases and all that only lasts are measured by
	// the system's monotonic clock; only a Now that stands still when the node is
	// opened, as one that a test moves by hand, is taken for both. Default time.Now.
	Now func() time.Time

	clock *clock.Clock // the ledger's, made of Now and the peers'; Now is its steady one by then

	hooks      testhook.Hooks     // set by package nodetest only
	ring       *keyring.Ring      // the cluster's secrets; nil: it has none
	healthyFor time.Duration      // tests only; 0: HealthyFor
	archives   func(string) error // tests only: may fail archiving between two steps
	reads      func() uint8       // tests only: the newest ledger format that this node says it reads
	logRetain  uint64             // tests only: entries of a log that are kept; 0: as many as is good
	proxy      proxy.Config       // tests only: shorter times of calls with credentials
	pingAfter  time.Duration      // tests only: of silence on a stream's connection; 0: PingAfter
	tick       time.Duration      // tests only: a step of the shards' clocks; 0: raftstore's
	patience   int                // tests only: steps until a silent leader is replaced; 0: raftstore's
}

// Edge is a preset for a small device, or a program that has better uses for
// its memory: idle below 64 MiB, data below 1 GiB. The directory and, outside a
// cluster of three, BootstrapExpect are still to be given.
func Edge() Config {
	return Config{Shards: 1, MemoryBudgetBytes: 32 << 20, DiskBudgetBytes: 1 << 30, DiskReserveBytes: 64 << 20,
		TaskRetention: 24 * time.Hour, MaxPayloadBytes: 256 << 10}
}

// ranking is what the configuration says about the scheduler.
func (c *Config) ranking() sched.Config {
	return sched.Config{WeightSuccess: c.RankSuccess, WeightLoad: c.RankLoad, WeightTrust: c.RankTrust, FleetWeights: c.FleetWeights}.WithDefaults()
}

// Limits of a configuration.
const (
	MaxShards        = 64
	maxDefaultShards = 16 // on 64 processors
	MaxVoters        = 7
	maxPayloadLimit  = 4 << 20
	// MinMemoryBudget holds one task of the largest size, 4 MiB of input and of
	// context, on its way through a node, twice; MinDiskBudget the log's
	// memtables and tables, and a state checkpoint beside the last.
	MinMemoryBudget = 16 << 20
	MinDiskBudget   = 256 << 20
)

func (c Config) withDefaults() Config {
	def := func(s *string, v string) {
		if *s == "" {
			*s = v
		}
	}
	if c.APIListener != nil {
		c.APIAddr = c.APIListener.Addr().String()
	}
	if c.PeerListener != nil {
		c.PeerAddr = c.PeerListener.Addr().String()
	}
	if c.GossipListener != nil {
		c.GossipAddr = c.GossipListener.Addr().String()
	}
	def(&c.APIAddr, "127.0.0.1:7700")
	def(&c.PeerAddr, "127.0.0.1:7701")
	def(&c.GossipAddr, "127.0.0.1:7702")
	for _, a := range []struct {
		addr *string
		port int
	}{{&c.APIAddr, api.APIPort}, {&c.PeerAddr, api.PeerPort}, {&c.GossipAddr, api.GossipPort}} {
		if full, err := api.Address(*a.addr, a.port); err == nil { // else validate says so
			*a.addr = full
		}
	}
	c.Join = seeds(c.Join)
	c.enrolled()
	def(&c.Cluster, "quorate")
	def(&c.AuditLevel, audit.AuditHash)
	def(&c.ArchiveDir, filepath.Join(c.DataDir, "archive"))
	if c.BootstrapExpect == 0 {
		c.BootstrapExpect = 3
	}
	if c.Shards == 0 {
		c.Shards = min(max(runtime.GOMAXPROCS(0)/4, 1), maxDefaultShards)
	}
	if c.RepairAfter == 0 {
		c.RepairAfter = members.DefaultRepairAfter
	}
	if c.SampleLeases == 0 {
		c.SampleLeases = agents.DefaultSampleLeases
	}
	if c.AgentInterval == 0 {
		c.AgentInterval = 30 * time.Second
	}
	if c.MaxPayloadBytes == 0 {
		c.MaxPayloadBytes = 1 << 20
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.healthyFor == 0 {
		c.healthyFor = members.HealthyFor
	}
	if c.pingAfter == 0 {
		c.pingAfter = pingAfter
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	c.clock = clock.New(c.Now)
	c.Now = c.clock.Steady
	return c
}

// validate returns every mistake at once.
func (c Config) validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if (c.TLSCert == "") != (c.TLSKey == "") || c.TLSCA != "" && c.TLSCert == "" {
		bad("the API's certificate and its key go together, and a CA for clients needs both")
	}
	if c.TLSCert != "" && c.APIListener != nil {
		bad("an API listener that was given has its own TLS")
	}
	if c.DataDir == "" {
		bad("data directory is missing: give --data-dir")
	} else if fi, err := os.Stat(c.DataDir); c.FS == nil && err == nil && !fi.IsDir() {
		bad("data directory %s is a file", c.DataDir)
	}
	if c.NodeID != "" && (len(c.NodeID) > members.MaxNodeIDBytes || !members.NodeIDPattern.MatchString(c.NodeID)) {
		bad("node ID %q: want up to %d letters, digits, '.', '_' or '-', with a letter or digit at both ends", c.NodeID, members.MaxNodeIDBytes)
	}
	if len(c.Cluster) > members.MaxNodeIDBytes || !members.NodeIDPattern.MatchString(c.Cluster) {
		bad("cluster name %q: want up to %d letters, digits, '.', '_' or '-'", c.Cluster, members.MaxNodeIDBytes)
	}
	if (c.GossipListener == nil) != (c.GossipPacketConn == nil) {
		bad("gossip listener and gossip packet connection: want both or neither")
	}
	if c.TaskRetention != 0 && c.TaskRetention < tasks.MinTaskRetention {
		bad("task retention %v: want %v or more, or 0 for ever", c.TaskRetention, tasks.MinTaskRetention)
	}
	if c.AuditLevel != audit.AuditHash && c.AuditLevel != audit.AuditLog {
		bad("audit level %q: want %s or %s", c.AuditLevel, audit.AuditHash, audit.AuditLog)
	}
	if c.DiskBudgetBytes != 0 && c.DiskBudgetBytes < MinDiskBudget {
		bad("disk budget %d: want at least %d bytes, or 0 for no bound", c.DiskBudgetBytes, int64(MinDiskBudget))
	}
	if c.MemoryBudgetBytes != 0 && c.MemoryBudgetBytes < MinMemoryBudget {
		bad("memory budget %d: want at least %d bytes, or 0 for the default sizes", c.MemoryBudgetBytes, int64(MinMemoryBudget))
	}
	if c.BootstrapExpect < 1 || c.BootstrapExpect > MaxVoters || c.BootstrapExpect%2 == 0 {
		bad("bootstrap-expect %d: want 1, 3, 5 or 7", c.BootstrapExpect)
	}
	if c.Shards < 1 || c.Shards > MaxShards {
		bad("shards %d: want 1 to %d", c.Shards, MaxShards)
	}
	if c.AgentInterval < 100*time.Millisecond {
		bad("agent interval %v: want at least 100ms", c.AgentInterval)
	}
	if c.MaxPayloadBytes < 1024 || c.MaxPayloadBytes > maxPayloadLimit {
		bad("payload limit %d: want 1024 to %d bytes", c.MaxPayloadBytes, maxPayloadLimit)
	}
	errs = append(errs, c.validateAddresses()...)
	if c.OTLPEndpoint != "" {
		if err := c.spans().Check(); err != nil {
			bad("the collector of spans: %w", err)
		}
	}
	if x := c.company(); x != nil {
		if err := x.Check(); err != nil {
			bad("the company's login: %w", err)
		}
	} else if c.OIDCClient != "" || c.OIDCSecretFile != "" || len(c.OIDCGroups) > 0 {
		bad("the company's login: its issuer is missing")
	}
	for _, p := range c.AutoApprove {
		if _, _, err := rules.Approvable(p); err != nil {
			bad("auto-approve: %w", err)
		}
	}
	if err := c.ranking().Validate(); err != nil {
		bad("ranking of agents, weights of fleets: %w", err)
	}
	return errors.Join(errs...)
}
