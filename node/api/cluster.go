package api

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Cluster is the cluster status shown by GET /v1/cluster and `quorate status`.
type Cluster struct {
	Cluster   string         `json:"cluster"`
	ClusterID string         `json:"cluster_id"`
	Authority string         `json:"authority,omitempty" doc:"CA fingerprint that clients pin; set if the cluster has a key"`
	NodeID    string         `json:"node_id" doc:"Node that responded"`
	Phase     string         `json:"phase" enum:"forming,member,gateway"`
	Waiting   string         `json:"waiting,omitempty" doc:"In phase forming, the condition that the node is waiting for"`
	Version   string         `json:"version"`
	Nodes     []NodeStatus   `json:"nodes"`
	Shards    []ShardStatus  `json:"shards"`
	Queue     []QueueStatus  `json:"queue"`
	Tasks     map[string]int `json:"tasks_by_state"`
	Agents    map[string]int `json:"agents_by_state"`
	Steals    Steals         `json:"steals" doc:"Tasks that idle agents stole from other agents since the nodes started"`

	Unserved []UnservedQueue `json:"unserved,omitempty" doc:"Queued tasks that no healthy agent can take, by capability and fleet; absent in older releases"`

	DeadLetters *int `json:"dead_letters,omitempty" doc:"Number of tasks that are dead letters; absent in older releases. Before ledger format 5, it counts every failed task"`

	Partial       bool     `json:"partial,omitempty" doc:"True if tasks_by_state, queue and dead_letters are not exact: shards are missing, or a fleet's finished tasks are still being counted"`
	MissingShards []uint32 `json:"missing_shards,omitempty" doc:"Shards whose tasks are not counted, because no leader reported them"`

	Authentication string `json:"authentication,omitempty" enum:"none,certificate,token" doc:"Authentication mode recorded in the responding node's data directory"`

	Replication *ReplicationStatus `json:"replication,omitempty"`
	Growth      *GrowthStatus      `json:"growth,omitempty"`
	Format      *FormatStatus      `json:"format,omitempty"`
	Pauses      []Pause            `json:"pauses,omitempty"`
}

// DescribePartial says why the task counts are not exact, or returns "" if they are.
func (c Cluster) DescribePartial() string {
	switch {
	case len(c.MissingShards) > 0:
		return "partial: the counts omit shard " + strings.ReplaceAll(strings.Trim(fmt.Sprint(c.MissingShards), "[]"), " ", ", ")
	case c.Partial:
		return "partial: finished tasks are still being counted"
	}
	return ""
}

// Steals counts tasks that agents stole.
type Steals struct {
	Nodes  []NodeSteals  `json:"nodes,omitempty" doc:"Counts by source and destination node"`
	Agents []AgentSteals `json:"agents,omitempty" doc:"Agents with the most steals"`

	LaneHits   uint64 `json:"lane_hits,omitempty" doc:"Tasks with affinity that went to their preferred agent"`
	LaneSteals uint64 `json:"lane_steals,omitempty" doc:"Tasks that an idle agent stole from their preferred agent's lane"`
}

// NodeSteals counts tasks stolen from agents on node From by agents on node To. The two may be the
// same node.
type NodeSteals struct {
	From  string `json:"from"`
	To    string `json:"to"`
	Tasks uint64 `json:"tasks"`
}

// AgentSteals counts the tasks an agent stole, and those stolen from it.
type AgentSteals struct {
	AgentID    string `json:"agent_id"`
	Stole      uint64 `json:"stole"`
	StolenFrom uint64 `json:"stolen_from"`
}

// NodeStatus is the status of one node.
type NodeStatus struct {
	NodeID     string      `json:"node_id"`
	RaftID     string      `json:"raft_id"`
	APIAddr    string      `json:"api_addr"`
	PeerAddr   string      `json:"peer_addr"`
	GossipAddr string      `json:"gossip_addr"`
	State      string      `json:"state" enum:"alive,unreachable,left"`
	Role       string      `json:"role" enum:"member,gateway,joining,draining,removing"`
	Zone       string      `json:"zone,omitempty" doc:"Zone from --zone"`
	Leads      int         `json:"leads_shards"`
	Agents     int         `json:"connected_agents"`
	Version    string      `json:"version,omitempty"`
	Disk       *DiskStatus `json:"disk,omitempty"`

	CertificateExpiresAt *time.Time `json:"certificate_expires_at,omitempty" doc:"Expiry of the certificate from --tls-cert"`
}

// DiskStatus is the status of the disk that holds a node's data directory.
type DiskStatus struct {
	FreeBytes    int64 `json:"free_bytes" doc:"-1 if the file system does not report it"`
	ReserveBytes int64 `json:"reserve_bytes" doc:"New tasks are rejected when free space falls below this"`
	UsedBytes    int64 `json:"used_bytes,omitempty" doc:"Size of the data directory; reported only if a disk budget is set"`
	BudgetBytes  int64 `json:"budget_bytes,omitempty" doc:"New tasks are rejected when seven eighths of this is used"`
	Low          bool  `json:"low" doc:"True if new tasks are being rejected"`
	Stalled      bool  `json:"stalled" doc:"True if a log write is stalled, or was in the last ten seconds; the node then transfers its leaderships"`

	Parts DiskParts `json:"parts" doc:"Disk usage by component, at most five seconds old"`
}

// DiskParts is a node's disk usage by component, in bytes.
type DiskParts struct {
	Log     int64 `json:"log" doc:"Raft log entries not yet covered by state checkpoints"`
	State   int64 `json:"state" doc:"State checkpoints"`
	Journal int64 `json:"journal" doc:"Audit records within their fleets' retention periods"`
	Hashes  int64 `json:"hashes" doc:"Audit record hashes, 64 bytes per record; kept permanently so that old checkpoints remain provable"`
	Index   int64 `json:"index" doc:"Index of the audit records in the journal"`
	Archive int64 `json:"archive" doc:"Archived audit records, even if the archive is outside the data directory"`
	Other   int64 `json:"other" doc:"Node identity and files that were set aside"`
	Total   int64 `json:"total"`
}

// ShardStatus is the status of one raft group, as seen by its leader or, failing that, by the
// responding node.
type ShardStatus struct {
	Shard        uint32   `json:"shard"`
	Kind         string   `json:"kind" enum:"control,tasks"`
	Leader       string   `json:"leader" doc:"Node ID; empty if no leader is known"`
	Term         uint64   `json:"term"`
	Commit       uint64   `json:"commit_index"`
	Applied      uint64   `json:"applied_index"`
	Checkpoint   uint64   `json:"checkpoint_index"`
	LogEntries   uint64   `json:"log_entries"`
	Voters       []string `json:"voters"`
	Learners     []string `json:"learners,omitempty"`
	Placed       []string `json:"placed" doc:"Nodes on which the voters are placed; the first is the preferred leader"`
	Epoch        uint64   `json:"placement_epoch"`
	Moving       bool     `json:"moving" doc:"True if the voters do not match the placement yet"`
	Lagging      []string `json:"lagging,omitempty"`
	Stuck        []string `json:"stuck,omitempty" doc:"Lagging nodes that respond but have made no progress for a minute; they will not catch up on their own"`
	LedgerSize   uint64   `json:"ledger_records"`
	LedgerHead   string   `json:"ledger_head" doc:"Hex SHA-256 of the chain"`
	JournalBytes int64    `json:"journal_bytes" doc:"Size of the audit records still in the journal"`
	AgreedIndex  uint64   `json:"agreed_index" doc:"Last index at which a majority was confirmed to have the same state; 0 if none since the leader started"`
	Diverged     []string `json:"diverged,omitempty" doc:"Nodes whose state differed from the leader's"`
}

// QueueStatus summarizes the queue for one capability.
type QueueStatus struct {
	Capability    string  `json:"capability"`
	Queued        int     `json:"queued"`
	Leased        int     `json:"leased"`
	Delayed       int     `json:"delayed"`
	OldestSeconds float64 `json:"oldest_seconds"`
	Workers       int     `json:"workers" doc:"Healthy agents with the capability"`
}

// UnservedQueue counts a fleet's queued tasks of one capability, which no healthy agent can take.
type UnservedQueue struct {
	FleetID       string  `json:"fleet_id"`
	Capability    string  `json:"capability"`
	Queued        int     `json:"queued"`
	OldestSeconds float64 `json:"oldest_seconds"`
}

// AllUnserved returns c.Unserved, and the remaining tasks of the queues without workers. Those have no fleet, because
// a node of an older release has counted them.
func (c Cluster) AllUnserved() (list []UnservedQueue) {
	counted := map[string]int{}
	for _, q := range c.Unserved {
		counted[q.Capability] += q.Queued
		list = append(list, q)
	}
	for _, q := range c.Queue {
		if rest := q.Queued - counted[q.Capability]; rest > 0 && q.Workers == 0 {
			list = append(list, UnservedQueue{Capability: q.Capability, Queued: rest, OldestSeconds: q.OldestSeconds})
		}
	}
	return list
}

// Doctor is the layer-by-layer health report.
type Doctor struct {
	Healthy bool          `json:"healthy"`
	NodeID  string        `json:"node_id"`
	Checks  []DoctorCheck `json:"checks"`
}

// CheckDeadLetters is the name of the check for tasks that are dead letters.
const CheckDeadLetters = "dead letters"

// CheckPeers is the name of the check for unreachable nodes.
const CheckPeers = "peers"

// DoctorCheck is the result of one health check.
type DoctorCheck struct {
	Layer  int    `json:"layer"`
	Name   string `json:"name"`
	Status string `json:"status" enum:"ok,warn,fail,off"`
	Detail string `json:"detail"`
	Hint   string `json:"hint,omitempty" doc:"Suggested fix"`

	FleetID string `json:"fleet_id,omitempty" doc:"The fleet that the result concerns. A check can have one result for each fleet"`
	Code    string `json:"code,omitempty" doc:"Identifies a finding that programs act on: backup_omits_payloads. Other results have none"`
}

// CheckCodeBackupOmitsPayloads is the [DoctorCheck].Code of the warning that the last backup lacks damaged payloads.
const CheckCodeBackupOmitsPayloads = "backup_omits_payloads"

// AuditFilter selects ledger records; zero fields match all.
type AuditFilter struct {
	AgentID        string    `query:"agent_id"`
	Verb           string    `query:"verb"`
	TaskID         string    `query:"task_id"`
	FleetID        string    `query:"fleet_id"`
	RegulationRef  string    `query:"regulation_ref"`
	GuaranteeLevel string    `query:"guarantee_level"`
	SessionID      string    `query:"session_id"`
	Action         string    `query:"action"`
	Target         string    `query:"target"`
	From           time.Time `query:"from"`
	To             time.Time `query:"to"`
	Shard          int       `query:"shard"` // -1 = all
	Limit          int       `query:"limit"`
	Cursor         string    `query:"cursor"`
	// Person matches the actor, the approver, the requesters, and the creators of their tokens.
	Person string `query:"person"`
	// Detail matches text in the record's detail, but not in a caller's reason.
	Detail string `query:"detail"`
}

// Record is one audit entry.
type Record struct {
	Shard      uint32    `json:"shard"`
	Seq        uint64    `json:"seq" doc:"Sequence number within the shard, starting at 1 with no gaps"`
	Index      uint64    `json:"log_index"`
	Time       time.Time `json:"time"`
	Verb       string    `json:"verb"`
	TaskID     string    `json:"task_id,omitempty"`
	FleetID    string    `json:"fleet_id,omitempty"`
	Action     string    `json:"action,omitempty"`
	Target     string    `json:"target,omitempty"`
	Guarantee  string    `json:"guarantee_level,omitempty"`
	From       string    `json:"state_before,omitempty"`
	To         string    `json:"state_after,omitempty"`
	AgentID    string    `json:"agent_id,omitempty"`
	Actor      string    `json:"actor,omitempty"`
	Epoch      uint64    `json:"epoch,omitempty"`
	Attempt    int       `json:"attempt,omitempty"`
	Code       string    `json:"code,omitempty"`
	Detail     string    `json:"detail,omitempty"`
	AssignedAt time.Time `json:"assigned_at,omitzero"`
	StartedAt  time.Time `json:"started_at,omitzero"`
	StolenFrom string    `json:"stolen_from,omitempty"`
	Request    string    `json:"request_digest,omitempty" doc:"Hex SHA-256"`
	Result     string    `json:"result_digest,omitempty" doc:"Hex SHA-256"`

	Params         string   `json:"params_digest,omitempty" doc:"Hex SHA-256"`
	Approver       string   `json:"approver,omitempty"`
	SessionID      string   `json:"session_id,omitempty"`
	ParentTaskID   string   `json:"parent_task_id,omitempty"`
	VerifyTaskID   string   `json:"verify_task_id,omitempty"`
	RollbackTaskID string   `json:"rollback_task_id,omitempty"`
	Classification string   `json:"data_classification,omitempty"`
	RegulationRefs []string `json:"regulation_refs,omitempty"`
	RulePack       string   `json:"rule_pack,omitempty" doc:"id@version"`
	Evidence       string   `json:"evidence,omitempty"`
	NoteSalt       string   `json:"note_salt,omitempty" doc:"Set if detail or evidence includes a caller's reason. The canonical bytes hold the SHA-256 of this salt followed by the reason. Hexadecimal"`
	StolenFromLoad uint32   `json:"stolen_from_load_thousandths,omitempty"`
	StolenToLoad   uint32   `json:"stolen_to_load_thousandths,omitempty"`

	TokenID string `json:"token_id,omitempty" doc:"ID of the actor's token"`
	Object  string `json:"object,omitempty" doc:"The changed control, as KIND/NAME"`
	Old     string `json:"old,omitempty" doc:"The control's previous value as JSON text, truncated to 16 KiB. Only for callers that may read the audit log"`
	New     string `json:"new,omitempty" doc:"The control's new value, in the form of old; absent after a deletion"`

	// The provenance of a task, in the record that creates it.
	AncestorTaskIDs   []string `json:"ancestor_task_ids,omitempty" doc:"The root is first"`
	Requesters        []string `json:"requesters,omitempty" doc:"Submitters of the task's ancestors, and authors of their schedule"`
	RequesterTokenIDs []string `json:"requester_token_ids,omitempty"`
	Creators          []string `json:"creators,omitempty" doc:"Fleet admins who created the tokens of the actor and the requesters"`
	Sponsors          []string `json:"sponsors,omitempty" doc:"Like creators, for agents' tokens"`
	InheritedClasses  []string `json:"inherited_data_classes,omitempty"`

	Customer        string `json:"customer,omitempty" doc:"The customer of a new task, a proxied call, an override or a budget's threshold"`
	ForeignCustomer bool   `json:"foreign_customer,omitempty" doc:"An ancestor of the new task in another fleet has a customer"`

	Hash  string `json:"hash" doc:"Hex Merkle leaf hash of the record: SHA-256 of a zero byte followed by its canonical bytes (RFC 6962)"`
	Bytes []byte `json:"bytes,omitempty" doc:"In exports, the canonical bytes in base64"`
}

// Changes describes each field that differs between Old and New, as "NAME: OLD → NEW". If a value is truncated, it
// returns both values in one entry.
func (r *Record) Changes() (list []string) {
	const unset = "(unset)"
	var old, next map[string]json.RawMessage
	if json.Unmarshal([]byte(cmp.Or(r.Old, "{}")), &old) != nil || json.Unmarshal([]byte(cmp.Or(r.New, "{}")), &next) != nil {
		return []string{cmp.Or(r.Old, unset) + " → " + cmp.Or(r.New, unset)}
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(old)), maps.Keys(next))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if a, b := string(old[name]), string(next[name]); a != b {
			list = append(list, name+": "+cmp.Or(a, unset)+" → "+cmp.Or(b, unset))
		}
	}
	return list
}

// RecordPage is one page of records, sorted by shard and sequence number.
type RecordPage struct {
	Records    []Record `json:"records"`
	NextCursor string   `json:"next_cursor,omitempty"`
	// Archived lists the records of the queried shards that have left the journals and therefore
	// appear in no page.
	Archived []Archived `json:"archived,omitempty"`
}

// Archived describes the prefix of a shard's audit log that has been removed from the journal.
type Archived struct {
	Shard   uint32 `json:"shard"`
	Records uint64 `json:"records" doc:"Number of records removed, starting from the first"`
	File    string `json:"file,omitempty" doc:"Archive that contains the last removed record; empty if the records were deleted without archiving"`
	NodeID  string `json:"node_id,omitempty" doc:"Node that stores the archive"`

	Pruned     uint64 `json:"pruned,omitempty" doc:"Number of records whose hashes were deleted too, by the disk policy prune"`
	Checkpoint string `json:"checkpoint,omitempty" doc:"Signed audit checkpoint that covers the pruned records"`
}

// LedgerHead is the head of one shard's audit log on the responding node.
type LedgerHead struct {
	Shard uint32 `json:"shard"`
	Size  uint64 `json:"size"`
	Hash  string `json:"hash"`
}

// LedgerVerification is the result of a node verifying its audit logs on disk.
type LedgerVerification struct {
	NodeID string       `json:"node_id"`
	OK     bool         `json:"ok"`
	Heads  []LedgerHead `json:"heads"`
	Bad    []BadRecord  `json:"bad,omitempty"`
}

// BadRecord identifies the first record of a shard that fails verification.
type BadRecord struct {
	Shard  uint32 `json:"shard"`
	Seq    uint64 `json:"seq"`
	Reason string `json:"reason"`
}

// Raw is any JSON object.
type Raw = json.RawMessage
