package ledger

// LeaderResignAsOf is [LeaderResign], unless the agent stood for election after log
// index AsOf.
type LeaderResignAsOf struct {
	Fleet, Agent string
	AsOf         uint64
}

func (*LeaderResignAsOf) kind() kind { return kindLeaderResignAsOf }

// Append implements Command.
func (c *LeaderResignAsOf) Append(dst []byte) []byte {
	return appendUint(appendString(appendString(appendHead(dst, kindLeaderResignAsOf), c.Fleet), c.Agent), c.AsOf)
}

func (c *LeaderResignAsOf) read(r *reader) {
	c.Fleet, c.Agent, c.AsOf = r.string(), r.string(), r.uint()
}

func (c *Control) leaderResignAsOf(x *LeaderResignAsOf) Outcome {
	if c.leadership(x.Fleet).revisions[x.Agent] > x.AsOf {
		return Outcome{Replayed: true}
	}
	return c.leaderResign(&LeaderResign{Fleet: x.Fleet, Agent: x.Agent})
}

// agents returns the leader, which may be empty, followed by the candidates.
func (l *Leadership) agents() []string {
	list := []string{l.Leader}
	for i := range l.Candidates {
		list = append(list, l.Candidates[i].Agent)
	}
	return list
}

// currentRevisions returns a copy of the leader's and the candidates' revisions, or nil if there
// are none.
func (l *Leadership) currentRevisions() map[string]uint64 {
	var current Leadership
	for _, agent := range l.agents() {
		current.revise(agent, l.revisions[agent])
	}
	return current.revisions
}

func (l *Leadership) revise(agent string, revision uint64) {
	if revision == 0 {
		return
	}
	if l.revisions == nil {
		l.revisions = map[string]uint64{}
	}
	l.revisions[agent] = revision
}

// LeaderRenew extends the lease of a fleet's leader in Term. Unlike [LeaderStand], a
// delayed copy does not make an agent that has resigned a candidate again.
type LeaderRenew struct {
	Fleet string
	Term  uint64
}

func (*LeaderRenew) kind() kind { return kindLeaderRenew }

// Append implements Command.
func (c *LeaderRenew) Append(dst []byte) []byte {
	return appendUint(appendString(appendHead(dst, kindLeaderRenew), c.Fleet), c.Term)
}

func (c *LeaderRenew) read(r *reader) { c.Fleet, c.Term = r.string(), r.uint() }

func (c *Control) leaderRenew(x *LeaderRenew) Outcome {
	l := c.leadership(x.Fleet)
	if l.Leader == "" || l.Term != x.Term || l.EndMillis <= c.now {
		return Outcome{Replayed: true}
	}
	return c.extendLeader(l, l.Millis)
}

// AgentDeregisterAsOf is [AgentDeregister], unless the agent registered after log index
// AsOf: then the outcome is [NotDue].
type AgentDeregisterAsOf struct {
	ID   string
	AsOf uint64
}

func (*AgentDeregisterAsOf) kind() kind { return kindAgentDeregisterAsOf }

// Append implements Command.
func (c *AgentDeregisterAsOf) Append(dst []byte) []byte {
	return appendUint(appendString(appendHead(dst, kindAgentDeregisterAsOf), c.ID), c.AsOf)
}

func (c *AgentDeregisterAsOf) read(r *reader) { c.ID, c.AsOf = r.string(), r.uint() }

// RegisteredAfter reports whether an agent last registered after a log index.
func (c *Control) RegisteredAfter(agent string, index uint64) bool {
	a := c.agents.get(agent)
	return a != nil && max(a.Incarnation, a.revision) > index
}

func (c *Control) agentDeregisterAsOf(x *AgentDeregisterAsOf) Outcome {
	if c.RegisteredAfter(x.ID, x.AsOf) {
		return Outcome{Code: NotDue, Detail: "the agent has a newer registration"}
	}
	return c.agentDeregister(&AgentDeregister{ID: x.ID})
}

// reviseAgent notes that an agent repeated its registration unchanged.
func (c *Control) reviseAgent(a Agent) {
	if c.journal.rules >= Format3 {
		a.revision = c.index
		c.agents.put(&a)
	}
}
