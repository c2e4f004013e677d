package problem

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
)

// ReplaceNode returns the hint for a node whose data cannot be repaired.
func ReplaceNode(nodeID string) string {
	return fmt.Sprintf("keep its data directory; run `quorate node remove %s`, then `quorate node add` with a new node ID, and start the new node with an empty directory. "+
		"For a single-node cluster, restore a backup with `quorate restore`", nodeID)
}

var cannotStart = declare(entry{
	code: "cannot_start", status: 500, retry: api.RetryNo, local: true,
	meaning: "The node failed to start.",
	noHint:  "The detail gives the cause. If data is corrupt, the hint explains how to recover.",
})

// CannotStart reports a startup failure in the given layer.
func CannotStart(layer int, cause error) *api.Error {
	e := cannotStart.errorf("%v", cause)
	e.Layer = layer
	return e
}

var noShard = declare(entry{
	code: "no_shard", status: 404, layer: 5, retry: api.RetryNo,
	meaning: "The shard does not exist, or this node has no replica of it.",
	hint:    "run `quorate status` to list the shards and their replicas",
})

func NoShard(shard uint32) *api.Error { return noShard.errorf("there is no shard %d", shard) }

func NoReplica(shard uint32) *api.Error {
	return noShard.errorf("shard %d has no replica on this node", shard)
}

var noLeader = declare(entry{
	code: "no_leader", status: 503, layer: 5, retry: api.RetryLater,
	meaning: "The node cannot reach a leader for the shard, so the shard cannot process requests.",
	hint:    "a majority of the nodes must be up; check `quorate status`",
})

func NoLeader(shard uint32) *api.Error {
	return noLeader.errorf("shard %d has no reachable leader", shard)
}

// LeaderTimeout reports that a request to the shard's leader timed out.
func LeaderTimeout(shard uint32) *api.Error {
	return noLeader.errorf("the leader of shard %d did not respond in time", shard)
}

var notLeader = declare(entry{
	code: "not_leader", status: 503, layer: 5, retry: api.RetryLater,
	meaning: "The operation must run on the shard's leader, which is another node.",
	hint:    "send the request to the leader shown by `quorate status`",
})

func NotShardLeader(shard uint32) *api.Error {
	return notLeader.errorf("shard %d is led by another node", shard)
}

var notThereYet = declare(entry{
	code: "not_there_yet", status: 503, layer: 5, retry: api.RetryLater,
	meaning: "The node's replica has not caught up to the requested position.",
	hint:    "retry shortly, or use another node",
})

// ReplicaBehind reports that a replica is behind the requested position.
func ReplicaBehind(format string, args ...any) *api.Error { return notThereYet.errorf(format, args...) }

var notFormed = declare(entry{
	code: "not_formed", status: 503, layer: 5, retry: api.RetryLater,
	meaning: "The cluster has not formed yet because its nodes have not discovered each other.",
	hint:    "start the other nodes with --join pointing at one another",
})

func NotFormed(waiting string) *api.Error {
	return notFormed.errorf("the cluster is not formed yet: %s", waiting)
}

// NothingToBackUp rejects a backup of a cluster that has no shards yet.
func NothingToBackUp() *api.Error {
	return notFormed.errorf("the cluster has no shards yet: there is nothing to back up")
}

var noMemberReachable = declare(entry{
	code: "no_member_reachable", status: 503, layer: 5, retry: api.RetryLater,
	meaning: "The gateway cannot reach any cluster member.",
	hint:    "connect to a member directly, or retry later",
})

// NoMember reports that a gateway has no member to forward to.
func NoMember() *api.Error {
	return noMemberReachable.errorf("this gateway has not found a reachable cluster member")
}

// MembersUnreachable reports that a gateway tried all known members without success.
func MembersUnreachable(err error) *api.Error {
	return noMemberReachable.errorf("this gateway cannot reach any cluster member: %v", err)
}

var invalidNodeID = declare(entry{
	code: "invalid_node_id", status: 422, layer: 5, retry: api.RetryNo,
	meaning: "The node ID is invalid.",
	noHint:  inDetail,
})

func InvalidNodeID(id, want string) *api.Error {
	return invalidNodeID.errorf("node ID %q: %s", id, want)
}

var invalidAddress = declare(entry{
	code: "invalid_address", status: 422, layer: 5, retry: api.RetryNo,
	meaning: "The node's peer address is invalid.",
	noHint:  inDetail,
})

func InvalidAddress(nodeID string, err error) *api.Error {
	return invalidAddress.errorf("invalid peer address for node %s: %v", nodeID, err)
}

var invalidJoin = declare(entry{
	code: "invalid_join", status: 422, layer: 5, retry: api.RetryNo,
	meaning: "The join request has no raft ID, or has the ID of a different cluster.",
	hint:    "start the node with --join set to the address of a member of its own cluster",
})

func InvalidJoin(cluster []byte) *api.Error {
	return invalidJoin.errorf("a join request must include the node's raft ID and this cluster's ID, %x", cluster)
}

// NotJoined reports that an admitted node has not joined yet.
func NotJoined(nodeID string) *api.Error {
	return badState.errorf("node %s is admitted but has not joined yet", nodeID).WithHint("start it with --join set to the address of a member")
}

func NodeRemoved(nodeID string) *api.Error {
	return nodeRemoved.errorf("node %s was removed from the cluster and cannot rejoin", nodeID)
}

func NoNode(nodeID string) *api.Error {
	return notFound.errorf("there is no node %q in this cluster", nodeID)
}

var notCaughtUp = declare(entry{
	code: "not_caught_up", status: 409, layer: 5, retry: api.RetryLater,
	meaning: "The node cannot be promoted to a full member because it is still catching up.",
	hint:    "it is promoted automatically after it has stayed caught up for a while",
})

func NotCaughtUp(nodeID string, healthyFor time.Duration) *api.Error {
	return notCaughtUp.errorf("node %s has not caught up with the control shard", nodeID).
		WithHint("it is promoted automatically after it has stayed caught up for %v", healthyFor)
}

// ChangePending reports that the shard already has a membership change in progress.
func ChangePending(err error) *api.Error { return changeUnderWay.errorf("%v", err) }

var changeRefused = declare(entry{
	code: "membership_change_refused", status: 409, layer: 5, retry: api.RetryNo,
	meaning: "Raft rejected the change to the shard's membership.",
	hint:    "check the members with `quorate node list` and `quorate doctor`",
})

func ChangeRefused(err error) *api.Error { return changeRefused.errorf("%v", err) }

var placedHere = declare(entry{
	code: "placed_here", status: 409, layer: 5, retry: api.RetryLater,
	meaning: "The replica cannot be dropped because the cluster has placed it on this node.",
	hint:    "the cluster moves replicas automatically; run `quorate status` to see their placement",
})

func PlacedHere(shard uint32) *api.Error {
	return placedHere.errorf("shard %d is placed on this node", shard)
}

// UpgradeNotFinished rejects a feature that some nodes' releases do not support.
func UpgradeNotFinished(what string) *api.Error {
	return upgradeNotFinished.errorf("%s needs this release on every node of the cluster", what)
}
