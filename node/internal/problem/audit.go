package problem

import (
	"fmt"

	"github.com/quorate/quorate/node/api"
)

var (
	recordsArchived = declare(entry{
		code: "records_archived", status: 410, layer: 7, retry: api.RetryNo,
		meaning: "The records were removed from the journal, because their retention expired or the disk policy pruned them.",
		varies:  "The hint names the archive, if there is one.",
	})
	ProofArchived = declare(entry{
		code: "proof_archived", status: 410, layer: 7, retry: api.RetryNo,
		meaning: "The node received its copy of the journal after these records were archived, so it does not have their hashes.",
		hint:    "use a node that joined earlier, or build the proof from the archives",
	})
	NotArchived = declare(entry{
		code: "not_archived", status: 500, layer: 7, retry: api.RetryLater,
		meaning: "Records could not be written to an archive.",
		hint:    "check the archive directory (--archive-dir) and its disk; records stay in the journal until they are archived",
	})
	noRecord = declare(entry{
		code: "no_record", status: 404, layer: 7, retry: api.RetryNo,
		meaning: "The shard has no record with this sequence number.",
		hint:    "run quorate ledger log to see the records and their sequence numbers",
	})
	NoProof = declare(entry{
		code: "no_proof", status: 422, layer: 7, retry: api.RetryNo,
		meaning: "No consistency proof exists between the requested log sizes.",
		hint:    "use the sizes from one of this cluster's checkpoints: quorate ledger checkpoint",
	})
	ledgerCorrupt = declare(entry{
		code: "ledger_corrupt", status: 500, layer: 7, retry: api.RetryLater,
		meaning: "A record in the node's audit log is corrupt.",
		hint:    "the node repairs corrupt records from other replicas and logs when it has finished",
	})
	AuditNotHashed = declare(entry{
		code: "audit_not_hashed", status: 409, layer: 7, retry: api.RetryNo,
		meaning: "The node stores audit records without hashes, so it cannot produce proofs.",
		hint:    "restart it with --audit-level=hash; it then computes the hashes from its existing records",
	})
	NoHolder = declare(entry{
		code: "no_holder", status: 503, layer: 7, retry: api.RetryLater,
		meaning: "No node with a replica of the shard is responding.",
		hint:    "run quorate status to locate the replicas, and quorate doctor to diagnose them",
	})
	UnknownGuarantee = declare(entry{
		code: "unknown_guarantee", status: 400, layer: 7, retry: api.RetryNo,
		meaning: "The guarantee level is not recognized.",
		hint:    "use best_effort, at_least_once or exactly_once, or their aliases atp-1, atp-2 and atp-3",
	})
	RetentionInvalid = declare(entry{
		code: "retention_invalid", status: 422, layer: 7, retry: api.RetryNo,
		meaning: "The retention settings are invalid.",
		hint:    "give durations in milliseconds, or 0 to keep records forever; see GET /openapi.json for the fields",
	})
)

// Trimmed describes the records that retention removed from the start of a journal.
type Trimmed struct {
	Records uint64
	Pruned  uint64 // number of records whose hashes are deleted too
	Archive string // file that holds the last trimmed record; "" if the records were dropped
	Node    string // node that holds the archive
}

// Archived reports that retention removed the requested records from the journal.
func Archived(shard uint32, f Trimmed) *api.Error {
	hint := "they were deleted without archiving, according to their fleets' retention settings (quorate ledger retention)"
	if f.Pruned == f.Records {
		hint = "they and their hashes were pruned (--disk-policy prune); later records still verify, and `quorate ledger archive --list --json` shows the signed checkpoint that covers the pruned ones"
	}
	if f.Archive != "" {
		hint = fmt.Sprintf("see archive %s and earlier archives on node %s; verify one with quorate ledger verify FILE, or read it with zstd -dc FILE", f.Archive, f.Node)
	}
	return recordsArchived.Errorf("shard %d: records 1 to %d are no longer in the journal", shard, f.Records).WithHint("%s", hint)
}

// NoRecord reports a sequence number outside the range 1 to size.
func NoRecord(shard uint32, size uint64) *api.Error {
	return noRecord.Errorf("shard %d has only records 1 to %d on this node", shard, size)
}

// RecordGone reports that a record within the log's range is missing.
func RecordGone(shard uint32, seq uint64) *api.Error {
	return noRecord.Errorf("shard %d has no record %d on this node", shard, seq)
}

func Corrupt(bad *api.BadRecord) *api.Error {
	return ledgerCorrupt.Errorf("shard %d record %d: %s", bad.Shard, bad.Seq, bad.Reason)
}

// PeerNotHashed reports that the peer in a history comparison does not hash its audit records.
func PeerNotHashed(shard uint32) *api.Error {
	return AuditNotHashed.Errorf("the peer does not hash the records of shard %d", shard)
}
