package node

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/admin/repair"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/cluster/clock"
	"github.com/quorate/quorate/node/internal/cluster/keyring"
	"github.com/quorate/quorate/node/internal/cluster/pki"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/egress/telemetry"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/testhook"
	"github.com/quorate/quorate/node/internal/work/dispatch"
	"github.com/quorate/quorate/node/internal/work/tasks"
	"github.com/quorate/quorate/node/internal/yamlfile"
	"github.com/quorate/quorate/sched"
)

// Config configures a node. Zero fields take the documented default.
type Config struct {
	// DataDir holds all of the node's data. It is created if missing. Required.
	DataDir string
	// NodeID is the node's permanent name in the cluster. By default it is generated at the first
	// start, from the host name and a random suffix, and stored in DataDir.
	NodeID string
	// Zone names the nodes that may fail together with this one, such as an availability zone or a rack. Replicas
	// are spread over zones. Default: none.
	Zone string
	// NoListen runs a single node without any listening socket: no API, peer or gossip port, and no admin socket.
	// Use the node's methods, [Node.Client] or [Node.Dial]. Outgoing calls, such as webhooks, still work.
	// BootstrapExpect defaults to 1. The same DataDir can be opened with sockets later.
	NoListen bool
	// APIAddr, PeerAddr and GossipAddr are the listen addresses: host:port, a host or a port. Port
	// 0 picks a free port. Default: 127.0.0.1 with ports 7700, 7701 and 7702.
	APIAddr, PeerAddr, GossipAddr string
	// APIListener, PeerListener and GossipListener replace the listen addresses. The node takes
	// ownership and closes them. GossipListener and GossipPacketConn must be set together, on the
	// same address.
	//
	// APIListener may come from tls.NewListener. Its NextProtos must offer h2 and http/1.1, and its
	// certificate must cover the listen address, which clients use to find the node. Because nodes
	// call each other's APIs without TLS, no node can join through such a listener, and no gateway
	// can forward to it.
	APIListener, PeerListener, GossipListener net.Listener
	GossipPacketConn                          net.PacketConn
	// Advertise is the host at which other nodes and agents reach this node, or any subset of
	// api=HOST:PORT,peer=HOST:PORT,gossip=HOST:PORT. The default is the listen address. For a
	// wildcard listener (0.0.0.0), it is the local address of the route to Join, or the host's only
	// address.
	Advertise string
	// ClusterKey is the secret shared by all nodes; see NewClusterKey. With a key, nodes use mutual
	// TLS and encrypt gossip. Once the node belongs to a cluster, the copy in DataDir takes
	// precedence. A cluster created with a key serves its API over TLS and requires a token from
	// every caller. A cluster that got its key later also accepts callers without TLS or a token,
	// until Auth is set. Default: no key.
	ClusterKey []byte
	// AcceptNewKey lets ClusterKey replace a cluster key that was lost. Secrets encrypted with the lost key
	// stay unreadable. The option has no effect while DataDir still holds the old key.
	AcceptNewKey bool
	// Auth makes the API require a token from every caller. It is persisted in DataDir.
	Auth bool
	// NoAuth lets callers omit the token until the next start, even if the setting in DataDir requires one.
	NoAuth bool
	// TLSCert and TLSKey are PEM files with the API's certificate and key. Without them the API
	// uses a certificate derived from ClusterKey, or no TLS. TLSCA is a file with the CAs for
	// client certificates, which then identify callers. All three files are reloaded when they
	// change.
	TLSCert, TLSKey, TLSCA string
	// OIDCIssuer is the URL of the OpenID Connect provider for single sign-on to the console;
	// default none. OIDCClient is the client ID, and OIDCSecretFile contains the client secret.
	// OIDCGroups maps groups to roles as GROUP=ROLE[+ROLE...][@FLEET], where @FLEET limits the
	// roles to one fleet. The group "*" matches every user.
	OIDCIssuer, OIDCClient, OIDCSecretFile string
	OIDCGroups                             []string
	// OIDCGroupsClaim and OIDCNameClaim are the names or dotted paths of the claims with a user's
	// groups and name; default "groups", and the verified email or else the subject.
	OIDCGroupsClaim, OIDCNameClaim string
	// OTLPEndpoint is the URL of an OpenTelemetry collector (OTLP over HTTP) for task spans;
	// default none. OTLPHeaders are request headers as NAME=VALUE, with percent-encoded values.
	OTLPEndpoint string
	OTLPHeaders  []string
	// OTLPEnv returns the value of a standard OTEL_* variable, as [os.Getenv] does; by default, none is read.
	OTLPEnv func(name string) string
	// CallDrain is how long Close lets calls through the credential proxy run before it aborts them;
	// default one minute. A negative value aborts them at once.
	CallDrain time.Duration
	// InsecureListen allows unauthenticated listeners on non-loopback addresses: the API without
	// TLSCA, and all listeners without a ClusterKey.
	InsecureListen bool
	// AllowHosts lists extra Host header values that the API accepts on a loopback address, such as
	// a reverse proxy's name. IP addresses, localhost and this machine's names are always accepted.
	// Other names are rejected to prevent DNS rebinding. "*" allows every name. The certificate that is
	// derived from ClusterKey is also valid for these names.
	AllowHosts []string
	// AutoApprove lists exactly_once actions that need no human approval, as ACTION:TARGET. Either
	// part may be "*", and "*" alone matches everything. Use the same list on all nodes.
	AutoApprove []string
	// Policy is an optional function that evaluates declared actions (intents), in addition to AutoApprove.
	Policy Policy
	// Join lists the gossip addresses of other nodes, and may include this node's. They are
	// contacted before a new cluster is bootstrapped. Default: the addresses that [Enrol] stored.
	Join []string
	// Rejoin lets a node with an empty DataDir take over NodeID from a member that is down, under a new
	// raft ID. It requires ClusterKey, NodeID and Join. Such a node bootstraps a cluster only after every
	// address of every name in Join has responded, and is ready only once it holds its replicas.
	Rejoin bool
	// FirstToken is a token from NewFirstToken. It gets the admin role if the cluster has no token yet.
	// That happens at most once, so a revoked token stays revoked. Default: none.
	FirstToken []byte
	// BootstrapExpect is the number of nodes that form a new cluster; default 3. It is ignored once
	// the node belongs to a cluster.
	BootstrapExpect int
	// Cluster is the cluster's name. Default: the name stored in DataDir, or "quorate".
	Cluster string
	// Shards is the number of task shards of a new cluster, at most 64. It grows when nodes are added.
	// Default: one per four CPUs of the bootstrapping node, and at least one. Fewer shards are
	// faster as long as one node's CPUs can handle the load.
	Shards int
	// NetworkProfile is NetworkLAN, the default, or NetworkWAN. The WAN profile suits slow, distant or
	// metered links: it lengthens the timeouts between nodes and reduces idle traffic, but replaces a silent
	// leader later. Use the same value on all nodes; see docs/operate/networks.md.
	NetworkProfile string
	// HeartbeatInterval and ElectionTimeout override the profile's raft timing: 300 ms and 1 s for a LAN, 3 s
	// and 10 s for a WAN. Both are multiples of 100 ms. The timeout is 1 s to 1 min, and at least three
	// intervals. The other timeouts between nodes derive from them.
	HeartbeatInterval, ElectionTimeout time.Duration
	// AgentInterval is the expected heartbeat interval of agents. An agent that misses three
	// intervals is unresponsive. Default 30 s.
	AgentInterval time.Duration
	// RepairAfter is how long a node may be down before its replicas move to other nodes, in a cluster with
	// more nodes than the replication factor. Default DefaultRepairAfter; negative disables repair. Only the value on the
	// control shard's leader takes effect, so use the same value on all nodes.
	RepairAfter time.Duration
	// MaxPayloadBytes limits each of a task's input, context and result; default 1 MiB, at most 4
	// MiB.
	MaxPayloadBytes int
	// DiskReserveBytes is the free disk space below which new tasks are rejected (disk_full). The
	// reserve lets existing tasks finish. Default 256 MiB; negative disables the check.
	DiskReserveBytes int64
	// DiskBudgetBytes limits the size of DataDir, including any archives in it. At seven eighths of
	// the budget, new tasks are rejected (disk_full) so that existing tasks can finish. Finished
	// tasks free space after TaskRetention, and audit records after their fleet's retention
	// (SetRecordRetention). At least MinDiskBudget; default 0, unlimited.
	DiskBudgetBytes int64
	// DiskPolicy is what the node does as it nears DiskBudgetBytes or DiskReserveBytes. The default, DiskRefuse,
	// rejects new tasks. DiskPrune deletes the oldest finished tasks and audit records, whatever their retention.
	// Tasks are pruned only if a majority of the nodes has this policy and needs the space. Under either policy, completed
	// tasks lose their inputs and steps if unfinished ones run out of space. See docs/operate/disk.md.
	DiskPolicy string
	// SelfRescue lets a node without peers continue after damage to its files. Open keeps the intact data and
	// reports the rest in DataDir/repair/rescues. A running node asks to be reopened; see [NeedsRepair].
	SelfRescue bool
	// TallyInterval is how often a busy node writes its agents' attempt counts to the log. A crash can lose the
	// counts of one interval, but no task. Default and minimum: 5 s.
	TallyInterval time.Duration
	// MemoryBudgetBytes determines the sizes of caches, memtables and queues, and the limits on requests in
	// flight. It must be at least MinMemoryBudget. Unfinished tasks get a second budget of the same size, in
	// which one that waits on disk counts as about 200 bytes, and any other as 1 KiB plus its fields below 2 KiB.
	// When that budget is used up, the shards this node leads reject new tasks (memory_full), so use the same
	// value on all nodes. See also [Config.SoftMemoryLimit]. The default, 0, chooses sizes for throughput. On Linux
	// and macOS, it gives unfinished tasks a quarter of the cgroup's or host's memory.
	MemoryBudgetBytes int64
	// TaskCacheBytes limits the waiting tasks that each shard keeps in memory once they are on disk. Nodes may
	// differ. The default is 4 MiB, or 1/256 of the budget for unfinished tasks if that is less. All of a node's
	// caches together are limited to 1/16 of that budget.
	TaskCacheBytes int64
	// TaskRetention is how long the shards this node leads keep finished tasks and their
	// idempotency keys, unless the fleet has its own retention (SetRetention). Audit records are
	// not affected. At least MinTaskRetention; default 0, forever.
	TaskRetention time.Duration
	// PresetRetention is the TaskRetention that a preset such as [Edge] has filled in. While the two are equal,
	// TaskRetention counts as a default, and dead letters are kept for at least 14 days. Clear it to apply
	// TaskRetention to them too.
	PresetRetention time.Duration
	// DeadLetterRetention replaces TaskRetention for dead letters. At least MinTaskRetention; negative, forever.
	// For the default, see PresetRetention.
	DeadLetterRetention time.Duration
	// EffectKeyRetention is the minimum time for which the idempotency key of an exactly_once task is
	// kept, even after the task is deleted. At least MinTaskRetention; default 90 days; negative, forever.
	EffectKeyRetention time.Duration
	// AuditLevel is "hash" or "log". The default, "hash", adds audit records to Merkle trees for
	// checkpoints and proofs. "log" only stores them.
	AuditLevel string
	// ArchiveDir receives audit records whose retention has expired, as zstd-compressed JSON Lines
	// files with a signed checkpoint each. It must not be shared between nodes. Default:
	// DataDir/archive.
	ArchiveDir string
	// BackupDir enables scheduled backups. The node writes a backup of the whole cluster to this directory
	// of the OS file system every BackupInterval (default 24 h), and keeps the newest BackupKeep (default 7).
	BackupDir      string
	BackupInterval time.Duration
	BackupKeep     int
	// HoldFormat keeps the cluster from adopting a ledger format above this one until an administrator releases
	// it, so that an upgrade can be rolled back. Default: no hold.
	HoldFormat int
	// RankSuccess, RankLoad and RankTrust are the weights of an agent's rank: success·s + trust·t
	// − load·l. If all are 0, they default to 1, 0.3 and 0.3.
	RankSuccess, RankLoad, RankTrust float64
	// SampleLeases records the candidate agents of one in every SampleLeases leases in the audit
	// log, at most ten per second. The samples let you replay the ranking with other weights.
	// Default 100; negative disables sampling.
	SampleLeases int
	// FleetWeights sets each fleet's relative share of task starts on agents that serve several fleets: 1 to
	// sched.MaxFleetWeight, default 1.
	FleetWeights map[string]int
	// FS is the file system for DataDir; default the operating system's. It must support locking
	// and make synced data durable.
	FS vfs.FS
	// Logger receives the node's log; default slog.Default.
	Logger *slog.Logger
	// Now is the wall clock for record timestamps, delays and deadlines, unless a majority of peers' clocks
	// disagree with it. It may be off by any amount and may jump; a node without peers follows a jump after
	// 30 seconds, but never goes back; see docs/understand/clocks.md. Leases and other durations use the system's monotonic clock. However, if Now is not
	// advancing when the node opens, as with a manual test clock, it measures durations too. Default
	// time.Now.
	Now func() time.Time

	clock *clock.Clock // source of ledger time, based on Now and the peers; withDefaults replaces Now with clock.Steady

	hooks       testhook.Hooks // set by tests only
	ring        *keyring.Ring  // the cluster's keys; nil without a cluster key
	repair      *repair.State  // set by Open
	certificate *pki.Server    // the API's certificate files; nil without TLSCert
}

// Edge returns a preset for small devices and memory-constrained programs: under 64 MiB of memory
// when idle and under 1 GiB of data. The caller must set DataDir, and BootstrapExpect unless the
// cluster has three nodes.
func Edge() Config {
	return Config{Shards: 1, MemoryBudgetBytes: 32 << 20, DiskBudgetBytes: 1 << 30, DiskReserveBytes: 64 << 20,
		TaskRetention: 24 * time.Hour, PresetRetention: 24 * time.Hour, MaxPayloadBytes: 256 << 10, SelfRescue: true, TallyInterval: time.Minute}
}

// ranking returns the scheduler's configuration.
func (c *Config) ranking() sched.Config {
	return sched.Config{WeightSuccess: c.RankSuccess, WeightLoad: c.RankLoad, WeightTrust: c.RankTrust, FleetWeights: c.FleetWeights}.WithDefaults()
}

// Configuration limits.
const (
	MaxShards        = ledger.MaxTaskShards
	maxDefaultShards = 16 // reached with 64 CPUs
	MaxVoters        = 7
	maxPayloadLimit  = 4 << 20
	// MinMemoryBudget fits two copies of the largest task (4 MiB each of input and context).
	// MinDiskBudget fits the log's memtables and tables, and two state checkpoints.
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
		if full, err := api.Address(*a.addr, a.port); err == nil { // validate reports an invalid address
			*a.addr = full
		}
	}
	c.FS = cmp.Or(c.FS, vfs.Default)
	c.Join = seeds(c.Join)
	c.applyEnrolment()
	def(&c.Cluster, "quorate")
	def(&c.AuditLevel, audit.AuditHash)
	def(&c.ArchiveDir, filepath.Join(c.DataDir, "archive"))
	if c.NoListen {
		c.BootstrapExpect = cmp.Or(c.BootstrapExpect, 1)
	}
	c.BootstrapExpect = cmp.Or(c.BootstrapExpect, 3)
	if c.Shards == 0 {
		c.Shards = min(max(runtime.GOMAXPROCS(0)/4, 1), maxDefaultShards)
	}
	c.RepairAfter = cmp.Or(c.RepairAfter, members.DefaultRepairAfter)
	c.SampleLeases = cmp.Or(c.SampleLeases, dispatch.DefaultSampleLeases)
	c.AgentInterval = cmp.Or(c.AgentInterval, 30*time.Second)
	c.MaxPayloadBytes = cmp.Or(c.MaxPayloadBytes, 1<<20)
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	c.clock = clock.New(c.Now)
	c.Now = c.clock.Steady
	return c
}

// onDisk reports whether the data directory is in the OS file system.
func (c *Config) onDisk() bool { return c.FS == vfs.Default }

// validate returns all configuration errors, joined.
func (c Config) validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if (c.TLSCert == "") != (c.TLSKey == "") || c.TLSCA != "" && c.TLSCert == "" {
		bad("the API's TLS certificate and key must be set together, and a client CA requires both")
	}
	if c.TLSCert != "" && c.APIListener != nil {
		bad("TLSCert cannot be combined with APIListener: configure TLS on the listener")
	}
	if c.DataDir == "" {
		bad("data directory is missing: set --data-dir")
	} else if fi, err := os.Stat(c.DataDir); c.onDisk() && err == nil && !fi.IsDir() {
		bad("data directory %s is a file", c.DataDir)
	}
	if c.NodeID != "" && (len(c.NodeID) > members.MaxNodeIDBytes || !members.NodeIDPattern.MatchString(c.NodeID)) {
		bad("node ID %q: want up to %d letters, digits, '.', '_' or '-', with a letter or digit at both ends", c.NodeID, members.MaxNodeIDBytes)
	}
	if c.Zone != "" && !members.IsNodeID(c.Zone) {
		bad("--zone %q: %s", c.Zone, members.WantNodeID)
	}
	if len(c.Cluster) > members.MaxNodeIDBytes || !members.NodeIDPattern.MatchString(c.Cluster) {
		bad("cluster name %q: want up to %d letters, digits, '.', '_' or '-'", c.Cluster, members.MaxNodeIDBytes)
	}
	if (c.GossipListener == nil) != (c.GossipPacketConn == nil) {
		bad("gossip listener and gossip packet connection: want both or neither")
	}
	c.validateRetention(bad)
	c.validateBackups(bad)
	c.validateFormatHold(bad)
	c.validateUnattended(bad)
	if c.AuditLevel != audit.AuditHash && c.AuditLevel != audit.AuditLog {
		bad("audit level %q: want %s or %s", c.AuditLevel, audit.AuditHash, audit.AuditLog)
	}
	c.validateDisk(bad)
	c.validateMemory(bad)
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
	errs = append(append(errs, c.timing().Validate()), c.validateAddresses()...)
	if _, err := c.spans(); err != nil {
		bad("OTLP collector: %w", err)
	}
	if err := c.checkOIDC(); err != nil {
		bad("single sign-on (OIDC): %w", err)
	}
	for _, p := range c.AutoApprove {
		if err := eligibility.CheckAutoApprove(p); err != nil {
			bad("auto-approve: %w", err)
		}
	}
	if err := c.ranking().Validate(); err != nil {
		bad("agent ranking or fleet weights: %w", err)
	}
	return errors.Join(errs...)
}

func (c *Config) validateRetention(bad func(format string, args ...any)) {
	if c.TaskRetention != 0 && c.TaskRetention < tasks.MinTaskRetention {
		bad("task retention %v: want at least %v, or 0 to keep tasks forever", c.TaskRetention, tasks.MinTaskRetention)
	}
	if fi, err := os.Stat(c.ArchiveDir); c.onDisk() && c.ArchiveDir != filepath.Join(c.DataDir, "archive") && (err == nil && !fi.IsDir() || errors.Is(err, syscall.ENOTDIR)) {
		bad("archive directory %s: it or one of its parents is a file", c.ArchiveDir)
	}
	if c.DeadLetterRetention > 0 && c.DeadLetterRetention < tasks.MinTaskRetention {
		bad("dead letter retention %v: want at least %v", c.DeadLetterRetention, tasks.MinTaskRetention)
	}
	if c.EffectKeyRetention > 0 && c.EffectKeyRetention < tasks.MinTaskRetention {
		bad("effect key retention %v: want at least %v", c.EffectKeyRetention, tasks.MinTaskRetention)
	}
}

func (c *Config) validateFormatHold(bad func(format string, args ...any)) {
	if c.HoldFormat != 0 && (c.HoldFormat < ledger.Format2 || c.HoldFormat > ledger.FormatNow) {
		bad("--hold-format %d: want a ledger format from %d to %d, or 0 for no hold", c.HoldFormat, ledger.Format2, ledger.FormatNow)
	}
}

// ParseConfigFile returns the settings in a YAML configuration file, keyed by flag name. Each value is an
// unconverted string, a list or a map. The file has the same limits as other YAML documents in Quorate.
func ParseConfigFile(b []byte) (map[string]any, error) { return yamlfile.Settings(b) }

// spans returns the settings for exporting spans, or nil if the node exports none.
func (c *Config) spans() (*telemetry.Config, error) {
	return telemetry.Configure(c.OTLPEndpoint, c.OTLPHeaders, c.OTLPEnv)
}

func (c *Config) settings() *route.Settings {
	var secret []byte
	if c.ring != nil {
		secret = c.ring.Now().Seal
	}
	var sampler *spec.Sampler
	if spans, _ := c.spans(); spans != nil { // validated
		sampler = &spans.Sampler
	}
	return &route.Settings{Secret: secret, Sampler: sampler, FS: c.FS, DataDir: c.DataDir, ArchiveDir: c.ArchiveDir, Logger: c.Logger, Now: c.Now, Clock: c.clock, Version: Version(),
		Timing: c.timing(), AgentInterval: c.AgentInterval, RepairAfter: c.RepairAfter, TaskRetention: c.TaskRetention, EffectKeyRetention: c.EffectKeyRetention, SampleLeases: c.SampleLeases,
		MemoryBudgetBytes: c.MemoryBudgetBytes, TaskMemoryBytes: c.taskMemory(), TaskCacheBytes: c.taskCache(),
		HasPolicy: c.Policy != nil, Unhashed: c.AuditLevel == audit.AuditLog, TallyInterval: c.TallyInterval,
		PruneDisk: c.DiskPolicy == DiskPrune, Zone: c.Zone, DefaultRetention: c.TaskRetention == c.PresetRetention, DeadLetterRetention: c.DeadLetterRetention,
		HealthyFor: cmp.Or(c.hooks.HealthyFor, members.HealthyFor), PingAfter: c.pingAfter(), HoldFormat: uint8(c.HoldFormat),
		Reads: c.hooks.MaxFormat, Archives: c.hooks.Archives, Dial: c.hooks.Dial, Thresholds: c.hooks.Thresholds}
}
