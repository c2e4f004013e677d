package shard

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
)

// Record is one entry of a shard's audit log: a state change or a significant
// rejection. Fields that do not apply are zero.
//
// See audit_record_v2.go for the canonical bytes of version 2. Version 1, shown below, omits the
// fields after Detail. Numbers and text are encoded as in ledger/internal/wire/wire.go. Fixed-size integers
// are big-endian, and times are Unix milliseconds.
//
//	offset  size  field
//	0       1     version, 1
//	1       4     shard
//	5       8     seq: consecutive within the shard, from 1
//	13      8     index of the log entry
//	21      8     ledger time
//	29      16    task ID (zero: no task)
//	45      1     guarantee (0: none, 1 best_effort, 2 at_least_once, 3 exactly_once)
//	46      1     state before (0: none; see the State constants)
//	47      1     state after
//	48      1     code (0: OK; see the Code constants)
//	49      …     epoch, attempt  (numbers), assigned at, started at  (signed numbers; 0: unknown)
//	        …     verb, fleet, capability (action:target), agent, actor, stolen from  (text)
//	        …     request digest, result digest  (each 1 byte length, 0 or 32, and the bytes)
//	        …     detail  (text)
//
// In the journal each record of version 1 is followed by 32 bytes of chain hash:
//
//	h(0) = SHA-256("quorate audit v1" || shard as 4 bytes)
//	h(n) = SHA-256(h(n-1) || canonical bytes of record n)
//
// The request digest is task.RequestHash, or the SHA-256 of a registering agent's
// manifest. The result digest is the SHA-256 of the result as the agent sent it.
type Record struct {
	Shard          uint32
	Seq            uint64
	Index          uint64
	TimeMillis     int64
	Task           TaskID
	Guarantee      Guarantee
	From, To       State
	Code           Code
	Epoch          uint64
	Attempt        uint32
	AssignedMillis int64
	StartedMillis  int64
	Verb           string
	Fleet          string
	Capability     string // action:target
	Agent          string
	Actor          string // the caller: a submitter, an operator or the agent's node
	StolenFrom     string
	RequestDigest  [32]byte
	ResultDigest   [32]byte
	Detail         string

	// The remaining fields exist only in version 2.
	Approver       string // the person who approved, rejected or resolved
	Session        string
	FromLoad       uint32   // load of StolenFrom at the time of a steal, in thousandths
	ToLoad         uint32   // load of Agent at the same time
	ParamsDigest   [32]byte // digest of the effect's parameters
	Parent         TaskID
	VerifyTask     TaskID // the task that verifies the effect
	RollbackTask   TaskID // the task that undoes the effect
	Classification string // data classification
	Regulations    []string
	Pack           string // the deciding rule pack, as id@version
	Evidence       string // justification given by a person

	// Since ledger format 4.
	Token      string // the ID of Actor's token
	Object     string // the changed control, as KIND/NAME
	Old, New   string // its values, as JSON that may be truncated; empty: it does not exist
	Provenance string // encoded, in the record that creates a task or names a token's creators; see [DecodeProvenance]; empty if it has only Token
	Origin     TaskID // in the record that creates a task: the task whose erasure includes it; see also ledger/task/keyed_senders.go
}

// The audit record verbs.
const (
	VerbSubmit          = "submit"
	VerbComplete        = "complete"
	VerbFail            = "fail"
	VerbExpire          = "expire"
	VerbDue             = "due"
	VerbTimeout         = "timeout"
	VerbCancel          = "cancel"
	VerbRetry           = "retry"
	VerbDeclare         = "declare"
	VerbLease           = "lease"
	VerbRelease         = "release"
	VerbStolen          = "stolen" // the task moved from StolenFrom to Agent
	VerbApprove         = "approve"
	VerbReject          = "reject"
	VerbHold            = "hold"
	VerbResolve         = "resolve"
	VerbDoubt           = "doubt"
	VerbCheckpoint      = "checkpoint"
	VerbSnapshot        = "snapshot"
	VerbVerified        = "verified"
	VerbRollback        = "rollback"
	VerbRolledBack      = "rolled_back"
	VerbSaga            = "saga"
	VerbDependency      = "dependency"
	VerbRefused         = "refused" // Detail is the rejected verb; Code is the reason
	VerbClusterInit     = "cluster_init"
	VerbNodeUp          = "node_up"
	VerbNodeRemove      = "node_remove"
	VerbPlacementInit   = "placement_init"
	VerbNodeAdmit       = "node_admit"
	VerbNodeUninvite    = "node_uninvite"
	VerbNodeJoin        = "node_join"
	VerbNodeState       = "node_state"
	VerbNodeRetire      = "node_retire"
	VerbNodeReplace     = "node_replace"
	VerbReplicationSet  = "replication_set"
	VerbGrowth          = "growth"
	VerbFence           = "fence"
	VerbAgentRegister   = "agent_register"
	VerbAgentState      = "agent_state"
	VerbAgentDeregister = "agent_deregister"
	VerbClusterRestored = "cluster_restored" // written for the shard and for each interrupted task
	VerbVerificationEnd = "verification_end" // written for the shard and for each released effect
	VerbAuditFormat     = "audit_format"
	VerbFormat          = "format"
	VerbClockStep       = "clock_step"
	VerbNodeKey         = "node_key"
	VerbErase           = "erase"
	VerbEvict           = "evict"
	VerbFleetRetention  = "fleet_retention"
	VerbCompliance      = "compliance" // the rule packs' verdict on an intent
	VerbPackPut         = "pack_put"
	VerbPackRemove      = "pack_remove"
	VerbFleetBind       = "fleet_bind"
	VerbTokenPut        = "token_put"
	VerbTokenRemove     = "token_remove"
	VerbClusterRekey    = "cluster_rekey"
	VerbIdentityPut     = "identity_put"
	VerbIdentityRotate  = "identity_rotate"
	VerbIdentityState   = "identity_state"
	VerbAgentPermit     = "agent_permit"
	VerbAgentOpinion    = "agent_opinion"

	VerbStep     = "step"      // a step finished; Detail names it, and ResultDigest is that of its value
	VerbStepOpen = "step_open" // a child, sleep, signal or question is awaited
	VerbSuspend  = "suspend"
	VerbResume   = "resume"
	VerbDismiss  = "dismiss"

	VerbKeySend   = "key_send"
	VerbKeyDelete = "key_delete"

	VerbVerdict = "verdict" // Actor judged the result of Agent; Evidence has the reason

	VerbHandoffOffered   = "handoff_offered" // Agent is the sender; Detail has the handoff number and the receiver
	VerbHandoffQueued    = "handoff_queued"
	VerbHandoffAccepted  = "handoff_accepted" // Agent is the new holder
	VerbHandoffRefused   = "handoff_refused"
	VerbHandoffWithdrawn = "handoff_withdrawn"
	VerbHandoffEnded     = "handoff_ended"
	VerbReserve          = "reserve"         // the reservation was granted
	VerbReserveLine      = "reserve_line"    // the reservation was queued
	VerbReserveProlong   = "reserve_prolong" // a held or queued reservation was extended
	VerbReserveEnd       = "reserve_end"
	VerbReserveExpire    = "reserve_expire"
	VerbReservePass      = "reserve_pass" // moved with its task from Actor to Agent
	VerbPitfall          = "pitfall"      // Agent is the reporter
	VerbPitfallRemove    = "pitfall_remove"
	VerbMessage          = "message" // Agent is the sender; Parent is the related task
	VerbMessageRead      = "message_read"
	VerbMessageEnd       = "message_end" // the message expired unread
	VerbLeaderStand      = "leader_stand"
	VerbLeaderElect      = "leader_elect" // Epoch is the term
	VerbLeaderRenew      = "leader_renew"
	VerbLeaderEnd        = "leader_end"

	VerbCredentialPut    = "credential_put"
	VerbCredentialRemove = "credential_remove"
	VerbBudgetPut        = "budget_put"
	VerbBudgetRemove     = "budget_remove"
	VerbChargeAdjust     = "charge_adjust"
	VerbBudgetOverride   = "budget_override" // a customer's amounts were set or removed; since format 9
	VerbBudgetSpent      = "budget_spent"    // the budget is nearly or fully drawn
	VerbCredentialUse    = "credential_use"  // Agent made a call for Task

	VerbCertify        = "certify" // RequestDigest: capabilities; ResultDigest: test report; ParamsDigest: Agent's key
	VerbCertificateEnd = "certificate_end"

	VerbOutletPut    = "outlet_put"
	VerbOutletRemove = "outlet_remove"

	VerbChecked         = "checked" // Actor checks Agent's result in the task that Detail names
	VerbGatePut         = "gate_put"
	VerbGateRemove      = "gate_remove"
	VerbBlueprintPut    = "blueprint_put"
	VerbBlueprintRemove = "blueprint_remove"
	VerbRestorePoint    = "restore_point" // a change of the restore history; since format 3

	// Since format 3. Older formats record the changes of fleet policies as VerbFleetRetention.
	VerbFleetAutonomy     = "fleet_autonomy"
	VerbFleetRequirements = "fleet_requirements" // certification requirements
	VerbFleetReservations = "fleet_reservations"
	VerbAgentOwner        = "agent_owner"  // Fleet became the owner of the agent ID, unless Detail is "removed"
	VerbResourcePut       = "resource_put" // Detail is KIND/NAME; Epoch is the revision; ResultDigest is that of the JSON
	VerbResourceDelete    = "resource_delete"
	VerbReport            = "report"        // ResultDigest is that of a compliance report; Detail is the node that generated it
	VerbBackup            = "backup"        // Detail is the file and its size
	VerbBackupFailed      = "backup_failed" // Detail is the error
	VerbNote              = "note"          // Evidence is the text of an old note; see ledger/task/audit_notes.go
	VerbOwnerChange       = "owner_change"  // an unchanged object has a new owner; since format 4
	VerbScheduleSkip      = "schedule_skip" // Detail names the schedule, the times that created no task, and the reason
)

// appendFixed appends the fixed-size header that both versions share.
func (r *Record) appendFixed(dst []byte, version uint8) []byte {
	dst = append(dst, version)
	dst = binary.BigEndian.AppendUint32(dst, r.Shard)
	dst = binary.BigEndian.AppendUint64(dst, r.Seq)
	dst = binary.BigEndian.AppendUint64(dst, r.Index)
	dst = binary.BigEndian.AppendUint64(dst, uint64(r.TimeMillis))
	dst = append(dst, r.Task[:]...)
	return append(dst, uint8(r.Guarantee), uint8(r.From), uint8(r.To), uint8(r.Code))
}

// DecodeRecord decodes b, which must hold the canonical bytes of exactly one record of any version.
func DecodeRecord(b []byte) (*Record, error) {
	r := wire.NewReader(b)
	x, err := readRecord(&r)
	if err == nil {
		err = r.End()
	}
	if err != nil {
		return nil, fmt.Errorf("ledger: record: %w", err)
	}
	return x, nil
}

func readRecord(r *wire.Reader) (*Record, error) {
	b := r.Rest()
	if len(b) < wire.RecordFixedSize {
		r.Fail("truncated")
		return nil, r.Err
	}
	if b[0] != wire.RecordVersion1 && b[0] != wire.RecordVersion2 {
		r.Fail(fmt.Sprintf("record version %d is not known", b[0]))
		return nil, r.Err
	}
	x := &Record{Shard: binary.BigEndian.Uint32(b[1:]), Seq: binary.BigEndian.Uint64(b[5:]), Index: binary.BigEndian.Uint64(b[13:]),
		TimeMillis: int64(binary.BigEndian.Uint64(b[21:])), Task: TaskID(b[29:45]),
		Guarantee: Guarantee(b[45]), From: State(b[46]), To: State(b[47]), Code: Code(b[48])}
	if x.Guarantee > ExactlyOnce || x.From >= stateEnd || x.To >= stateEnd || x.Code >= codeEnd {
		r.Fail("an enum value is out of range")
		return nil, r.Err
	}
	r.At += wire.RecordFixedSize
	if b[0] == wire.RecordVersion1 {
		x.readV1(r)
	} else {
		x.readV2(r)
	}
	return x, r.Err
}

func (r *Record) readV1(in *wire.Reader) {
	r.Epoch, r.Attempt, r.AssignedMillis, r.StartedMillis = in.Uint(), in.Uint32(), in.Int(), in.Int()
	r.Verb, r.Fleet, r.Capability = in.Str(), in.Str(), in.Str()
	r.Agent, r.Actor, r.StolenFrom = in.Str(), in.Str(), in.Str()
	in.Hash(&r.RequestDigest)
	in.Hash(&r.ResultDigest)
	r.Detail = in.Str()
}

// verbs lists every audit record verb.
var verbs = []string{
	VerbSubmit, VerbComplete, VerbFail, VerbExpire, VerbDue, VerbTimeout, VerbCancel, VerbRetry, VerbDeclare,
	VerbLease, VerbRelease, VerbStolen, VerbApprove, VerbReject, VerbHold, VerbResolve, VerbDoubt,
	VerbCheckpoint, VerbSnapshot, VerbVerified, VerbRollback, VerbRolledBack, VerbSaga, VerbDependency,
	VerbRefused, VerbClusterInit, VerbNodeUp, VerbNodeRemove, VerbPlacementInit, VerbNodeAdmit,
	VerbNodeUninvite, VerbNodeJoin, VerbNodeState, VerbNodeRetire, VerbAgentRegister, VerbAgentState,
	VerbNodeReplace, VerbReplicationSet, VerbScheduleSkip, VerbReport, VerbNote, VerbGrowth, VerbFence,
	VerbAgentDeregister, VerbClusterRestored, VerbAuditFormat, VerbFormat, VerbClockStep, VerbNodeKey, VerbErase, VerbEvict,
	VerbFleetRetention, VerbCompliance, VerbPackPut, VerbPackRemove, VerbFleetBind, VerbTokenPut,
	VerbTokenRemove, VerbClusterRekey, VerbIdentityPut, VerbIdentityRotate, VerbIdentityState, VerbAgentPermit,
	VerbAgentOpinion, VerbVerdict, VerbHandoffOffered, VerbHandoffQueued, VerbHandoffAccepted, VerbHandoffRefused,
	VerbHandoffWithdrawn, VerbHandoffEnded, VerbReserve, VerbReserveLine, VerbReserveProlong, VerbReserveEnd,
	VerbReserveExpire, VerbReservePass, VerbPitfall, VerbPitfallRemove, VerbMessage, VerbMessageRead,
	VerbMessageEnd, VerbLeaderStand, VerbLeaderElect, VerbLeaderRenew, VerbLeaderEnd, VerbCredentialPut,
	VerbCredentialRemove, VerbBudgetPut, VerbBudgetRemove, VerbBudgetSpent, VerbCredentialUse, VerbCertify,
	VerbCertificateEnd, VerbOutletPut, VerbOutletRemove, VerbChecked, VerbGatePut, VerbGateRemove,
	VerbBlueprintPut, VerbBlueprintRemove, VerbRestorePoint, VerbAgentOwner, VerbBackup, VerbBackupFailed,
	VerbFleetAutonomy, VerbFleetRequirements, VerbFleetReservations, VerbResourcePut, VerbResourceDelete,
	VerbStep, VerbStepOpen, VerbSuspend, VerbResume, VerbOwnerChange, VerbChargeAdjust, VerbDismiss, VerbKeySend, VerbKeyDelete,
	VerbVerificationEnd, VerbBudgetOverride,
}

// KnownVerb reports whether verb is a valid audit record verb.
func KnownVerb(verb string) bool { return slices.Contains(verbs, verb) }

// AppendV1 appends the record's canonical bytes in version 1.
func (r *Record) AppendV1(dst []byte) []byte {
	dst = r.appendFixed(dst, wire.RecordVersion1)
	dst = wire.AppendUint(dst, r.Epoch)
	dst = wire.AppendUint(dst, uint64(r.Attempt))
	dst = wire.AppendInt(dst, r.AssignedMillis)
	dst = wire.AppendInt(dst, r.StartedMillis)
	dst = wire.AppendString(dst, r.Verb)
	dst = wire.AppendString(dst, r.Fleet)
	dst = wire.AppendString(dst, r.Capability)
	dst = wire.AppendString(dst, r.Agent)
	dst = wire.AppendString(dst, r.Actor)
	dst = wire.AppendString(dst, r.StolenFrom)
	dst = wire.AppendHash(dst, &r.RequestDigest)
	dst = wire.AppendHash(dst, &r.ResultDigest)
	return wire.AppendString(dst, r.Detail)
}
