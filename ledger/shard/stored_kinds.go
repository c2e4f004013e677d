package shard

// Every kind of state must work with every operation that deletes, counts or copies state. [StoredKinds] therefore
// declares each pair. A fleet's purge and a rescue read the table, and TestEveryStoredKindHasALifeCycle in
// node/internal/policy/clustertest checks it against the store. That test fails for a row prefix, a resource kind or
// a class that lacks an entry or an example. The values of the rules are the text of docs/reference/stored-kinds.md.

// StoredKind declares the life cycle of one kind of row or resource.
type StoredKind struct {
	Place     Place
	ID        string // a row's prefix, a resource's kind, or a class
	Name      string // unique; for a control.Object, the result of its method Kind
	Purge     PurgeRule
	Erasure   ErasureRule
	Retention RetentionRule
	Quota     QuotaRule
	Backup    BackupRule
	Rescue    RescueRule
}

// Place says where a kind is stored.
type Place string

// The places. The last three divide one table of the control shard each.
const (
	InTaskShard    Place = "Task shards"
	InControlShard Place = "Control shard"
	InResources    Place = "Resources"
	InDocuments    Place = "Documents"
	InOutlets      Place = "Destinations"
)

// PurgeRule says how the purge of a fleet treats that fleet's rows.
type PurgeRule string

// The purge rules.
const (
	PurgeWithTask  PurgeRule = "with its task"
	PurgeWithOwner PurgeRule = "with its owner" // a key or an object
	PurgeObject    PurgeRule = "by its command" // through the API operation that deletes the kind
	PurgeResource  PurgeRule = "as a resource"  // by control.ResourceDelete, like a resource of an unknown kind
	PurgeRows      PurgeRule = "deleted"        // by task.PurgeTaskRows or control.PurgeControlRows
	PurgeAwaits    PurgeRule = "awaited"        // the shard's leader deletes it once its definition is gone
	PurgeKeeps     PurgeRule = "kept"
	PurgeIgnores   PurgeRule = "no fleet"
)

// ErasureRule says how the erasure of a task or a key treats the kind.
type ErasureRule string

// The erasure rules.
const (
	EraseWithTask ErasureRule = "with its task"
	EraseWithKey  ErasureRule = "with its key"
	EraseNothing  ErasureRule = "" // it holds no text of a task or a key
)

// RetentionRule says when a row is deleted without a request.
type RetentionRule string

// The retention rules.
const (
	RetainWithTask RetentionRule = "with its task"
	RetainAsKey    RetentionRule = "as a key" // for the retention period of idempotency keys
	RetainForTTL   RetentionRule = "own lifetime"
	RetainInUse    RetentionRule = "while in use"
	RetainNewest   RetentionRule = "newest"
	RetainForever  RetentionRule = ""
)

// QuotaRule says what bounds the size of a kind.
type QuotaRule string

// The quota rules.
const (
	QuotaStoredBytes QuotaRule = "stored bytes" // see task.Tasks.StoredBytes
	QuotaOwnLimit    QuotaRule = "own limit"
	QuotaNone        QuotaRule = "" // other kinds bound it
)

// BackupRule says what a restore does with the rows of a backup, which has all kinds.
type BackupRule string

// The backup rules.
const (
	BackupRestores BackupRule = "restored"
	BackupResets   BackupRule = "reset" // the restored cluster writes its own
)

// RescueRule says what the repair of a damaged checkpoint does about a lost row.
type RescueRule string

// The rescue rules.
const (
	RescueCountsTask RescueRule = "task counted" // see task.CheckpointRepair.LostCount
	RescueNamesTask  RescueRule = "task named"   // see task.CheckpointRepair.Incomplete
	RescueCounts     RescueRule = "counted"      // see task.CheckpointRepair.LostRows
	RescueRebuilds   RescueRule = "rebuilt"
	RescueWarns      RescueRule = "warning" // only the damaged files are reported
)

// StoredKinds lists every kind of stored row and resource. A purge handles the kinds of a place in this order.
var StoredKinds = []StoredKind{
	{InTaskShard, "o", "open_task", PurgeWithTask, EraseWithTask, RetainInUse, QuotaStoredBytes, BackupRestores, RescueCountsTask},
	{InTaskShard, "~", "backlog_index", PurgeWithTask, EraseNothing, RetainInUse, QuotaNone, BackupResets, RescueRebuilds},
	{InTaskShard, "e", "finished_task", PurgeWithTask, EraseWithTask, RetainWithTask, QuotaStoredBytes, BackupRestores, RescueCountsTask},
	{InTaskShard, "z", "payload", PurgeWithTask, EraseWithTask, RetainWithTask, QuotaStoredBytes, BackupRestores, RescueNamesTask},
	{InTaskShard, "A", "step", PurgeWithTask, EraseWithTask, RetainWithTask, QuotaStoredBytes, BackupRestores, RescueNamesTask},
	{InTaskShard, "B", "step_index", PurgeWithTask, EraseNothing, RetainWithTask, QuotaNone, BackupRestores, RescueRebuilds},
	{InTaskShard, "n", "idempotency_key", PurgeWithTask, EraseNothing, RetainWithTask, QuotaNone, BackupRestores, RescueRebuilds},
	{InTaskShard, "k", "legacy_idempotency_key", PurgeWithTask, EraseNothing, RetainWithTask, QuotaNone, BackupRestores, RescueRebuilds},
	{InTaskShard, "l", "pinned_lease", PurgeWithTask, EraseNothing, RetainInUse, QuotaNone, BackupResets, RescueWarns},
	{InTaskShard, "s", "failed_rollback", PurgeWithTask, EraseNothing, RetainInUse, QuotaNone, BackupRestores, RescueRebuilds},
	{InTaskShard, "x", "outbox_message", PurgeWithTask, EraseNothing, RetainInUse, QuotaNone, BackupResets, RescueCounts},
	{InTaskShard, "t", "tombstone", PurgeRows, EraseNothing, RetainAsKey, QuotaNone, BackupRestores, RescueCounts},
	{InTaskShard, "u", "tombstone_key", PurgeWithOwner, EraseNothing, RetainAsKey, QuotaNone, BackupRestores, RescueRebuilds},
	{InTaskShard, "N", "note", PurgeWithOwner, EraseWithTask, RetainNewest, QuotaOwnLimit, BackupRestores, RescueCounts},
	{InTaskShard, "O", "note_index", PurgeRows, EraseNothing, RetainNewest, QuotaNone, BackupRestores, RescueRebuilds},
	{InTaskShard, "M", "key_message", PurgeWithTask, EraseWithKey, RetainInUse, QuotaStoredBytes, BackupRestores, RescueCounts},
	{InTaskShard, "K", "key", PurgeRows, EraseWithKey, RetainForTTL, QuotaStoredBytes, BackupRestores, RescueRebuilds},
	{InTaskShard, "T", "key_state", PurgeWithOwner, EraseWithKey, RetainForTTL, QuotaStoredBytes, BackupRestores, RescueCounts},
	{InTaskShard, "V", "key_values", PurgeWithOwner, EraseWithKey, RetainForTTL, QuotaStoredBytes, BackupRestores, RescueCounts},
	{InTaskShard, "R", "key_receipt", PurgeWithOwner, EraseNothing, RetainAsKey, QuotaNone, BackupRestores, RescueRebuilds},
	{InTaskShard, "W", "run_receipt", PurgeWithTask, EraseNothing, RetainAsKey, QuotaNone, BackupRestores, RescueRebuilds},
	{InTaskShard, "X", "key_expiry", PurgeWithOwner, EraseNothing, RetainForTTL, QuotaNone, BackupRestores, RescueRebuilds},
	{InTaskShard, "m", "message", PurgeRows, EraseWithTask, RetainForTTL, QuotaOwnLimit, BackupRestores, RescueCounts},
	{InTaskShard, "r", "reservation", PurgeRows, EraseNothing, RetainForTTL, QuotaOwnLimit, BackupResets, RescueCounts},
	{InTaskShard, "F", "step_bytes", PurgeRows, EraseNothing, RetainWithTask, QuotaNone, BackupRestores, RescueWarns},
	{InTaskShard, "L", "schedule_cursor", PurgeAwaits, EraseNothing, RetainForever, QuotaNone, BackupRestores, RescueCounts},
	{InTaskShard, "G", "limit_rule", PurgeAwaits, EraseNothing, RetainForever, QuotaNone, BackupRestores, RescueWarns},
	{InTaskShard, "H", "limit_key", PurgeWithOwner, EraseNothing, RetainInUse, QuotaNone, BackupResets, RescueWarns},
	{InTaskShard, "I", "limit_request", PurgeWithOwner, EraseNothing, RetainInUse, QuotaNone, BackupResets, RescueWarns},
	wholeShardRow("C", "history_loss"),
	wholeShardRow("D", "dead_letter_count"),
	wholeShardRow("P", "early_deletion_count"),
	wholeShardRow("Q", "lost_key_mark"),
	wholeShardRow("S", "shard_fence"),
	wholeShardRow("U", "purge_fence"),

	fleetRow("t", "token", PurgeObject),
	fleetRow("s", "credential", PurgeObject),
	fleetRow("B", "budget", PurgeObject),
	fleetRow("r", "retention", PurgeObject),
	fleetRow("v", "reservation_rule", PurgeObject),
	fleetRow("h", "autonomy", PurgeObject),
	fleetRow("N", "certification", PurgeObject),
	fleetRow("b", "binding", PurgeObject),
	fleetRow("u", "permit", PurgeObject),
	fleetRow("a", "agent", PurgeObject),
	fleetRow("d", "identity", PurgeRows),
	fleetRow("C", "certificate", PurgeRows),
	fleetRow("o", "rating", PurgeRows),
	fleetRow("T", "tally", PurgeRows).retained(RetainNewest),
	fleetRow("W", "agent_owner", PurgeRows),
	fleetRow("f", "pitfall", PurgeRows).retained(RetainNewest),
	fleetRow("g", "leadership", PurgeRows).retained(RetainNewest).reset(),
	fleetRow("A", "budget_account", PurgeWithOwner).retained(RetainInUse),
	fleetRow("I", "customer_account", PurgeWithOwner).retained(RetainInUse),
	fleetRow("V", "budget_override", PurgeWithOwner),
	fleetRow("j", "legacy_budget_share", PurgeWithOwner).retained(RetainInUse),
	fleetRow("E", "undelivered_event", PurgeWithOwner).retained(RetainNewest),
	fleetRow("O", "fleet_managed_mark", PurgeWithOwner),
	fleetRow("P", "ownership", PurgeWithOwner),

	// The accounts of the cluster's administrators outlive a fleet, like its audit records. A control.PurgedFleet hides them
	// from a later fleet of the same name.
	fleetRow("X", "purged_fleet", PurgeKeeps),
	fleetRow("l", "record_retention", PurgeKeeps),
	fleetRow("$", "cost", PurgeKeeps).retained(RetainNewest),
	fleetRow("S", "legacy_cost", PurgeKeeps).retained(RetainNewest),
	fleetRow("H", "charge", PurgeKeeps).retained(RetainNewest),

	clusterRow("q", "pack"),
	clusterRow("#", "cost_index"),
	clusterRow("z", "call_batch"),
	clusterRow("U", "tally_log"),
	clusterRow("K", "request_cutoff").retained(RetainNewest),
	clusterRow("J", "clock_step").retained(RetainNewest),
	clusterRow("k", "checkpoint_key"),
	clusterRow("w", "key_rotation"),
	clusterRow("x", "removed_raft_id"),
	clusterRow("y", "removed_node"),
	clusterRow("M", "replication_settings"),
	clusterRow("G", "growth").reset(),
	clusterRow("c", "cluster").reset(),
	clusterRow("n", "node").reset(),
	clusterRow("m", "member").reset(),
	clusterRow("i", "invitation").reset(),
	clusterRow("p", "placement").reset(),

	object(InResources, "schedule", "schedule", PurgeObject),
	object(InResources, "limit", "limit", PurgeObject),
	object(InResources, "fleet", "fleet", PurgeObject),
	object(InResources, "declaration", "declaration", PurgeResource),
	object(InResources, "site", "site", PurgeResource),
	object(InResources, "pause", "pause", PurgeResource),
	object(InResources, "imposed_setting", "imposed_setting", PurgeWithOwner),
	object(InResources, "succession", "succession", PurgeWithOwner),
	object(InResources, "removed_fleet", "removed_fleet", PurgeKeeps),
	object(InResources, "fleet_settings", "fleet_settings", PurgeIgnores),
	object(InResources, "backup", "backup_report", PurgeIgnores),
	object(InResources, "version-key", "version_key", PurgeIgnores),

	object(InDocuments, "gate", "gate", PurgeObject),
	object(InDocuments, "blueprint", "blueprint", PurgeObject),
	object(InDocuments, "restore", "restore_history", PurgeIgnores).reset(),
	object(InDocuments, "format", "format_time", PurgeIgnores),

	object(InOutlets, "webhook", "webhook", PurgeObject),
	object(InOutlets, "agent", "remote_agent", PurgeObject),
	object(InOutlets, "host", "webhook_host", PurgeIgnores),
}

// wholeShardRow declares a row that describes a whole task shard.
func wholeShardRow(prefix, name string) StoredKind {
	return StoredKind{InTaskShard, prefix, name, PurgeIgnores, EraseNothing, RetainForever, QuotaNone, BackupRestores, RescueWarns}
}

func object(place Place, id, name string, purge PurgeRule) StoredKind {
	return StoredKind{place, id, name, purge, EraseNothing, RetainForever, QuotaOwnLimit, BackupRestores, RescueWarns}
}

func fleetRow(prefix, name string, purge PurgeRule) StoredKind {
	return object(InControlShard, prefix, name, purge)
}

func clusterRow(prefix, name string) StoredKind {
	k := fleetRow(prefix, name, PurgeIgnores)
	k.Quota = QuotaNone
	return k
}

func (k StoredKind) retained(rule RetentionRule) StoredKind {
	k.Retention = rule
	return k
}

func (k StoredKind) reset() StoredKind {
	k.Backup = BackupResets
	return k
}

// StoredKindNamed returns an entry of [StoredKinds], or the zero value.
func StoredKindNamed(name string) StoredKind {
	for _, k := range StoredKinds {
		if k.Name == name {
			return k
		}
	}
	return StoredKind{}
}
