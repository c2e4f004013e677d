package problem

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
)

// ReplaceNode returns the hint for a node whose data cannot be repaired.
func ReplaceNode(nodeID string) string {
	return fmt.Sprintf("keep its data directory, and start the node with an empty one and --rejoin; without a cluster key, first run `quorate node remove %s`, then `quorate node add` with --reuse-id. "+
		"For a single node, %s", nodeID, RestoreNode)
}

// RescueNode is the hint for damaged data on a node without peers.
const RescueNode = "run `quorate start` with --self-rescue, which keeps the intact data and reports the rest"

// RestoreNode is the hint for damaged data that no quorum can replace.
const RestoreNode = "restore a backup with `quorate restore`, or rescue the intact data with `quorate restore --from-survivor DIR --skip-damaged`"

var (
	PayloadDamaged = declare(entry{
		code: "payload_damaged", status: 410, layer: 5, retry: api.RetryNo,
		meaning: "The only copy of a task's input, context, result or step value is damaged. A task that needs it to run fails with this code.",
		hint:    "run `quorate doctor` to check the storage. `quorate task retry --from-step` repeats a damaged step and the later ones, except effects. A new task would repeat the effects that this one has performed",
	})
	cannotStart = declare(entry{
		code: "cannot_start", status: 500, retry: api.RetryNo, local: true,
		meaning: "The node failed to start.",
		noHint:  "The detail gives the cause. If data is corrupt, the hint explains how to recover.",
	})
	NewerFormat = declare(entry{
		code: "newer_format", status: 500, layer: 5, retry: api.RetryNo, local: true,
		meaning: "A newer build has written the data directory or backup, in a ledger format that this build cannot read.",
		hint:    "the data is unchanged; to keep a way back from the next upgrade, see `quorate help upgrades`",
	})
	noShard = declare(entry{
		code: "no_shard", status: 404, layer: 5, retry: api.RetryNo,
		meaning: "The shard does not exist, or this node has no replica of it.",
		hint:    "run `quorate status` to list the shards and their replicas",
	})
	noLeader = declare(entry{
		code: "no_leader", status: 503, layer: 5, retry: api.RetryLater,
		meaning: "The node cannot reach a leader for the shard, so the shard cannot process requests.",
		hint:    "a majority of the shard's replicas must be up; `quorate status` lists them",
	})
	NotLeader = declare(entry{
		code: "not_leader", status: 503, layer: 5, retry: api.RetryLater,
		meaning: "The operation must run on the shard's leader, which is another node.",
		hint:    "send the request to the leader shown by `quorate status`",
	})
	NodeUnreachable = declare(entry{
		code: "node_unreachable", status: 503, layer: 2, retry: api.RetryLater,
		meaning: "The request needs data from another node, which does not respond or is busy.",
		hint:    "check `quorate status`, and retry when that node is up",
	})
	NotThereYet = declare(entry{
		code: "not_there_yet", status: 503, layer: 5, retry: api.RetryLater,
		meaning: "The node's replica has not caught up to the requested position.",
		hint:    "retry shortly, or use another node",
	})
	keyMoved = declare(entry{
		code: "key_moved", status: 503, layer: 5, retry: api.RetryLater,
		meaning: "The cluster has added shards, and the node has not found the shard of the idempotency key yet. Nothing was changed.",
		hint:    "retry shortly with the same key, or use another node",
	})
	notFormed = declare(entry{
		code: "not_formed", status: 503, layer: 5, retry: api.RetryLater,
		meaning: "The cluster has not formed yet because its nodes have not discovered each other.",
		hint:    "start the other nodes with --join pointing at one another",
	})
	NoMemberReachable = declare(entry{
		code: "no_member_reachable", status: 503, layer: 5, retry: api.RetryLater,
		meaning: "The gateway cannot reach any cluster member.",
		hint:    "connect to a member directly, or retry later",
	})
	invalidNodeID = declare(entry{
		code: "invalid_node_id", status: 422, layer: 5, retry: api.RetryNo,
		meaning: "The node ID is invalid.",
		noHint:  inDetail,
	})
	invalidAddress = declare(entry{
		code: "invalid_address", status: 422, layer: 5, retry: api.RetryNo,
		meaning: "The node's peer address is invalid.",
		noHint:  inDetail,
	})
	invalidJoin = declare(entry{
		code: "invalid_join", status: 422, layer: 5, retry: api.RetryNo,
		meaning: "The join request has no raft ID, or has the ID of a different cluster.",
		hint:    "start the node with --join set to the address of a member of its own cluster",
	})
	InvalidReplicationFactor = declare(entry{
		code: "invalid_replication_factor", status: 422, layer: 5, retry: api.RetryNo,
		meaning: "The replication factor is neither 3 nor 5.",
		hint:    "use 3 to survive one node failure, or 5 to survive two",
	})
	ReplicasDown = declare(entry{
		code: "replicas_down", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "The replication factor cannot be lowered while a node that holds replicas is unreachable.",
		hint:    "start these nodes, or remove them with `quorate node remove`; then repeat the request",
	})
	FormatUnsupported = declare(entry{
		code: "format_unsupported", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "A held ledger format cannot be released while a node is down or runs an older release.",
		hint:    "start and upgrade these nodes, or remove them with `quorate node remove`; then repeat the request",
	})
	ReplacementWaits = declare(entry{
		code: "replacement_waits", status: 409, layer: 5, retry: api.RetryLater,
		meaning: "A node with an empty data directory cannot take over its node ID yet.",
		hint:    "the node retries automatically; make sure that the previous process has stopped",
	})
	notCaughtUp = declare(entry{
		code: "not_caught_up", status: 409, layer: 5, retry: api.RetryLater,
		meaning: "The node cannot be promoted to a full member because it is still catching up.",
		hint:    "it is promoted automatically after it has stayed caught up for a while",
	})
	TooManyMembers = declare(entry{
		code: "too_many_members", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "The cluster has the maximum number of members, including admitted nodes.",
		hint:    "remove a node with `quorate node remove ID`, or run the new node without admitting it, as a gateway",
	})
	BackupTooSlow = declare(entry{
		code: "backup_too_slow", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "The nodes were too slow to capture all shards at one instant.",
		hint:    "find the slow disk or link with `quorate doctor`, or back up under less load",
	})
	BackupCutLost = declare(entry{
		code: "backup_cut_lost", status: 410, layer: 5, retry: api.RetryNo,
		meaning: "The snapshots of a running backup are gone, because a node stopped or needed their disk space, or the client did not renew them.",
		hint:    "start the backup again",
	})
	membershipChangeRefused = declare(entry{
		code: "membership_change_refused", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "Raft rejected the change to the shard's membership.",
		hint:    "check the members with `quorate node list` and `quorate doctor`",
	})
	placedHere = declare(entry{
		code: "placed_here", status: 409, layer: 5, retry: api.RetryLater,
		meaning: "The replica cannot be dropped because the cluster has placed it on this node.",
		hint:    "the cluster moves replicas automatically; run `quorate status` to see their placement",
	})
	internal = declare(entry{
		code: "internal", status: 500, layer: 5, retry: api.RetrySameKey,
		meaning: "An unexpected error occurred. The request may or may not have taken effect.",
		hint:    "retry with the same idempotency key (or epoch); see the node's log for details",
	})
	outcomeUnknown = declare(entry{
		code: "outcome_unknown", status: 504, layer: 5, retry: api.RetrySameKey,
		meaning: "The request timed out, and the change may or may not have been applied.",
		hint:    "retry with the same idempotency key (or epoch); the change is never applied twice",
	})
	noAnswerInTime = declare(entry{
		code: "no_answer_in_time", status: 503, layer: 5, retry: api.RetrySameKey,
		meaning: "The cluster did not finish the request within the caller's timeout.",
		hint:    "retry with the same idempotency key (or epoch), or increase the timeout",
	})
	overloaded = declare(entry{
		code: "overloaded", status: 503, layer: 5, retry: api.RetryLater,
		meaning: "A shard is overloaded.",
		hint:    "slow down and try again",
	})
	diskFull = declare(entry{
		code: "disk_full", status: 507, layer: 5, retry: api.RetryLater,
		meaning: "A node has too little free disk space to accept new tasks or, once its headroom is used up too, their steps.",
		hint:    "free space on the node that `quorate doctor` reports, or start the nodes with --disk-policy prune; existing tasks continue while the headroom lasts",
	})
	MemoryFull = declare(entry{
		code: "memory_full", status: 507, layer: 5, retry: api.RetryLater,
		meaning: "Unfinished tasks have used up the shard leader's memory budget.",
		hint:    "wait for tasks to finish, cancel some, or raise the memory budget; tasks can still be completed, failed and cancelled",
	})
	nodeStopping = declare(entry{
		code: "node_stopping", status: 503, layer: 5, retry: api.RetryLater,
		meaning: "The node is stopping, and its shards no longer accept requests.",
		hint:    "use another node",
	})
	draining = declare(entry{
		code: "draining", status: 503, layer: 5, retry: api.RetryLater,
		meaning: "The node is shutting down and does not accept new work.",
		hint:    "use another node",
	})
	NodeLeaving = declare(entry{
		code: "node_leaving", status: 503, layer: 2, retry: api.RetryLater,
		meaning: "The node is shutting down and does not accept new sessions.",
		hint:    "connect to another node",
	})
	nodeClosed = declare(entry{
		code: "node_closed", status: 503, layer: 2, retry: api.RetryNo,
		meaning: "The embedded node was closed by the program that runs it.",
		hint:    "reopen it, or connect to another node with node/client",
	})
	resourceNotFound = declare(entry{
		code: "resource_not_found", status: 404, layer: 5, retry: api.RetryNo,
		meaning: "No configuration object of this kind has this name in this fleet.",
		hint:    "check the name and the fleet",
	})
	revisionConflict = declare(entry{
		code: "revision_conflict", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "The configuration object already exists, or was changed or deleted after it was read.",
		hint:    "read it again and repeat the change with its current revision",
	})
	resourceLimit = declare(entry{
		code: "resource_limit", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "The fleet or the cluster has reached its limit of configuration objects.",
		hint:    "delete objects that are no longer needed",
	})
)

// CannotStart reports a startup failure in the given layer.
func CannotStart(layer int, cause error) *api.Error {
	e := cannotStart.Errorf("%v", cause)
	e.Layer = layer
	return e
}

func NoShard(shard uint32) *api.Error { return noShard.Errorf("there is no shard %d", shard) }

func NoReplica(shard uint32) *api.Error {
	return noShard.Errorf("shard %d has no replica on this node", shard)
}

func NoLeader(shard uint32) *api.Error {
	return noLeader.Errorf("shard %d has no reachable leader", shard)
}

// LeaderTimeout reports that a request to the shard's leader timed out.
func LeaderTimeout(shard uint32) *api.Error {
	return noLeader.Errorf("the leader of shard %d did not respond in time", shard)
}

func NotFormed(waiting string) *api.Error {
	return notFormed.Errorf("the cluster is not formed yet: %s", waiting)
}

// NothingToBackUp rejects a backup of a cluster that has no shards yet.
func NothingToBackUp() *api.Error {
	return notFormed.Errorf("the cluster has no shards yet: there is nothing to back up")
}

// NoMember reports that a gateway has no member to forward to.
func NoMember() *api.Error {
	return NoMemberReachable.Errorf("this gateway has not found a reachable cluster member")
}

func InvalidNodeID(id, want string) *api.Error {
	return invalidNodeID.Errorf("node ID %q: %s", id, want)
}

func InvalidAddress(nodeID string, err error) *api.Error {
	return invalidAddress.Errorf("invalid peer address for node %s: %v", nodeID, err)
}

func InvalidJoin(cluster []byte) *api.Error {
	return invalidJoin.Errorf("a join request must include the node's raft ID and this cluster's ID, %x", cluster)
}

// NotJoined reports that an admitted node has not joined yet.
func NotJoined(nodeID string) *api.Error {
	return badState.Errorf("node %s is admitted but has not joined yet", nodeID).WithHint("start it with --join set to the address of a member")
}

func NodeRemoved(nodeID string) *api.Error {
	return nodeRemoved.Errorf("node %s was removed from the cluster and cannot rejoin", nodeID)
}

// NodeIsAlive rejects the replacement of a running node.
func NodeIsAlive(nodeID string) *api.Error {
	e := nodeIDTaken.Errorf("node %s is running with another data directory, and cannot be replaced", nodeID)
	e.State = "alive"
	return e
}

// IsNodeAlive reports whether a node_id_taken error is a [NodeIsAlive].
func IsNodeAlive(e *api.Error, nodeID string) bool {
	alive := NodeIsAlive(nodeID)
	if e.State == "" { // from a node before format 7
		return e.Detail == alive.Detail
	}
	return e.State == alive.State
}

// NodeIsDuplicate is the reason why a node stops if a peer serves another process with a copy of its data directory.
func NodeIsDuplicate(nodeID, peer, addr string) *api.Error {
	return nodeIDTaken.Errorf("another process is running as node %s, and is connected to node %s from %s; the two data directories are copies", nodeID, peer, addr).
		WithHint("to move the node, stop the other process first and copy its data directory again. To add a node, start it with an empty data directory and a different node ID")
}

// NodeIDTaken is the reason why a node stops if another data directory has its ID.
func NodeIDTaken(nodeID, detail string) *api.Error {
	return nodeIDTaken.Errorf("%s", detail).WithHint("start this node with its original data directory, or with a different node ID. "+
		"If the directory is lost and the previous process has stopped, start it with --rejoin and the cluster key, or run `quorate node remove %[1]s` and `quorate node add %[1]s --reuse-id`", nodeID)
}

func NoNode(nodeID string) *api.Error {
	return notFound.Errorf("there is no node %q in this cluster", nodeID)
}

func NotCaughtUp(nodeID string, healthyFor time.Duration) *api.Error {
	return notCaughtUp.Errorf("node %s has not caught up with the control shard", nodeID).
		WithHint("it is promoted automatically after it has stayed caught up for %v", healthyFor)
}

// ChangePending reports that the shard already has a membership change in progress.
func ChangePending(err error) *api.Error { return membershipChangeUnderWay.Errorf("%v", err) }

func ChangeRefused(err error) *api.Error { return membershipChangeRefused.Errorf("%v", err) }

func PlacedHere(shard uint32) *api.Error {
	return placedHere.Errorf("shard %d is placed on this node", shard)
}

// UpgradeNotFinished rejects a feature that some nodes' releases do not support.
func UpgradeNotFinished(what string) *api.Error {
	return upgradeNotFinished.Errorf("%s needs this release on every node of the cluster", what)
}

// Panicked reports that a request handler panicked.
func Panicked(requestID string) *api.Error {
	return internal.Errorf("internal error in request %s; see the node's log", requestID)
}

func UnknownOutcome(what string) *api.Error {
	return outcomeUnknown.Errorf("%s may or may not have happened", what)
}

func RequestTimeout(seconds uint64) *api.Error {
	return noAnswerInTime.Errorf("the request did not finish within the caller's timeout of %d s", seconds)
}

func Overloaded(what string) *api.Error { return overloaded.Errorf("%s is over its limit", what) }

func DiskFull() *api.Error { return diskFull.Errorf("too little disk space is left for new work") }

// FreeDiskHint lists the ways to free space after the headroom is used up.
const FreeDiskHint = "raise --disk-budget or free space on the file system; or cancel tasks and delete finished ones with " +
	"`quorate ledger retention --fleet '*' --tasks 1m --keys 1m`; tasks can still be completed, failed and cancelled"

// DiskExhausted reports that a node has no space left even for the work of admitted tasks. cause names the limit.
func DiskExhausted(node, cause string) *api.Error {
	return diskFull.Errorf("node %s has no disk space left for steps, child tasks, signals, files, reservations, messages and actions: %s", node, cause).WithHint(FreeDiskHint)
}

func NodeClosed() *api.Error { return nodeClosed.Errorf("the node in this process was closed") }

// NoResource reports that a resource does not exist.
func NoResource(id control.ResourceID) *api.Error {
	return resourceNotFound.Errorf("there is no %s %.80q", id.Kind, id.Name)
}

// RefusedResource converts the ledger's rejection of a resource command to an API error.
func RefusedResource(id control.ResourceID, o ledger.Outcome) *api.Error {
	switch o.Code {
	case ledger.NotFound:
		return NoResource(id)
	case ledger.Exists:
		return revisionConflict.Errorf("%s %.80q: %s", id.Kind, id.Name, o.Detail)
	case ledger.MailboxFull:
		return resourceLimit.Errorf("%s %.80q: %s", id.Kind, id.Name, o.Detail)
	}
	return BadParameter.Errorf("%s %.80q: %s", id.Kind, id.Name, o.Detail)
}

func Draining() *api.Error { return draining.Errorf("this node is shutting down") }

// KeyMoved is the error for a request that reached a former owner of its idempotency key.
func KeyMoved() *api.Error {
	return keyMoved.Errorf("the idempotency key now belongs to another shard")
}

// IsKeyMoved reports whether e, which may be nil, is a [KeyMoved].
func IsKeyMoved(e *api.Error) bool { return e != nil && e.Code == keyMoved.code }
