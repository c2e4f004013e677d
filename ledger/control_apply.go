package ledger

import (
	"fmt"
	"slices"
)

// Apply applies one log command; see [Tasks.Apply].
func (c *Control) Apply(at At, cmd []byte, events []AgentEvent) (Outcome, []AgentEvent) {
	if at.Index != c.index {
		c.previous = c.now
	}
	c.now, c.index, c.events = max(c.now, at.TimeMillis), at.Index, events
	o := c.decide(cmd)
	c.commitCosts()
	c.noteChanged()
	events, c.events = c.events, nil
	return o, events
}

func (c *Control) decide(b []byte) Outcome {
	r := newReader(b)
	x := newCommand(readHead(&r))
	if r.err == nil && x == nil {
		r.fail(fmt.Sprintf("command kind %d is not known", b[1]))
	}
	if x != nil {
		x.read(&r)
	}
	if err := r.end(); err != nil {
		panic(fmt.Sprintf("ledger: control shard entry %d: %v", c.index, err))
	}
	if o, early := c.journal.rejectNewerFormat(x.kind()); early {
		return o
	}
	if apply := commands[x.kind()].control; apply != nil {
		return apply(c, x)
	}
	return invalid("not a command of the control shard")
}

func (c *Control) auditFormat(x *AuditFormat) Outcome { return c.journal.setFormat(x, c.index, c.now) }

func (c *Control) raiseFormat(x *Format) Outcome {
	o := c.journal.raise(x, c.index, c.now)
	if !o.Replayed {
		c.revisions[TableFormat]++
		c.replan() // the control shard may get more voters
	}
	return o
}

// invalid rejects a command that no state could accept. A rejection's detail goes only to the
// caller, so it may be reworded, unlike the detail of a record.
func invalid(detail string) Outcome { return Outcome{Code: Invalid, Detail: detail} }

func invalidf(format string, args ...any) Outcome { return invalid(fmt.Sprintf(format, args...)) }

func (c *Control) record(r Record) {
	r.Index, r.TimeMillis = c.index, c.now
	if r.Fleet == "" && r.Agent != "" {
		r.Fleet = c.Owner(r.Agent)
	}
	c.journal.write(&r)
}

func (c *Control) emitEvent(id string, from, to AgentStatus, reason string) {
	c.events = append(c.events, AgentEvent{ID: id, From: from, State: to, Index: c.index, Reason: reason})
}

func (c *Control) clusterInit(x *ClusterInit) Outcome {
	switch {
	case x.Name == "" || len(x.Name) > maxNameBytes || x.Shards < 2 || len(x.Members) > maxMembers:
		return invalidf("a cluster requires a name of 1 to %d bytes, at least 2 shards and at most %d members", maxNameBytes, maxMembers)
	case c.cluster.Name != "" && c.cluster.ID == x.ClusterID && c.cluster.Name == x.Name && c.cluster.Shards == x.Shards:
		return Outcome{Replayed: true}
	case c.cluster.Name != "":
		return Outcome{Code: Exists, Detail: fmt.Sprintf("the cluster is already initialized as %s, with ID %x and %d shards", c.cluster.Name, c.cluster.ID, c.cluster.Shards)}
	}
	for i := range x.Members {
		if detail := badNode(&x.Members[i]); detail != "" {
			return invalid(detail)
		}
	}
	c.cluster = Cluster{ID: x.ClusterID, Name: x.Name, Shards: x.Shards}
	c.touch(rowCluster, "")
	for i := range x.Members {
		m := &x.Members[i]
		if c.node(m.RaftID) == nil && c.checkNodeID(m) == OK { // an earlier NodeUp has newer addresses
			c.nodes.put(m)
		}
	}
	c.record(Record{Verb: VerbClusterInit, Detail: fmt.Sprintf("%s %x, %d shards, %d members", x.Name, x.ClusterID, x.Shards, len(x.Members))})
	return Outcome{}
}

func badNode(n *Node) string {
	switch {
	case n.RaftID == 0 || n.NodeID == "":
		return "a node needs a raft ID and a node ID"
	case max(len(n.NodeID), len(n.PeerAddr), len(n.APIAddr), len(n.GossipAddr), len(n.Version)) > maxNameBytes:
		return fmt.Sprintf("a node's ID, addresses and version must not exceed %d bytes each", maxNameBytes)
	}
	return ""
}

// checkNodeID checks that n's raft ID may use n's node ID. The two are bound on first use, until the
// node is removed.
func (c *Control) checkNodeID(n *Node) Code {
	if c.isRemoved(n.RaftID) {
		return NodeRemoved
	}
	for _, o := range c.nodes.rows {
		if (o.NodeID == n.NodeID) != (o.RaftID == n.RaftID) {
			return NodeIDTaken
		}
	}
	return OK
}

func (c *Control) nodeUp(x *NodeUp) Outcome {
	n := (*Node)(x)
	if detail := badNode(n); detail != "" {
		return invalid(detail)
	}
	if _, ok := c.Member(n.RaftID); len(c.members.rows) > 0 && !ok && !c.isRemoved(n.RaftID) {
		return c.rejectAndRecord(VerbNodeUp, n.NodeID, "", NotAdmitted, "raft ID %016x is no member of the cluster", n.RaftID)
	}
	if code := c.checkNodeID(n); code != OK {
		c.record(Record{Verb: VerbRefused, Actor: n.NodeID, Code: code, Detail: fmt.Sprintf("%s of raft ID %016x", VerbNodeUp, n.RaftID)})
		if code == NodeRemoved {
			return Outcome{Code: code, Detail: fmt.Sprintf("raft ID %016x was removed from the cluster and cannot rejoin; start a new node with an empty data directory", n.RaftID)}
		}
		return Outcome{Code: code, Detail: c.takenBy(n)}
	}
	if old := c.node(n.RaftID); old != nil && *old == *n {
		return Outcome{Replayed: true}
	}
	c.nodes.put(n)
	c.record(Record{Verb: VerbNodeUp, Actor: n.NodeID, Detail: cut(fmt.Sprintf("raft ID %016x, peer %s, api %s, gossip %s, version %s",
		n.RaftID, n.PeerAddr, n.APIAddr, n.GossipAddr, n.Version), maxDetailBytes)})
	return Outcome{}
}

func (c *Control) takenBy(n *Node) string {
	if old := c.node(n.RaftID); old != nil {
		return fmt.Sprintf("raft ID %016x belongs to node ID %s", n.RaftID, old.NodeID)
	}
	return fmt.Sprintf("node ID %s belongs to raft ID %016x", n.NodeID, c.nodeNamed(n.NodeID).RaftID)
}

// nodeNamed returns the node with the given node ID, or nil.
func (c *Control) nodeNamed(nodeID string) *Node {
	if i := slices.IndexFunc(c.nodes.rows, func(n *Node) bool { return n.NodeID == nodeID }); i >= 0 {
		return c.nodes.rows[i]
	}
	return nil
}

// removeNode permanently removes a raft ID.
func (c *Control) removeNode(raftID uint64) {
	c.nodes.remove(raftName(raftID))
	c.removed.put(&removedID{raftID})
}

func (c *Control) nodeRemove(x *NodeRemove) Outcome {
	if len(x.By) > maxNameBytes {
		return invalidf("the caller name exceeds %d bytes", maxNameBytes)
	}
	if len(c.members.rows) > 0 {
		return invalid("a member's replicas must move before it is removed; use `quorate node remove`")
	}
	n := c.node(x.RaftID)
	switch {
	case c.isRemoved(x.RaftID):
		return Outcome{Replayed: true}
	case n == nil:
		return Outcome{Code: NotFound, Detail: fmt.Sprintf("there is no node with raft ID %016x", x.RaftID)}
	}
	c.removeNode(x.RaftID)
	c.record(Record{Verb: VerbNodeRemove, Actor: x.By, Detail: fmt.Sprintf("node %s, raft ID %016x", n.NodeID, x.RaftID)})
	return Outcome{}
}

func (c *Control) agentRegister(x *AgentRegister) Outcome {
	if detail := badRegistration(x); detail != "" {
		return invalid(detail)
	}
	if id := c.identities.get(x.ID); id != nil && id.Status != IdentityActive {
		return Outcome{Code: BadState, Detail: fmt.Sprintf("the identity of agent %s is %s", x.ID, id.Status)}
	}
	a := &Agent{ID: x.ID, Manifest: x.Manifest, Capabilities: x.Capabilities, MaxTasks: x.MaxTasks, State: AgentHealthy,
		Reason: "registered", Incarnation: c.index, RegisteredMillis: c.now, UpdatedMillis: c.now}
	var from AgentStatus
	if old := c.agents.get(x.ID); old != nil {
		if old.State == AgentHealthy && sameRegistration(old, x) {
			c.reviseAgent(*old)
			return Outcome{Replayed: true}
		}
		from = old.State
		c.storeUptime(x.ID)
	} else {
		c.resumeTally(x.ID)
	}
	c.agents.put(a)
	c.record(Record{Verb: VerbAgentRegister, Agent: x.ID, RequestDigest: digest(x.Manifest), Detail: fmt.Sprintf("%d capabilities", len(x.Capabilities))})
	c.emitEvent(x.ID, from, AgentHealthy, a.Reason)
	c.recertify(x)
	return Outcome{}
}

func badRegistration(x *AgentRegister) string {
	switch {
	case x.ID == "" || len(x.ID) > maxNameBytes:
		return fmt.Sprintf("the agent ID has %d bytes; it must have 1 to %d", len(x.ID), maxNameBytes)
	case len(x.Manifest) > maxManifestBytes:
		return fmt.Sprintf("the manifest has %d bytes; the limit is %d", len(x.Manifest), maxManifestBytes)
	case len(x.Capabilities) == 0 || len(x.Capabilities) > maxCapabilities:
		return fmt.Sprintf("the agent has %d capabilities; it must have 1 to %d", len(x.Capabilities), maxCapabilities)
	}
	for i := range x.Capabilities {
		k := &x.Capabilities[i]
		switch {
		case k.Action == "" || k.Target == "" || max(len(k.Action), len(k.Target)) > maxNameBytes:
			return fmt.Sprintf("a capability's action and target must have 1 to %d bytes each", maxNameBytes)
		case k.ConfidenceMillis > maxConfidence:
			return fmt.Sprintf("the confidence of capability %s:%s exceeds 1", k.Action, k.Target)
		}
	}
	return ""
}

func (c *Control) agentState(x *AgentState) Outcome {
	if x.State < AgentHealthy || x.State > AgentOffline || len(x.Reason) > maxErrorBytes {
		return invalidf("the agent state is unknown, or the reason exceeds %d bytes", maxErrorBytes)
	}
	a, ok := c.agents.value(x.ID)
	switch {
	case !ok:
		return Outcome{Code: NotFound}
	case x.Incarnation != 0 && x.Incarnation != a.Incarnation:
		return Outcome{Code: NotDue, Detail: "the agent has a newer registration"}
	case a.State == x.State:
		return Outcome{Replayed: true}
	}
	c.storeUptime(a.ID)
	from := a.State
	a.State, a.Reason, a.UpdatedMillis = x.State, cut(x.Reason, maxDetailBytes), c.now
	c.agents.put(&a)
	c.record(Record{Verb: VerbAgentState, Agent: a.ID, Detail: c.journal.recordText(a.State.String() + ": " + x.Reason)})
	c.emitEvent(a.ID, from, a.State, a.Reason)
	return Outcome{}
}

func (c *Control) agentDeregister(x *AgentDeregister) Outcome {
	a, ok := c.agents.value(x.ID)
	if !ok {
		return Outcome{Code: NotFound}
	}
	kept := c.keepTally(x.ID)
	if c.agents.remove(x.ID); !kept {
		c.opinions.remove(x.ID)
	}
	c.record(Record{Verb: VerbAgentDeregister, Agent: x.ID})
	c.emitEvent(x.ID, a.State, AgentGone, "deregistered")
	c.withdrawEverywhere(x.ID)
	if !c.AgentIDInUse(x.ID) {
		c.owners.remove(x.ID)
	}
	return Outcome{}
}

// restored replaces the cluster's identity and members, and permanently removes the old nodes.
func (c *Control) restored(x *ClusterRestored) Outcome {
	if detail := x.bad(); detail != "" {
		return invalid(detail)
	}
	for i := range x.Members {
		if c.node(x.Members[i].RaftID) != nil || c.isRemoved(x.Members[i].RaftID) {
			return invalidf("raft ID %016x belongs to the old cluster; a restored cluster requires new raft IDs", x.Members[i].RaftID)
		}
	}
	c.record(Record{Verb: VerbClusterRestored, Detail: x.detail()})
	for _, n := range c.nodes.values() {
		c.removeNode(n.RaftID)
	}
	c.clearMembers()
	c.cluster = Cluster{ID: x.ClusterID, Name: x.Name, Shards: x.Shards}
	c.touch(rowCluster, "")
	for i := range x.Members {
		c.nodes.put(&x.Members[i])
	}
	c.restoredLeaders(x.EpochFloor)
	c.skipDowntime()
	return Outcome{}
}
